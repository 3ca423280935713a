use bytes::Bytes;
use proptest::prelude::*;
use types::Value;

use super::*;
use crate::common::table::example;
use crate::copy::csv::Scan;

fn table(columns: &str) -> Table {
    let columns = columns.split(", ").map(|it| it.split_once(' ').unwrap());
    example::of(&columns.map(|(name, kind)| (name.to_owned(), kind)).collect::<Vec<_>>())
}

/// Imports a text. `command` is the column list and the options, with `@` between them. Returns
/// the rows as `column=value`, or the first error.
async fn import(columns: &str, command: &str, text: &str) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    let command = format!("COPY k.t {}", command.replace('@', "FROM 'f'"));
    let copy = CopyCommand::parse(&command).unwrap().unwrap();
    let mut input = Input::of_file(file.path()).unwrap();
    let (layout, skipped) = match layout(&copy, &table(columns), &mut input).await {
        Ok(found) => found,
        Err(error) => return error.to_string(),
    };
    let mut cells = Vec::new();
    while let Some(record) = input.next(&layout).await.unwrap() {
        if let Err(error) = check(&layout, &record, &input) {
            return error.to_string();
        }
        let values = match layout.decode(&record.text, record.fields) {
            _ if record.end.rows <= skipped => continue,
            Ok(row) => row.values,
            Err(error) => return error.to_string(),
        };
        for (column, value) in layout.columns.iter().zip(values) {
            let value = value.map(|bytes| Value::decode(&column.kind, &bytes).unwrap());
            cells.extend(value.map(|value| format!("{}={value}", column.name)));
        }
    }
    cells.join(" ")
}

const TEXTS: &str = "name text, city text";
const HEADED: &str = "@ WITH HEADER = true";
const LISTED: &str = "(name, city) @ WITH HEADER = true";

#[tokio::test]
async fn ordinary_files_give_the_rows_of_a_clean_one() {
    let any = ["@", HEADED, LISTED, "(name, city) @"];
    for (commands, text) in [
        (&any[..], "name,city\nann,Oslo\nbo,Rio\n"),
        (&any, "Name;CITY\r\nann;Oslo\r\nbo;Rio"),
        (&any, "\"name\"\t\"city\"\nann\tOslo\nbo\tRio\n"),
        (&any, "name|city\nann|Oslo\n\u{feff}name|city\r\nbo|Rio\nname|city"),
        (&any, "sep=:\nname:city\nann:Oslo\nbo:Rio\n"),
        (&any, ",name,city\n0,ann,Oslo\n1,bo,Rio\n"),
        (&any, "name,city\nann,Oslo,\nbo,Rio,\n"),
        (&any, "name,city,\nann,Oslo\nbo,Rio\n"),
        (&any, "name,city,,\nann,Oslo,,\nbo,Rio,,\n"),
        (&any, "name, \"city\"\nann, \"Oslo\"\nbo, Rio\n"),
        (&any, "name, city\nann,\"Oslo\"\nbo, Rio\n"),
        (&[HEADED, LISTED], "Name;\nCustomers, all, 2026\n;\nname;city\nann;Oslo\nbo;Rio\n"),
        (&[LISTED], "Customer;Town\nann;Oslo\nbo;Rio\n"),
        (&[LISTED], ",Customer,Town\n0,ann,Oslo\n1,bo,Rio\n"),
        (&["@", "@ WITH HEADER = false"], "ann;Oslo\nbo;Rio\n"),
        (&["@"], "ann| Oslo|\nbo| Rio|\n"),
        (&["@ WITH SKIPROWS = 1"], "Title\nname,city\nann,Oslo\nbo,Rio\n"),
        (
            &[
                "@ WITH SKIPROWS = 3",
                "@ WITH SKIPROWS = 4",
                "(name, city) @ WITH HEADER = true AND SKIPROWS = 3",
            ],
            "Title\n\n\nname,city\nann,Oslo\nbo,Rio\n",
        ),
        (&["@ WITH SKIPROWS = 2"], "name,city\nal,Rome\nann,Oslo\nbo,Rio\n"),
        (&["@ WITH HEADER = true AND SKIPROWS = 1"], "name,city\nal,Rome\nann,Oslo\nbo,Rio\n"),
        (
            &["@ WITH SKIPCOLS = 'x'", "(name, city) @ WITH SKIPCOLS = 'x'"],
            "X,name,city\n1,ann,Oslo\n2,bo,Rio",
        ),
    ] {
        for command in commands {
            let rows = import(TEXTS, command, text).await;
            assert_eq!(rows, "name='ann' city='Oslo' name='bo' city='Rio'", "{command} {text:?}");
        }
    }
}

