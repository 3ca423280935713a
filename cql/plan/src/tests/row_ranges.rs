//! Tests which rows a WHERE clause selects.

use proptest::prelude::*;
use schema::KeyRange;
use types::Order;

use crate::Plan;
use crate::fixture::{Fixture, Sent, changes_of, one_write, specs};

/// Returns the key ranges that a SELECT reads from an empty table.
fn ranges_of(plan: Plan) -> Vec<KeyRange> {
    let mut page = match plan {
        Plan::ReadPartition(plan) => plan.page,
        Plan::ReadRow(plan) => {
            let key = plan.key.as_bytes();
            return vec![KeyRange::between(key.clone(), [key.as_ref(), &[0]].concat())];
        }
        other => panic!("{other:?}"),
    };
    let mut ranges = Vec::new();
    while let Some(round) = page.next_round() {
        ranges.push(round.range);
        page.on_rows(Vec::new(), None).unwrap();
    }
    ranges
}

#[test]
fn a_read_by_full_key_is_not_a_range_read() {
    let fixture = Fixture::new();
    for text in [
        "SELECT * FROM lines WHERE p = 1 AND c = 1 AND d = 'x' ORDER BY c",
        "SELECT * FROM t WHERE k = 1",
    ] {
        assert!(matches!(fixture.plan(text), Ok(Plan::ReadRow(_))), "{text}");
    }
}

#[test]
fn token_relations_also_apply_with_a_full_key() {
    let fixture = Fixture::new();
    // The token of 1 is -4069959284402364209.
    for (relation, is_there) in [
        ("token(k) > 0", false),
        ("token(k) < 0", true),
        ("token(k) = 0", false),
        ("token(k) = -4069959284402364209", true),
        ("token(k) <= -9223372036854775808", false),
        ("token(k) < -9223372036854775808", false),
        ("token(k) >= -9223372036854775808", true),
    ] {
        let text = format!("SELECT * FROM t WHERE k = 1 AND {relation}");
        let round = fixture.page(&text, 0, None).page.next_round();
        assert_eq!(round.is_some(), is_there, "{relation}");
    }
}

#[test]
fn an_empty_range_is_read_without_contacting_replicas() {
    let fixture = Fixture::new();
    let plan = fixture.page("SELECT * FROM lines WHERE p = 1 AND c > 5 AND c < 3", 0, None);
    assert_eq!(plan.page.next_round(), None);
    let removal = fixture.plan("DELETE FROM lines WHERE p = 1 AND c > 5 AND c < 3");
    assert!(changes_of(removal).writes.is_empty());
}

fn order() -> impl Strategy<Value = Order> {
    prop_oneof![Just(Order::Ascending), Just(Order::Descending)]
}

/// A relation on one or more consecutive columns. Columns are numbered from 0.
#[derive(Debug, Clone)]
enum Test {
    In(Vec<Vec<i32>>),
    Bounds(Option<(bool, Vec<i32>)>, Option<(bool, Vec<i32>)>),
}

impl Test {
    fn holds(&self, values: &[i32]) -> bool {
        let prefix = |wanted: &[i32]| values[..wanted.len()].to_vec();
        match self {
            Self::In(each) => each.iter().any(|wanted| prefix(wanted) == *wanted),
            Self::Bounds(lower, upper) => {
                let is_above = |(is_in, end): &(bool, Vec<i32>)| {
                    prefix(end) > *end || (*is_in && prefix(end) == *end)
                };
                let is_below = |(is_in, end): &(bool, Vec<i32>)| {
                    prefix(end) < *end || (*is_in && prefix(end) == *end)
                };
                lower.as_ref().is_none_or(is_above) && upper.as_ref().is_none_or(is_below)
            }
        }
    }

    /// Formats the relation for `width` columns starting at `first`. With `is_plain`, a single
    /// column has no brackets, and a single choice is an equality.
    fn text(&self, first: usize, width: usize, is_plain: bool) -> String {
        let list = |items: &[String]| match items {
            [item] if is_plain => item.clone(),
            _ => format!("({})", items.join(", ")),
        };
        let names = |width: usize| list(&COLUMNS.map(str::to_owned)[first..first + width]);
        let tuple = |values: &[i32]| list(&values.iter().map(i32::to_string).collect::<Vec<_>>());
        let bound = |sign: &str, end: &Option<(bool, Vec<i32>)>| match end {
            None => String::new(),
            Some((is_in, end)) => {
                let sign = format!("{sign}{}", if *is_in { "=" } else { "" });
                format!(" AND {} {sign} {}", names(end.len()), tuple(end))
            }
        };
        match self {
            Self::In(each) if is_plain && each.len() == 1 => {
                format!(" AND {} = {}", names(width), tuple(&each[0]))
            }
            Self::In(each) => {
                let each: Vec<_> = each.iter().map(|values| tuple(values)).collect();
                format!(" AND {} IN ({})", names(width), each.join(", "))
            }
            Self::Bounds(lower, upper) => [bound(">", lower), bound("<", upper)].concat(),
        }
    }
}

