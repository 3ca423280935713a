use super::*;
use crate::copy::value::Reader;

fn spelling(times: &str, decimal: &str, thousands: &str) -> Spelling {
    let decimal = decimal.chars().next();
    let thousands = thousands.chars().next();
    let times = (!times.is_empty()).then(|| TimeFormat::new(times).unwrap());
    Spelling { times, decimal, thousands, ..Spelling::default() }
}

fn read(spelling: &Spelling, kind: &str, text: &str) -> Result<String, String> {
    let value = Reader::new(&Dialect::default(), spelling).read(&kind.parse().unwrap(), text);
    value.map(|it| it.to_string()).map_err(|error| error.to_string())
}

#[test]
fn numbers_are_read_in_local_formats() {
    for (decimal, thousands, text, value) in [
        (",", ".", "1.234,50", "1234.50"),
        (",", ".", "-1.234.567", "-1234567"),
        (",", " ", "1\u{a0}234,5", "1234.5"),
        ("", ",", "12,34,567.8", "1234567.8"),
        ("", "'", "1'000", "1000"),
        (",", "", "0,5", "0.5"),
        (",", "", "7", "7"),
    ] {
        assert_eq!(read(&spelling("", decimal, thousands), "decimal", text).as_deref(), Ok(value));
    }
    for (decimal, thousands, text) in
        [(",", ".", "1.5"), (",", "", "1.5"), ("", ",", "1,5"), (",", ".", "1234.567")]
    {
        let error = read(&spelling("", decimal, thousands), "decimal", text).unwrap_err();
        assert!(error.contains("DECIMALSEP"), "{text}: {error}");
    }
}

#[test]
fn times_are_read_as_their_format_says() {
    for (format, text, value) in [
        ("%d.%m.%Y %H:%M", "31.12.2020 23:59", "'2020-12-31 23:59:00.000+0000'"),
        ("%F %H:%M:%S,%f", "2026-01-05 10:00:00,12", "'2026-01-05 10:00:00.120+0000'"),
        ("%Y%m%d%H%M%S%f", "20260105100000123456", "'2026-01-05 10:00:00.123+0000'"),
        ("%d.%m.%y %Hh", "05.01.69 10h", "'1969-01-05 10:00:00.000+0000'"),
        ("%b %Y%z", "Feb 2026Z", "'2026-02-01 00:00:00.000+0000'"),
        ("%s", "-1.5", "'1969-12-31 23:59:58.500+0000'"),
        ("milliseconds", "5", "'1970-01-01 00:00:00.005+0000'"),
        ("microseconds", "1767607200123456", "'2026-01-05 10:00:00.123+0000'"),
        ("%m/%d/%Y", "1/2/2017", "'2017-01-02 00:00:00.000+0000'"),
        ("%m/%d/%y %I:%M %p", "1/2/17 3:04 PM", "'2017-01-02 15:04:00.000+0000'"),
        ("%Y%m%dT%H%M%S%z", "20200101T000000+0100", "'2019-12-31 23:00:00.000+0000'"),
        ("%Y-%m-%d %H:%M:%S.%f", "2020-01-01 00:00:00.123", "'2020-01-01 00:00:00.123+0000'"),
    ] {
        assert_eq!(read(&spelling(format, "", ""), "timestamp", text).as_deref(), Ok(value));
    }
    let german = spelling("%d.%m.%Y", "", "");
    assert_eq!(read(&german, "date", "31.12.2020").as_deref(), Ok("'2020-12-31'"));
    assert_eq!(read(&german, "date", "2020-12-31").as_deref(), Ok("'2020-12-31'"));
    for text in ["20170101", "31.12.2020 23:59", "32.12.2020", "31.12.26"] {
        let error = read(&german, "timestamp", text).unwrap_err();
        assert!(error.contains("%d.%m.%Y"), "{text}: {error}");
    }
    for format in ["%", "%Q", "%H:%M %Z", "today"] {
        assert!(TimeFormat::new(format).is_none(), "{format}");
    }
}

#[test]
fn numbers_that_may_mean_several_times_are_refused() {
    let plain = Spelling::default();
    for (kind, text) in [
        ("timestamp", "20170101"),
        ("timestamp", "1483228841"),
        ("timestamp", "44196"),
        ("timestamp", "631152000"),
        ("timestamp", "-86400"),
        ("timestamp", "1767607200000000"),
        ("timestamp", "20260105100000"),
        ("date", "1767607200"),
        ("date", "20170101"),
        ("date", "44196"),
    ] {
        let error = read(&plain, kind, text).unwrap_err();
        assert!(error.contains("DATETIMEFORMAT"), "{kind} {text}: {error}");
    }
    for (kind, text, value) in [
        ("timestamp", "0", "'1970-01-01 00:00:00.000+0000'"),
        ("timestamp", "1483228841000", "'2017-01-01 00:00:41.000+0000'"),
        ("date", "2147483648", "'1970-01-01'"),
    ] {
        assert_eq!(read(&plain, kind, text).as_deref(), Ok(value), "{kind} {text}");
    }
    for (format, text) in [("%Y%m%d", "20170101"), ("%s", "1483228800")] {
        let time = read(&spelling(format, "", ""), "timestamp", text);
        assert_eq!(time.as_deref(), Ok("'2017-01-01 00:00:00.000+0000'"), "{format}");
        let day = read(&spelling(format, "", ""), "date", text);
        assert_eq!(day.as_deref(), Ok("'2017-01-01'"), "{format}");
    }
}