#[tokio::test]
async fn doubtful_files_are_refused_and_options_win() {
    let late_row = format!("{}b,c\n", "a, b\n".repeat(30));
    for (columns, command, text, wanted) in [
        (TEXTS, "@", "Title,\n\nname,city\na,b\n", "line 3: this line may be a header or a row"),
        (TEXTS, "@", "Title\nname;city\na;b\n", "line 2: this line may be a header or a row"),
        ("id text, city text", "@", "\"ID\",city\n", "line 1: this line may be a header"),
        ("name text", "@", "name\nann\n", "line 1: this line may be a header or a row"),
        ("name text", HEADED, "name\nname\n", "name='name'"),
        ("name text", "@", "a,b\n", "2 fields instead of 1"),
        ("id int", "@", "id\n1\n", "id=1"),
        (TEXTS, "@ WITH HEADER = false", "name,city\n", "name='name' city='city'"),
        (TEXTS, "@", "name,town\n", "line 1: this line may be a header or a row"),
        (TEXTS, "@", "\"name\",Oslo\n", "name='name' city='Oslo'"),
        ("id int, field text", "@", "1,id\n", "id=1 field='id'"),
        (TEXTS, "@", "name,city\na,b\ncity,name\nc,d\n", "line 3: this line is a second header"),
        (TEXTS, "@", "name,city\ncity,city\n", "name='city' city='city'"),
        (TEXTS, "@", "name,city\n1,ann,\n2,bo,Rio\n", "3 fields instead of 2"),
        (TEXTS, "@", "a,\"b\nname;city\n\"\n", "name='a' city='b\nname;city\n'"),
        (TEXTS, "@", "city,name\nOslo,ann\n", "city='Oslo' name='ann'"),
        (TEXTS, LISTED, "city,name\nOslo,ann\n", "has column city in another place"),
        (TEXTS, LISTED, "city,who\nOslo,ann\n", "has column city in another place"),
        (TEXTS, LISTED, "A,B\nann,Oslo\nname,Rio\n", "name='ann' city='Oslo' name='name'"),
        (TEXTS, "@", "name,city,Notes\na,b,c\n", "SKIPCOLS = 'Notes' skips it"),
        (TEXTS, LISTED, "name,city,Notes\na,b,c\n", "SKIPCOLS = 'Notes' skips it"),
        (TEXTS, HEADED, "", "has no header"),
        (TEXTS, "@", "a,b\nSmith,John,\n", "3 fields instead of 2"),
        ("name text, price decimal", "@", "a;1,5\n", "DELIMITER = ',' or DELIMITER = ';'"),
        ("name text, price decimal", "@ WITH DELIMITER = ';'", "a;1,5\n", "price=1.5"),
        (TEXTS, "@", "a;b,c\n", "name='a;b' city='c'"),
        (TEXTS, "@ WITH DELIMITER = ','", "name;city\n", "1 field instead of 2"),
        (TEXTS, "@", " a,  b \n", "name=' a' city=' b '"),
        (TEXTS, "@", "name,city\na, b\n", "city=' b'"),
        (TEXTS, "@", &late_row, "city=' b' name='b' city='c'"),
        (TEXTS, "@ WITH TRIM = false", "a, b\n", "city=' b'"),
    ] {
        let said = import(columns, command, text).await;
        assert!(said.contains(wanted), "{command} {text:?}: {said}");
    }
}

