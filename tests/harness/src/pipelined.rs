//! Random writes for a client that does not wait for responses. A merge table must end up like a
//! last-write-wins table that gets the same statements.

/// Stands for the table's name in the statements.
pub const TABLE: &str = "$table";

/// The columns of the tables.
pub const COLUMNS: &str = "(k int, c int, shared int STATIC, v int, w int, s set<int>, \
                           m map<int, int>, l list<int>, PRIMARY KEY (k, c))";

/// A CQL partition gets about this many statements, so each one's last few decide a result.
const STATEMENTS_PER_PARTITION: usize = 12;

/// Returns the statement with this number. `below` draws a random number below its argument.
pub fn statement(number: usize, mut below: impl FnMut(usize) -> usize) -> String {
    let (k, c, element) = (number / STATEMENTS_PER_PARTITION + below(2), below(2), below(2));
    let row = format!("WHERE k = {k} AND c = {c}");
    let update = |change: String| format!("UPDATE {TABLE} SET {change} {row}");
    let insert = |columns: &str, values: String| {
        format!("INSERT INTO {TABLE} (k, c, {columns}) VALUES ({k}, {c}, {values})")
    };
    match below(20) {
        0 => format!("DELETE FROM {TABLE} {row}"),
        1 => format!("DELETE FROM {TABLE} WHERE k = {k}"),
        2 => format!("DELETE FROM {TABLE} WHERE k = {k} AND c > 0"),
        3 => format!("DELETE v, s FROM {TABLE} {row}"),
        4 => format!("DELETE m[{element}] FROM {TABLE} {row}"),
        5 | 6 => insert("v, w", format!("{number}, {number}")),
        7 => insert("s, m, l", format!("{{{element}}}, {{{element}: {number}}}, [{number}]")),
        8 | 9 => update(format!("v = {number}")),
        10 => update(format!("w = {number}, shared = {number}")),
        11 | 12 => update(format!("s = s + {{{element}}}")),
        13 => update(format!("s = s - {{{element}}}")),
        14 => update(format!("m[{element}] = {number}")),
        15 => update(format!("l = [-{number}] + l")),
        16 | 17 => update(format!("l = l + [{number}]")),
        18 => update(format!("l = [{number}]")),
        _ => {
            let (one, other) = (update(format!("v = {number}")), update("w = null".to_owned()));
            format!("BEGIN BATCH {one}; {other}; APPLY BATCH")
        }
    }
}

/// Sorts the list in a formatted row, which puts its elements in the order in which they were sent.
/// A last-write-wins table places them by their arrival, as Cassandra does.
pub fn with_sorted_list(row: &str) -> String {
    let parts = row.split_once('[').and_then(|(head, rest)| Some((head, rest.split_once(']')?)));
    let Some((head, (list, tail))) = parts else { return row.to_owned() };
    let mut elements: Vec<_> = list.split(", ").collect();
    elements.sort_by_key(|element| element.parse::<i64>().ok());
    format!("{head}[{}]{tail}", elements.join(", "))
}