#[test]
fn another_format_is_refused_and_the_option_for_it_is_named() {
    for (kind, text, option) in [
        ("timestamp", "31.12.20", "; DATETIMEFORMAT"),
        ("date", "12/31/2020 10:00", "; DATETIMEFORMAT"),
        ("decimal", "1.23,50", "; DECIMALSEP and THOUSANDSSEP"),
        ("boolean", "Ja", "; BOOLSTYLE"),
    ] {
        let error = read(&Spelling::default(), kind, text).unwrap_err();
        assert!(error.contains(option), "{kind} {text}: {error}");
    }
    let error = read(&Spelling::default(), "int", "one").unwrap_err();
    assert_eq!(error, "'one' is not an int");
}

#[test]
fn formatted_values_round_trip() {
    let spelling = spelling("%d.%m.%Y %H:%M:%S.%f %z", ",", ".");
    let dialect = Dialect::default();
    for (kind, text, shown) in [
        ("int", "-1234567", "-1.234.567"),
        ("int", "-123", "-123"),
        ("double", "1234.5", "1.234,5"),
        ("double", "1e300", "1e300"),
        ("double", "-Infinity", "-Infinity"),
        ("decimal", "0.001", "0,001"),
        ("timestamp", "2020-01-02 03:04:05.678", "02.01.2020 03:04:05.678000 +0000"),
        ("text", "1.5", "1.5"),
        ("list<double>", "[1.5]", "[1.5]"),
    ] {
        let kind: CqlType = kind.parse().unwrap();
        let value = Reader::new(&dialect, &Spelling::default()).read(&kind, text).unwrap();
        assert_eq!(spelling.shown(&value, &dialect), shown);
        assert_eq!(
            Reader::new(&dialect, &spelling).read(&kind, shown).as_ref(),
            Ok(&value),
            "{shown}"
        );
    }
}

#[test]
fn the_spellings_of_other_programs_are_read_by_type() {
    for (kind, texts, value) in [
        ("boolean", &["t", "Yes", "Y", "on", "TRUE", "1.0"][..], "true"),
        ("boolean", &["f", "no", "N", "OFF", "0.0"], "false"),
        ("int", &["+1234", "1,234", "1 234", "1'234", "1234.000", "1.234,00"], "1234"),
        ("decimal", &["+1234.50", "1234,50", "1,234.50", "1.234,50", "1\u{202f}234,50"], "1234.50"),
        ("double", &["0,125", "1,25E-1", "+.125"], "0.125"),
        ("time", &["21:00", "9:00 PM", "09:00:00pm", "21:00:00,0"], "'21:00:00.000000000'"),
        ("duration", &["1 year 2 mons 3 days 25:00:06.5"], "1y2mo3d25h6s500ms"),
        ("duration", &["-1 days -02:00:00"], "-1d2h"),
        ("time", &["12:05 AM"], "'00:05:00.000000000'"),
        ("blob", &[r"\x00ff61", "X'00FF61'", r"\x00\xFFa"], "0x00ff61"),
        ("list<int>", &["{1,2}", "[+1, 2]"], "[1, 2]"),
        ("list<text>", &[r#"{it's,"a \"b\"",None,a[1]}"#], r#"['it''s', 'a "b"', 'None', 'a[1]']"#),
        ("list<blob>", &[r#"{"\\x00ff"}"#], "[0x00ff]"),
        ("list<frozen<list<boolean>>>", &["{{t},{f}}"], "[[true], [false]]"),
        ("map<text, int>", &["{a=1, b c=2}"], "{'a': 1, 'b c': 2}"),
        (
            "date",
            &["23 Feb 1990", "23-FEB-1990", "Friday, February 23, 1990", "1990/2/23", "23.02.1990"],
            "'1990-02-23'",
        ),
        ("date", &["2/23/1990", "1990-02-23 00:00:00", "635731200000"], "'1990-02-23'"),
        (
            "timestamp",
            &[
                "1990-02-23 22:00:00+01",
                "23.02.1990, 21:00",
                "2/23/1990 9:00 PM",
                "1990/02/23T21:00Z",
            ],
            "'1990-02-23 21:00:00.000+0000'",
        ),
        ("timestamp", &["Fri, 23 Feb 1990 21:00:00,5 GMT"], "'1990-02-23 21:00:00.500+0000'"),
    ] {
        for text in texts {
            assert_eq!(read(&Spelling::default(), kind, text).as_deref(), Ok(value), "{text}");
        }
    }
}

#[test]
fn doubtful_and_damaged_spellings_are_refused() {
    for (kind, texts) in [
        ("int", &["+-5", "1,5", "1,23", "12 34", "1,000"][..]),
        ("decimal", &["1,234", "1,2,3", "1.2.3", "1,234,5"]),
        ("time", &["13:00 PM", "09:00+01", "9:60"]),
        ("date", &["03/04/1990", "03.04.1990", "23/02/90", "30 Feb 1990", "0000-00-00", "1 2 3"]),
        ("duration", &["-1 days +23:00:00", "1 day -02:00:00", "1:30", "5"]),
        ("list<date>", &["[03/04/1990]"]),
        ("blob", &[r"\x00f", r"\x00fg", r"\x00AB", "00ff"]),
        ("list<int>", &["{1,NULL}"]),
    ] {
        for text in texts {
            let value = read(&Spelling::default(), kind, text);
            assert!(value.is_err(), "{text}: {value:?}");
        }
    }
}

#[test]
fn a_list_of_conventions_is_read_as_it_is_written() {
    let mut spelling = Spelling::default();
    assert_eq!(spelling.set_conventions("born:DMY,net, in: €: comma"), Some(()));
    assert_eq!(spelling.again(), " AND SPELLING = 'born: dmy, net, in: €: comma'");
    assert_eq!(spelling.convention("net, in: €"), Some(Convention::DecimalComma));
    for list in ["", "dmy", "born: ymd", "born: dmy, price"] {
        assert_eq!(Spelling::default().set_conventions(list), None, "{list}");
    }
}
