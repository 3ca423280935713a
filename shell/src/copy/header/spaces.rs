//! Decides whether the spaces after delimiters are data.
//!
//! They are not if every delimiter has one, as in a typed `a, b`. COPY TO quotes a text that begins
//! with a space, so an export never has that form. A pipe is judged by its first lines, and stops
//! at a line that contradicts them.

use crate::copy::CopyError;
use crate::copy::csv::Field;
use crate::copy::input::Input;
use crate::copy::options::Options;
use crate::copy::record::Layout;

/// How many records are examined between checks for Ctrl-C.
const YIELD_EVERY: u64 = 4_096;

/// Whether the options leave the meaning of these spaces open.
pub(super) fn is_open(options: &Options, delimiter: u8) -> bool {
    let has_other_spaces = delimiter == b' ' || options.dialect.null.starts_with(' ');
    !options.is_given("TRIM") && !options.dialect.style.is_sql() && !has_other_spaces
}

/// Makes the layout keep the spaces, unless every delimiter has one. The rest of a regular file is
/// read only if that is so in its `first` lines.
pub(super) async fn decide<'a>(
    layout: &mut Layout,
    first: impl Iterator<Item = &'a [Field]> + Clone,
    input: &mut Input,
) -> Result<(), CopyError> {
    let follows_space = |field: &Field| !field.lacks_space && *field != Field::default();
    let has_space = |fields: &[Field]| fields.iter().skip(1).any(follows_space);
    let mut first = first.filter(|fields| fields.len() == layout.width());
    let mut is_spaced = layout.dialect().is_spaced
        && first.clone().any(has_space)
        && !first.any(|fields| lacks_space(layout, fields));
    if is_spaced && input.len().is_some() {
        is_spaced = is_rest_spaced(layout, input).await?;
    }
    *layout = layout.delimited(layout.dialect().delimiter, is_spaced);
    Ok(())
}

/// Whether a record lacks a space which the layout expects.
pub(super) fn is_contradicted(layout: &Layout, fields: &[Field]) -> bool {
    layout.dialect().is_spaced && lacks_space(layout, fields)
}

/// A record with the wrong number of fields is no evidence, because it is not imported. Neither is
/// a quoted field, because many programs need its quote right after the delimiter.
fn lacks_space(layout: &Layout, fields: &[Field]) -> bool {
    fields.len() == layout.width() && fields.iter().any(|it| it.lacks_space && !it.is_quoted)
}

/// Examines the rest of a regular file, and returns to the current position.
async fn is_rest_spaced(layout: &Layout, input: &mut Input) -> Result<bool, CopyError> {
    let start = input.spot();
    let mut is_spaced = true;
    for count in 1_u64.. {
        let Some((len, fields)) = input.peek(layout).await? else { break };
        if lacks_space(layout, &fields) {
            is_spaced = false;
            break;
        }
        input.skip(len);
        if count.is_multiple_of(YIELD_EVERY) {
            tokio::task::yield_now().await;
        }
    }
    input.go_to(start)?;
    Ok(is_spaced)
}