#[tokio::test]
async fn a_row_above_the_header_is_skipped_only_by_skiprows() {
    for (text, line, lines) in [
        ("Key,Text\nann,Oslo\nname,city\nbo,Rio\n", 1, 2),
        ("Title\n\nann,\nname,city\nbo,Rio\n", 3, 3),
        ("Title\nann,Oslo\nname;city\nbo;Rio\n", 2, 2),
    ] {
        for command in [HEADED, LISTED] {
            let said = import(TEXTS, command, text).await;
            let option = format!("AND SKIPROWS = {lines}");
            assert!(said.contains(&format!("line {line}: this line may be a row")), "{said}");
            assert!(said.contains(&format!("HEADER = true {option}")), "{said}");
            let rows = import(TEXTS, &format!("{command} {option}"), text).await;
            assert_eq!(rows, "name='bo' city='Rio'", "{command} {text:?}");
        }
    }
    let text = "Key,Text\nann,Oslo\nname,city\n";
    let said = import(TEXTS, "(name, city) @", text).await;
    assert!(said.contains("line 3: this line may be a header or a row"), "{said}");
    let rows = import(TEXTS, "(name, city) @ WITH HEADER = false AND SKIPROWS = 1", text).await;
    assert_eq!(rows, "name='ann' city='Oslo' name='name' city='city'");
}

#[tokio::test]
async fn the_lines_of_a_long_text_do_not_decide_the_delimiter() {
    let text = "x;y\n".repeat(100_000);
    let rows = import(TEXTS, "@", &format!("a,\"{text}\"\n")).await;
    assert!(rows == format!("name='a' city='{text}'"));
}

#[test]
fn an_error_file_needs_only_an_unusual_delimiter_as_an_option() {
    let options = CopyCommand::parse("COPY k.t FROM 'f'").unwrap().unwrap().options;
    let layout = Layout::new(&options, table(TEXTS).columns);
    let option = |delimiter| delimiter_option(&layout.delimited(delimiter, false), &options);
    assert_eq!([option(b';'), option(b':')], ["", " AND DELIMITER = ':'"]);
}

#[test]
fn the_order_is_in_doubt_if_two_values_can_be_swapped() {
    let options = CopyCommand::parse("COPY k.t FROM 'f'").unwrap().unwrap().options;
    let layout = Layout::new(&options, table("id int, age int, name text").columns);
    for (row, is_in_doubt) in [("1,30,ann", false), ("1,30,40", true), ("1,ann,30", true)] {
        let Scan::Record { fields, .. } = options.dialect.scan(row.as_bytes(), true) else {
            panic!("{row}")
        };
        assert_eq!(order::fits_another_order(&layout, &fields), is_in_doubt, "{row}");
    }
}

proptest! {
    #[test]
    fn exported_rows_that_resemble_headers_need_no_option(
        has_header: bool,
        rows in prop::collection::vec(
            (
                "name|city|Name| name|x|sep=|x;1|",
                prop::option::of("name|city| city|x;y|x,y|5|(x;\n){3}|;name;city|x\nname;city\n|"),
            ),
            1..4,
        ),
    ) {
        let options = CopyCommand::parse("COPY k.t TO 'f'").unwrap().unwrap().options;
        let layout = Layout::new(&options, table(TEXTS).columns);
        let mut file = Vec::new();
        let mut wanted = Vec::new();
        layout.put_start(has_header, &mut file);
        for (name, city) in rows {
            wanted.push(format!("name='{name}'"));
            wanted.extend(city.as_ref().map(|city| format!("city='{city}'")));
            let name = Bytes::from(name);
            let city = city.map(Bytes::from);
            layout.put_row(&[Some(&name), city.as_ref()], &mut file).unwrap();
        }
        let file = String::from_utf8(file).unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        prop_assert_eq!(runtime.block_on(import(TEXTS, "@", &file)), wanted.join(" "), "{}", file);
    }
}