const COLUMNS: [&str; 3] = ["c", "d", "e"];

fn values(width: usize) -> impl Strategy<Value = Vec<i32>> {
    prop::collection::vec(-1..3_i32, width)
}

/// Generates IN restrictions on a key prefix, optionally followed by bounds on the next columns.
fn tests() -> impl Strategy<Value = Vec<(usize, usize, Test)>> {
    let choice = |width: usize| {
        let count = prop_oneof![Just(1), 0..4_usize];
        let each = move |count: usize| prop::collection::vec(values(width), count);
        count.prop_flat_map(each).prop_map(Test::In)
    };
    let bounds = |most: usize| {
        let end = move || prop::option::of((any::<bool>(), (1..=most).prop_flat_map(values)));
        (end(), end()).prop_map(|(lower, upper)| Test::Bounds(lower, upper))
    };
    prop_oneof![
        bounds(3).prop_map(|test| vec![(0, 3, test)]),
        (choice(1), bounds(2)).prop_map(|(one, two)| vec![(0, 1, one), (1, 2, two)]),
        (choice(2), bounds(1)).prop_map(|(one, two)| vec![(0, 2, one), (2, 1, two)]),
        (choice(1), choice(2)).prop_map(|(one, two)| vec![(0, 1, one), (1, 2, two)]),
        choice(3).prop_map(|test| vec![(0, 3, test)]),
        (choice(1), choice(1), prop_oneof![choice(1), bounds(1)])
            .prop_map(|(one, two, three)| vec![(0, 1, one), (1, 1, two), (2, 1, three)]),
        choice(1).prop_map(|test| vec![(0, 1, test)]),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    fn ranges_hold_exactly_what_they_name_whichever_way_columns_sort(
        orders in (order(), order(), order()), tests in tests(), is_plain: bool,
    ) {
        let word = |order| if order == Order::Ascending { "ASC" } else { "DESC" };
        let mut fixture = Fixture::new();
        fixture.define(&format!(
            "CREATE TABLE app.x (p int, c int, d int, e int, PRIMARY KEY (p, c, d, e)) \
             WITH CLUSTERING ORDER BY (c {}, d {}, e {})",
            word(orders.0), word(orders.1), word(orders.2)
        ));
        let relations: String =
            tests.iter().map(|(first, width, test)| test.text(*first, *width, is_plain)).collect();
        let delete = format!("DELETE FROM x WHERE p = 1{relations}");
        let select = format!("SELECT c FROM x WHERE p = 1{relations}");
        let ranges = ranges_of(fixture.plan(&select).unwrap());
        prop_assert!(ranges.iter().all(|range| !range.is_empty()));
        let is_before = |one: &KeyRange, next: &KeyRange| one.end() <= Some(next.start());
        prop_assert!(ranges.is_sorted_by(is_before), "sorted and disjoint");
        prop_assert!(fixture.plan(&delete).is_ok(), "{}", delete);
        for (p, c, d, e) in (0..250).map(|n| (n / 125, n / 25 % 5 - 2, n / 5 % 5 - 2, n % 5 - 2)) {
            let insert = format!("INSERT INTO x (p, c, d, e) VALUES ({p}, {c}, {d}, {e})");
            let row = one_write(fixture.plan(&insert)).key;
            let key = [c, d, e];
            let is_named = p == 1 && tests.iter().all(|(first, _, it)| it.holds(&key[*first..]));
            let held = ranges.iter().filter(|range| range.contains(row.as_bytes())).count();
            prop_assert_eq!(held, usize::from(is_named), "{}: {:?}", &select, key);
        }
    }
}

#[test]
fn combinations_are_bounded() {
    let mut fixture = Fixture::new();
    fixture.limits.in_max = 10;
    let text = |p: &str, c: &str| format!("SELECT v FROM lines WHERE p IN ({p}) AND c IN ({c})");
    assert!(fixture.plan(&text("1, 2", "1, 2, 3, 4, 5")).is_ok());
    let refusal = fixture.plan(&text("1, 2, 3", "1, 2, 3, 4")).unwrap_err();
    assert_eq!(refusal, crate::PlanError::TooManyCombinations { max: 10 });
    assert!(fixture.plan(&text("1, 1, 1, 1", "1, 1, 1, 1")).is_ok(), "duplicates count once");
    let refusal = fixture.plan("SELECT v FROM t WHERE k IN (1,2,3,4,5,6,7,8,9,10,11)").unwrap_err();
    assert_eq!(refusal, crate::PlanError::TooManyCombinations { max: 10 });
}

#[test]
fn in_lists_can_be_bound() {
    let fixture = Fixture::new();
    let text = "SELECT v FROM lines WHERE p IN ? AND (c, d) IN ((?, 'x'), (2, ?))";
    let prepared = fixture.prepare(text).unwrap();
    let names: Vec<_> = specs(prepared.markers()).into_iter().map(|(name, _)| name).collect();
    assert_eq!(names, ["in(p)", "c", "d"]);
    assert!(prepared.partition_key().is_empty());
    let list = |values: &[i32]| {
        let count = i32::try_from(values.len()).unwrap().to_be_bytes().to_vec();
        values.iter().fold(count, |list, value| {
            [list, vec![0, 0, 0, 4], value.to_be_bytes().to_vec()].concat()
        })
    };
    let rounds = |ps: &[i32]| {
        let one = 1_i32.to_be_bytes();
        let (ps, y) = (list(ps), Sent::Bytes(b"y"));
        let sent = [Sent::Bytes(&ps), Sent::Bytes(&one), y];
        ranges_of(fixture.plan_with(text, &sent).unwrap()).len()
    };
    assert_eq!(rounds(&[7, 3, 7]), 4, "two partitions with two rows each");
    assert_eq!(rounds(&[]), 0, "an empty list names no row");
    for (sent, wanted) in [(Sent::Null, "Invalid null"), (Sent::Unset, "Invalid unset")] {
        let refusal = fixture.plan_with("SELECT v FROM t WHERE k IN ?", &[sent]).unwrap_err();
        assert!(refusal.to_string().contains(wanted), "{refusal}");
    }
}

#[test]
fn whole_tuples_can_be_bound() {
    let mut fixture = Fixture::new();
    fixture.define("CREATE TABLE app.pairs_of (p int, c int, d int, PRIMARY KEY (p, c, d))");
    let field = |value: i32| [vec![0, 0, 0, 4], value.to_be_bytes().to_vec()].concat();
    let tuple = |c: i32, d: i32| [field(c), field(d)].concat();
    let rounds = |text: &str, sent: &[u8]| {
        let text = format!("SELECT c FROM pairs_of WHERE p = 1 AND (c, d) {text}");
        let ranges = ranges_of(fixture.plan_with(&text, &[Sent::Bytes(sent)])?);
        Ok::<Vec<_>, crate::PlanError>(ranges.iter().map(|range| range.start().to_vec()).collect())
    };
    let row = |c: i32, d: i32| rounds("= ?", &tuple(c, d)).unwrap()[0].clone();
    assert_eq!(rounds("IN (?, (5, 6))", &tuple(1, 2)).unwrap(), [row(1, 2), row(5, 6)]);
    let list =
        [vec![0, 0, 0, 2, 0, 0, 0, 16], tuple(3, 4), vec![0, 0, 0, 16], tuple(1, 2)].concat();
    assert_eq!(rounds("IN ?", &list).unwrap(), [row(1, 2), row(3, 4)]);
    assert_eq!(rounds(">= ?", &tuple(3, 4)).unwrap(), [row(3, 4)]);
    let null = [field(1), vec![0xFF; 4]].concat();
    let refusal = rounds("= ?", &null).unwrap_err();
    assert_eq!(refusal, crate::PlanError::Null { name: "(c,d)".to_owned() });
    assert!(rounds("= ?", &field(1)).is_err(), "a tuple that ends early");
}

#[test]
fn token_bounds_are_those_of_the_ring() {
    let fixture = Fixture::new();
    let tokens = |relations: &str| {
        let text = format!("SELECT v FROM t WHERE {relations}");
        let round = fixture.page(&text, 0, None).page.next_round();
        round.map(|round| (round.tokens.start().value(), round.tokens.end().value()))
    };
    let (min, max) = (i64::MIN, i64::MAX);
    for (relations, wanted) in [
        ("token(k) > 5 AND token(k) <= 9", Some((6, 9))),
        ("token(k) >= 5", Some((5, max))),
        ("token(k) < 5", Some((min, 4))),
        ("token(k) = 5", Some((5, 5))),
        ("token(k) > 5 AND token(k) < 6", None),
        ("token(k) > 9223372036854775807", None),
        // This is how drivers write the last range when they split the ring.
        ("token(k) > 5 AND token(k) <= -9223372036854775808", Some((6, max))),
        ("token(k) >= token(1) AND token(k) <= token(1)", {
            Some((-4_069_959_284_402_364_209, -4_069_959_284_402_364_209))
        }),
    ] {
        assert_eq!(tokens(relations), wanted, "{relations}");
    }
    let both = "SELECT v FROM t WHERE k IN (1, 2) AND token(k) = token(2)";
    let mut page = fixture.page(both, 0, None).page;
    let round = page.next_round().unwrap();
    assert_eq!(*round.tokens.start(), ring::Token::of_key(&2_i32.to_be_bytes()));
    page.on_rows(Vec::new(), None).unwrap();
    assert_eq!(page.next_round(), None);
}
