//! Decides which rows need no entry in a materialized view.
//!
//! A view filters only by key columns, so a constant relation gives each row a permanent result.
//!
//! Invariant: a row is excluded only if the filter of every query would reject it. Both use the
//! same predicates.

use std::borrow::Cow;

use schema::{ColumnKind, RowKey, Table, ViewFilter, ViewKey};

use super::bind::Markers;
use super::filter::Filter;
use super::key::FilterPlan;
use super::project::ValueSource;

/// Returns the constant relations of a view, or `None` if it has none.
pub fn view_filter(view: &Table) -> Option<Box<dyn ViewFilter>> {
    let source = view.view_of.as_ref()?;
    let plan = FilterPlan::default().within_view(view, &mut Markers::none()).ok()?;
    Some(Box::new(ConstantFilter {
        filter: plan.bind_constants()?,
        key: ViewKey::new(&source.base, &source.view.key)?,
        width: source.base.columns.iter().filter(|column| column.kind.is_key()).count(),
    }))
}

#[derive(Debug)]
struct ConstantFilter {
    filter: Filter,
    key: ViewKey,
    /// The number of key columns of the base table.
    width: usize,
}

impl ViewFilter for ConstantFilter {
    fn excludes(&self, key: &RowKey) -> bool {
        let values = self.key.base_values(key);
        let passes = self.filter.passes(|source| {
            let found = values.iter().find(|(kind, _)| reads(source, *kind));
            Ok(found.map(|(_, value)| Cow::Borrowed(value.as_slice())))
        });
        // A key that cannot be evaluated is left to the query.
        values.len() == self.width && matches!(passes, Ok(false))
    }
}

fn reads(source: &ValueSource, column: ColumnKind) -> bool {
    match column {
        ColumnKind::Partition(at) => *source == ValueSource::Partition(at.into()),
        ColumnKind::Clustering(at, _) => *source == ValueSource::Clustering(at.into()),
        ColumnKind::Regular | ColumnKind::Static => false,
    }
}
