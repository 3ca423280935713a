use super::*;

fn column(name: &str, kind: CqlType) -> Column {
    Column { name: name.to_owned(), kind: Some(kind) }
}

fn text(text: &str) -> Cell {
    Cell::Value(Value::Text(text.to_owned()))
}

fn number(number: i32) -> Cell {
    Cell::Value(Value::Int(number))
}

fn page(rows: Vec<Vec<Cell>>) -> Page {
    let columns = vec![column("k", CqlType::Int), column("name", CqlType::Text)];
    let lines = rows.into_iter().map(|cells| Line { cells, sibling: None }).collect();
    Page { columns, lines }
}

fn with_siblings() -> Page {
    let mut page = page(vec![
        vec![number(1), text("milk")],
        vec![number(1), text("bread")],
        vec![number(22), Cell::Null],
    ]);
    let count = |count| NonZeroU32::new(count).unwrap();
    let sibling =
        |number| Sibling { number: count(number), count: count(2), written_us: None, writer: None };
    page.lines[0].sibling = Some(sibling(1));
    page.lines[1].sibling = Some(sibling(2));
    page
}

/// A page with one value of each kind.
fn of_all_sorts() -> Page {
    let cells = [
        ("i", Cell::Value(Value::Bigint(i64::MIN))),
        ("d", Cell::Value(Value::Double(0.5))),
        ("f", Cell::Value(Value::Float(0.1))),
        ("nan", Cell::Value(Value::Double(f64::NAN))),
        ("b", Cell::Value(Value::Boolean(true))),
        ("x", Cell::Value(Value::Blob(Bytes::from_static(&[0, 255])))),
        ("u", Cell::Value(Value::Uuid(uuid::Uuid::nil()))),
        ("t", Cell::Value(Value::Timestamp(0))),
        ("s", Cell::Value(Value::Set(vec![Value::Text("a".to_owned())]))),
        ("m", Cell::Value(Value::Map(vec![(Value::Int(1), Value::Boolean(false))]))),
        ("ti", Cell::Value(Value::Tinyint(-1))),
        ("v", Cell::Value(Value::Varint(types::BigInt::from(u128::MAX)))),
        ("dec", Cell::Value(Value::parse(&CqlType::Decimal, "1.50").unwrap())),
        ("day", Cell::Value(Value::Date(0))),
        ("dur", Cell::Value(Value::parse(&CqlType::Duration, "1d").unwrap())),
        ("tu", Cell::Value(Value::Tuple(vec![Some(Value::Int(1)), None]))),
        ("n", Cell::Null),
        ("raw", Cell::Raw(Bytes::from_static(&[7]))),
    ];
    let columns = cells.iter().map(|(name, _)| Column { name: (*name).to_owned(), kind: None });
    let columns = columns.collect();
    let cells = cells.into_iter().map(|(_, cell)| cell).collect();
    Page { columns, lines: vec![Line { cells, sibling: None }] }
}

fn printed(format: Format, page: &Page) -> String {
    Printer::new(format, DisplayOptions::PLAIN).page(page)
}

#[test]
fn siblings_are_marked_for_people() {
    let expected = concat!(
        "  k | name  |\n",
        "----+-------+----------------\n",
        "  1 | milk  | sibling 1 of 2\n",
        "  1 | bread | sibling 2 of 2\n",
        " 22 | null  |\n",
    );
    assert_eq!(printed(Format::Table, &with_siblings()), expected);
    let vertical = printed(Format::Vertical, &with_siblings());
    assert!(vertical.starts_with("@ row 1 (sibling 1 of 2)\n k    | 1\n name | milk\n@ row 2 (s"));
}

#[test]
fn programs_get_the_columns_that_they_asked_for() {
    let json =
        "{\"k\":1,\"name\":\"milk\"}\n{\"k\":1,\"name\":\"bread\"}\n{\"k\":22,\"name\":null}\n";
    assert_eq!(printed(Format::Json, &with_siblings()), json);
    assert_eq!(printed(Format::Csv, &with_siblings()), "k,name\n1,milk\n1,bread\n22,\n");
}

