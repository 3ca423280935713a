//! Fits a layout to the lines of a CSV file, and keeps exported rows apart from headers.

use super::{BYTE_ORDER_MARK, CONTEXT, Layout, REASON, Slot};
use crate::common::table::{Role, Table};
use crate::copy::columns::is_same_name;
use crate::copy::csv::Field;
use crate::copy::options::Options;

impl Layout {
    /// Whether a header may have this name.
    pub(in crate::copy) fn knows(options: &Options, table: &Table, name: &str) -> bool {
        table.columns.iter().any(|column| column.name == name)
            || [CONTEXT, REASON].contains(&name)
            || options.skip_columns.iter().any(|it| it.eq_ignore_ascii_case(name))
    }

    /// Returns this layout with another delimiter, which may have a space after it.
    pub(in crate::copy) fn delimited(&self, delimiter: u8, is_spaced: bool) -> Self {
        let mut layout = self.clone();
        (layout.dialect.delimiter, layout.dialect.is_spaced) = (delimiter, is_spaced);
        layout
    }

    /// Returns this layout with an unnamed first column that is skipped.
    pub(in crate::copy) fn with_index(&self) -> Self {
        let mut layout = self.clone();
        layout.slots.insert(0, Slot::Skipped(String::new()));
        layout
    }

    /// Returns one field per column, if the others only come from trailing delimiters.
    pub(in crate::copy) fn fitted<'a>(&self, fields: &'a [Field]) -> Option<&'a [Field]> {
        let (fitted, rest) = fields.split_at_checked(self.slots.len())?;
        rest.iter().all(|field| *field == Field::default()).then_some(fitted)
    }

    /// Whether these fields are a valid row, apart from trailing delimiters.
    pub(in crate::copy) fn is_row(&self, fields: &[Field]) -> bool {
        self.fitted(fields)
            .is_some_and(|fields| self.assuming(fields).decode(&[], fields.to_vec()).is_ok())
    }

    /// Expects the trailing delimiters that all of these rows have. A single longer row among
    /// others more likely has a delimiter in an unquoted value.
    pub(in crate::copy) fn fit_trailing_delimiters<'a>(
        &mut self,
        rows: impl Iterator<Item = &'a [Field]>,
    ) {
        let named = self.slots.iter().rposition(|it| *it != Slot::Unnamed).map_or(0, |it| it + 1);
        let is_padded = |fields: &&[Field]| {
            fields.get(named..).is_some_and(|rest| rest.iter().all(|it| *it == Field::default()))
        };
        let (padded, others): (Vec<_>, Vec<_>) = rows.partition(is_padded);
        let widths: Vec<usize> = padded.into_iter().map(<[Field]>::len).collect();
        // A value in that place shows one more column, and any of them may be the surplus one.
        let is_filled = |width: usize| others.iter().any(|fields| fields.len() == width);
        if let Some(width) = widths.iter().min()
            && !widths.contains(&self.slots.len())
            && !is_filled(*width)
        {
            self.slots.resize(*width, Slot::Unnamed);
        }
    }

    /// Treats each later line with the text of this header as blank.
    pub(in crate::copy) fn skip_repeats_of(&mut self, header: &[u8]) {
        self.header = Some(without_end(header).to_vec());
    }

    /// Whether a record repeats the header. Joined files may each have a byte order mark.
    pub(super) fn repeats_header(&self, text: &[u8]) -> bool {
        self.header.as_ref().is_some_and(|header| {
            without_end(text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text)) == header
        })
    }

    /// Whether a record has the names of the header, in another order or case.
    pub(in crate::copy) fn is_other_header(&self, text: &[u8]) -> bool {
        let Some(header) = &self.header else { return false };
        let text = without_end(text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text));
        let is_delimiter = |byte: &u8| *byte == self.dialect.delimiter;
        let is_among = |part: &[u8], whole: &[u8]| {
            part.split(is_delimiter).map(<[u8]>::trim_ascii).all(|name| {
                whole.split(is_delimiter).any(|it| it.trim_ascii().eq_ignore_ascii_case(name))
            })
        };
        text.len() == header.len() && is_among(text, header) && is_among(header, text)
    }

    /// Returns the name that every header has, unless a line has only one field.
    pub(super) fn key_name(&self) -> Option<&str> {
        let key = self.columns.iter().find(|column| column.role == Role::Partition)?;
        (self.slots.len() > 1).then_some(&key.name)
    }

    /// Quotes the field that begins at `start` and ends `out`, if its text is the key's name.
    /// Returns whether it is. No header has needless quotes around only this name.
    pub(super) fn mark_as_row(
        &self,
        key: &str,
        text: &str,
        start: usize,
        out: &mut Vec<u8>,
    ) -> bool {
        let is_name = is_same_name(text, key);
        if is_name && out[start] != self.dialect.quote {
            out.insert(start, self.dialect.quote);
            out.push(self.dialect.quote);
        }
        is_name
    }

    /// Whether COPY TO writes these fields as `line`.
    pub(in crate::copy) fn is_exported(&self, fields: &[Field], line: &[u8]) -> bool {
        let mut written = Vec::with_capacity(line.len());
        let mut key = self.key_name();
        for (place, field) in fields.iter().enumerate() {
            if field.is_marker(&self.dialect.null) {
                self.dialect.put(None, place == 0, &mut written);
                continue;
            }
            let start = written.len() + usize::from(place > 0);
            let text = String::from_utf8_lossy(&field.bytes);
            self.dialect.put(Some(&text), place == 0, &mut written);
            key.take_if(|key| self.mark_as_row(key, &text, start, &mut written));
        }
        written == line.strip_suffix(b"\n").unwrap_or(line)
    }

    /// Whether a field has quotes although COPY TO would write its text without them.
    pub(in crate::copy) fn has_idle_quotes(&self, field: &Field) -> bool {
        let mut written = Vec::new();
        self.dialect.put(Some(&String::from_utf8_lossy(&field.bytes)), true, &mut written);
        field.is_quoted && written.first() != Some(&self.dialect.quote)
    }
}

fn without_end(line: &[u8]) -> &[u8] {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    line.strip_suffix(b"\r").unwrap_or(line)
}
