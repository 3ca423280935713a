//! Aligned columns.

use comfy_table::{
    CellAlignment, ColumnConstraint, ContentArrangement, ContentLineStyle, LineStyle,
    Table as Layout, TableStyle, Width,
};

use super::{DisplayOptions, Expand, Ink, Page, harmless, is_number};

/// Bars between columns and a rule below the names.
///
/// ```text
///  k | v
/// ---+-----
///  1 | one
/// ```
const STYLE: TableStyle = TableStyle::new()
    .header_lines(ContentLineStyle::none().junction('|'))
    .header_separator(LineStyle::none().fill('-').junction('+'))
    .content_lines(ContentLineStyle::none().junction('|'));

/// Below this many characters a column is no longer readable.
const COLUMN_WIDTH_MIN: usize = 12;
/// A row that would wrap to more lines than this is easier to read vertically.
const LINES_MAX: usize = 3;
/// The room that a column of a continued table keeps for later values, at least and at most.
const KEPT_WIDTH_MIN: usize = 8;
const KEPT_WIDTH_MAX: usize = 40;

/// A table that is filled line by line.
pub struct Table(Layout);

impl Table {
    /// Creates a table with these column headers.
    pub fn new(names: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let mut layout = Layout::new();
        layout.load_style(STYLE).set_content_arrangement(ContentArrangement::Disabled);
        let names: Vec<_> =
            names.into_iter().map(|it| harmless(it.as_ref()).into_owned()).collect();
        layout.set_header(names);
        Self(layout)
    }

    /// Appends a row.
    pub fn line(&mut self, values: impl IntoIterator<Item = impl AsRef<str>>) {
        let values = values.into_iter().map(|it| harmless(it.as_ref()).into_owned());
        self.0.add_row(values.collect::<Vec<_>>());
    }

    fn inked(&mut self, values: impl Iterator<Item = (Ink, String)>, has_colours: bool) {
        let ink = |ink| if has_colours { ink } else { Ink::Plain };
        self.0.add_row(values.map(|(it, text)| ink(it).styled(text)).collect::<Vec<_>>());
    }

    fn paint_head(&mut self) {
        let names = self.0.header().into_iter().flat_map(|row| row.cell_iter());
        let names: Vec<_> = names.map(|name| Ink::Head.styled(name.content())).collect();
        self.0.set_header(names);
    }

    /// Right-aligns a column.
    pub fn align_right(&mut self, column: usize) {
        if let Some(column) = self.0.column_mut(column) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }

    /// Wraps values if the table is wider than the screen. Returns whether the result is readable.
    fn fits(&mut self, width: usize) -> bool {
        let widths = self.0.column_max_content_widths();
        // A space on either side of each value, and a bar between two.
        let natural = widths.iter().map(|width| usize::from(*width) + 3).sum::<usize>() - 1;
        if natural <= width {
            return true;
        }
        let words = self.longest_words();
        let least = words.iter().map(|word| word + 3).sum::<usize>() - 1;
        if width < least.max(COLUMN_WIDTH_MIN * widths.len()) || natural > LINES_MAX * width {
            return false;
        }
        for (column, word) in self.0.column_iter_mut().zip(words) {
            // The constraint includes the padding on both sides.
            let width = Width::Fixed(u16::try_from(word + 2).unwrap_or(u16::MAX));
            column.set_constraint(ColumnConstraint::LowerBoundary(width));
        }
        self.0.set_content_arrangement(ContentArrangement::Dynamic);
        self.0.set_width(u16::try_from(width).unwrap_or(u16::MAX));
        true
    }

    /// Wraps the values of one column, so that the table is at most `width` characters wide.
    pub(crate) fn wrap_column(&mut self, wrapped: usize, width: usize) {
        let widths = self.0.column_max_content_widths();
        let others = widths.iter().enumerate().filter(|(place, _)| *place != wrapped);
        let taken: usize = others.map(|(_, width)| usize::from(*width) + 3).sum();
        let left = width.saturating_sub(taken).max(COLUMN_WIDTH_MIN);
        if let Some(column) = self.0.column_mut(wrapped) {
            let left = Width::Fixed(u16::try_from(left).unwrap_or(u16::MAX));
            column.set_constraint(ColumnConstraint::UpperBoundary(left));
        }
    }

    /// Returns the length of the longest word in each column. Words are never broken, because an id
    /// that is split across lines cannot be copied.
    fn longest_words(&mut self) -> Vec<usize> {
        let longest = |text: String| {
            text.split_whitespace().map(|word| word.chars().count()).max().unwrap_or(0)
        };
        let mut words = vec![0; self.0.column_count()];
        for row in self.0.header().into_iter().chain(self.0.row_iter()) {
            for (word, cell) in words.iter_mut().zip(row.cell_iter()) {
                *word = longest(cell.content()).max(*word);
            }
        }
        words
    }

    /// Renders the table as complete lines.
    pub fn text(&self) -> String {
        let mut text = String::new();
        for line in self.0.lines() {
            text.push_str(line.trim_end());
            text.push('\n');
        }
        text
    }
}

/// Formats a page as a table. Returns `None` if it does not fit the screen.
pub(super) fn rows(page: &Page, look: DisplayOptions) -> Option<String> {
    let mut table = filled(page, look, &[]);
    let fits = look.width.is_none_or(|width| table.fits(width));
    (fits || look.expand == Expand::Off || page.lines.is_empty()).then(|| table.text())
}

/// Formats a page below the earlier ones, whose columns had `widths`. Only the first page has a
/// header. Returns `None` if that page would not fit the screen even without its last column.
pub(super) fn continued(
    page: &Page,
    look: DisplayOptions,
    widths: &mut Vec<usize>,
) -> Option<String> {
    let skipped_lines = if widths.is_empty() { 0 } else { 2 };
    widths.resize(page.columns.len(), KEPT_WIDTH_MIN);
    let table = filled(page, look, widths);
    let needed = table.0.column_max_content_widths().into_iter().map(usize::from);
    *widths = needed.clone().map(|width| width.min(KEPT_WIDTH_MAX)).collect();
    let before_last: usize = needed.rev().skip(1).map(|width| width + 3).sum();
    let fits = look.width.is_none_or(|width| before_last <= width);
    let text = || table.text().split_inclusive('\n').skip(skipped_lines).collect();
    (fits || look.expand == Expand::Off || skipped_lines > 0).then(text)
}

/// Fills a table with a page. Its columns are at least as wide as `widths`.
fn filled(page: &Page, look: DisplayOptions, widths: &[usize]) -> Table {
    let mark = page.has_siblings().then_some("");
    let names = page.columns.iter().enumerate().map(|(place, column)| {
        let (name, width) = (&column.name, widths.get(place).copied().unwrap_or(0));
        if is_number(column) { format!("{name:>width$}") } else { format!("{name:width$}") }
    });
    let mut table = Table::new(names.chain(mark.map(str::to_owned)));
    if look.has_colours {
        table.0.enforce_styling();
        table.0.style_text_only();
        table.paint_head();
    }
    for line in &page.lines {
        let cells = line.cells.iter().map(|cell| (Ink::of(cell), cell.plain()));
        let mark = mark.map(|_| (Ink::Alarm, line.mark().unwrap_or_default()));
        table.inked(cells.chain(mark), look.has_colours);
    }
    for (place, _) in page.columns.iter().enumerate().filter(|(_, column)| is_number(column)) {
        table.align_right(place);
    }
    table
}