#[test]
fn json_has_a_form_for_every_type() {
    let expected = concat!(
        r#"{"i":-9223372036854775808,"d":0.5,"f":0.1,"nan":"NaN","b":true,"x":"0x00ff","#,
        r#""u":"00000000-0000-0000-0000-000000000000","t":"1970-01-01 00:00:00.000+0000","#,
        r#""s":["a"],"m":{"1":false},"ti":-1,"#,
        r#""v":"340282366920938463463374607431768211455","dec":"1.50","day":"1970-01-01","#,
        r#""dur":"1d","tu":[1,null],"n":null,"raw":"0x07"}"#,
        "\n"
    );
    assert_eq!(printed(Format::Json, &of_all_sorts()), expected);
}

#[test]
fn csv_quotes_what_would_be_misread() {
    let page = page(vec![
        vec![Cell::Null, text("")],
        vec![number(1), text("a,b")],
        vec![number(2), text("say \"x\"\r\ny")],
    ]);
    assert_eq!(printed(Format::Csv, &page), "k,name\n,\"\"\n1,\"a,b\"\n2,\"say \"\"x\"\"\r\ny\"\n");
}

#[test]
fn csv_and_json_escape_control_characters_only_on_a_terminal() {
    let page = page(vec![vec![number(1), text("\u{1b}[2J\r\u{9b}")]]);
    let terminal = DisplayOptions { is_terminal: true, ..DisplayOptions::PLAIN };
    let shown = |format| Printer::new(format, terminal).page(&page);
    assert_eq!(shown(Format::Csv), "k,name\n1,\"\\u{1b}[2J\\r\\u{9b}\"\n");
    assert_eq!(shown(Format::Json), "{\"k\":1,\"name\":\"\\u001b[2J\\r\\u009b\"}\n");
    assert_eq!(printed(Format::Csv, &page), "k,name\n1,\"\u{1b}[2J\r\u{9b}\"\n");
}

#[test]
fn values_cannot_inject_terminal_escapes() {
    let page = page(vec![vec![number(1), text("\u{1b}[2J\n\u{9b}")]]);
    for format in [Format::Table, Format::Vertical] {
        let printed = printed(format, &page);
        assert!(printed.contains(r"\u{1b}[2J\n\u{9b}"), "{printed}");
    }
    let name = Column { name: "\u{7}".to_owned(), kind: None };
    let page = Page { columns: vec![name], lines: Vec::new() };
    assert_eq!(printed(Format::Table, &page), " \\u{7}\n-------\n");
}

#[test]
fn a_statement_keeps_newlines_and_tabs_but_no_other_control_characters() {
    assert_eq!(harmless_lines("a (\n\tb\u{1b}[2J\r\u{9b}"), "a (\n\tb\\u{1b}[2J\\r\\u{9b}");
}

#[test]
fn later_pages_continue_the_first() {
    let (one, two) =
        (page(vec![vec![number(1), text("a")]]), page(vec![vec![number(2), text("b")]]));
    let none = page(Vec::new());
    let print = |format| {
        let mut printer = Printer::new(format, DisplayOptions::PLAIN);
        let text = [&one, &two, &none].map(|page| printer.page(page)).concat();
        assert_eq!(printer.rows(), 2);
        text
    };
    assert_eq!(print(Format::Csv), "k,name\n1,a\n2,b\n");
    assert_eq!(
        print(Format::Vertical),
        "@ row 1\n k    | 1\n name | a\n@ row 2\n k    | 2\n name | b\n"
    );
    let table = " k | name\n---+------\n 1 | a\n k | name\n---+------\n 2 | b\n";
    assert_eq!(print(Format::Table), table);
}

#[test]
fn an_empty_result_prints_a_header_in_a_table_and_nothing_in_json() {
    let none = page(Vec::new());
    assert_eq!(
        printed(Format::Table, &none),
        " k | name\n----------\n".replace("----------", "---+------")
    );
    assert_eq!(printed(Format::Json, &none), "");
    assert_eq!(printed(Format::Csv, &none), "k,name\n");
    assert_eq!(printed(Format::Vertical, &none), "");
}

/// What is printed on a screen of this width.
fn on_screen(width: usize, expand: Expand, page: &Page) -> String {
    let look = DisplayOptions { width: Some(width), expand, ..DisplayOptions::PLAIN };
    Printer::new(Format::Table, look).page(page)
}

