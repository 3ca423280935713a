//! Confirms the order of the columns of a file that has neither a header nor a column list.
//!
//! That order is cqlsh's, but such a file often has the order of CREATE TABLE. The schema does not
//! record that one, so the shell asks whenever two columns outside the key could be swapped.

use std::fmt::Write as _;

use crate::common::print::harmless_lines;
use crate::common::screen::note;
use crate::copy::CopyError;
use crate::copy::csv::Field;
use crate::copy::form::CopyCommand;
use crate::copy::prompt;
use crate::copy::record::Layout;

/// How many columns are tried in each other's place, and shown.
const COLUMNS_MAX: usize = 40;
/// How many characters of a value are shown.
const VALUE_CHARS_MAX: usize = 60;

/// At a prompt, shows the first row and asks if it also fits another order. Otherwise names the
/// order.
pub(super) async fn confirm(
    copy: &CopyCommand,
    layout: &Layout,
    first: Option<&[Field]>,
) -> Result<(), CopyError> {
    // The rows of standard input may be waiting where the answer would be read.
    let may_ask = copy.options.asks && copy.file.is_some() && copy.options.resume != Some(true);
    let Some(fields) = first.filter(|fields| may_ask && fits_another_order(layout, fields)) else {
        let names: Vec<_> = layout.names().filter(|name| !name.is_empty()).collect();
        note(&harmless_lines(&format!(
            "assuming the columns ({}): for another order, list them after the table's name",
            names.join(", ")
        )));
        return Ok(());
    };
    let mut shown = "the file has no header, so its first row would be:".to_owned();
    for (name, field) in layout.names().zip(fields).take(COLUMNS_MAX) {
        let text = String::from_utf8_lossy(&field.bytes);
        let value: String = text.chars().take(VALUE_CHARS_MAX).collect();
        write!(shown, "\n  {name}: {value}").expect("writing to a String cannot fail");
    }
    note(&harmless_lines(&shown));
    let is_right = prompt::ask("Are these the right columns?").await.map_err(CopyError::Output)?;
    if is_right { Ok(()) } else { Err(CopyError::OrderDeclined) }
}

/// Whether the fields are a valid row after two of them outside the key are swapped.
pub(super) fn fits_another_order(layout: &Layout, fields: &[Field]) -> bool {
    let is_value =
        |name: &str| layout.columns.iter().any(|it| it.name == name && !it.role.is_key());
    let places = layout.names().enumerate().take(fields.len()).filter(|(_, name)| is_value(name));
    let places: Vec<usize> = places.map(|(place, _)| place).take(COLUMNS_MAX).collect();
    let fits = |one: usize, other: usize| {
        let mut swapped = fields.to_vec();
        swapped.swap(one, other);
        layout.is_row(&swapped)
    };
    places.iter().any(|one| places.iter().any(|other| one < other && fits(*one, *other)))
}