#[test]
fn a_table_fits_the_screen_or_switches_to_expanded_output() {
    let page = page(vec![vec![number(1), text("one two three four five six seven")]]);
    let wide = on_screen(80, Expand::Auto, &page);
    assert_eq!(wide.lines().count(), 3, "{wide}");
    let wrapped = on_screen(30, Expand::Auto, &page);
    assert!(wrapped.lines().all(|line| line.len() <= 30), "{wrapped}");
    assert!(wrapped.starts_with(" k "), "{wrapped}");
    let narrow = on_screen(12, Expand::Auto, &page);
    assert!(narrow.starts_with("@ row 1\n k    | 1\n"), "{narrow}");
    assert_eq!(on_screen(12, Expand::Off, &page), wide);
    assert_eq!(on_screen(80, Expand::On, &page), narrow);
}

#[test]
fn pages_after_a_wide_one_are_printed_like_it() {
    let look = DisplayOptions { width: Some(20), ..DisplayOptions::PLAIN };
    let mut printer = Printer::new(Format::Table, look);
    let wide = page(vec![vec![number(1), text(&"x".repeat(99))]]);
    assert!(printer.page(&wide).starts_with("@ row 1\n"));
    assert!(printer.page(&page(vec![vec![number(2), text("y")]])).starts_with("@ row 2\n"));
}

#[test]
fn colours_change_nothing_but_colours() {
    let look = DisplayOptions { has_colours: true, ..DisplayOptions::PLAIN };
    for (format, page) in [
        (Format::Table, with_siblings()),
        (Format::Vertical, with_siblings()),
        (Format::Json, of_all_sorts()),
        (Format::Csv, of_all_sorts()),
    ] {
        let coloured = Printer::new(format, look).page(&page);
        let mut plain = String::new();
        for (place, part) in coloured.split("\u{1b}[").enumerate() {
            let rest = if place == 0 { part } else { part.split_once('m').unwrap().1 };
            plain.push_str(rest);
        }
        let is_for_people = matches!(format, Format::Table | Format::Vertical);
        assert_eq!(coloured != plain, is_for_people);
        let trimmed: Vec<_> = plain.lines().map(str::trim_end).collect();
        let expected = printed(format, &page);
        assert_eq!(trimmed, expected.lines().map(str::trim_end).collect::<Vec<_>>());
    }
}

#[test]
fn siblings_show_when_and_where_they_were_written() {
    let mut page = with_siblings();
    let sibling = page.lines[0].sibling.as_mut().unwrap();
    sibling.written_us = Some(1_700_000_000_123_456);
    sibling.writer = Some("10.0.0.2:7000".to_owned());
    let mark = "sibling 1 of 2, written 2023-11-14 22:13:20.123+0000 at 10.0.0.2:7000\n";
    assert!(printed(Format::Table, &page).contains(mark), "{}", printed(Format::Table, &page));
}

#[test]
fn a_list_with_nulls_is_shown_as_a_list() {
    let kind = CqlType::List(Box::new(CqlType::Int));
    let columns = [Column { name: "ttl(l)".to_owned(), kind: Some(kind) }];
    let bytes = [2, 4, 9, -1].map(i32::to_be_bytes).concat();
    let row = Row::new(columns.clone().into(), vec![Some(bytes.into())]);
    let page = Page { columns: columns.into(), lines: vec![Line::of(&row, 1, None)] };
    assert!(printed(Format::Table, &page).contains("[9, null]"));
    assert_eq!(printed(Format::Json, &page), "{\"ttl(l)\":[9,null]}\n");
    assert_eq!(printed(Format::Csv, &page), "ttl(l)\n\"[9, null]\"\n");
}

#[test]
fn a_continuous_table_has_one_header_and_keeps_its_widths() {
    let mut printer = Printer::continuous(Format::Table, DisplayOptions::PLAIN);
    let pages = [1_000_000_000, 2].map(|k| printer.page(&page(vec![vec![number(k), text("a")]])));
    assert_eq!(pages[0], "          k | name\n------------+----------\n 1000000000 | a\n");
    assert_eq!(pages[1], "          2 | a\n");
}
