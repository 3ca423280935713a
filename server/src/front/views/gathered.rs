//! The `system_views.cluster_*` tables: every member reports its rows of one per-node view.
//!
//! Invariant: a result that lacks a member, or some of a member's rows, has a warning that names
//! that member.

use std::time::Duration;

use api::MissingNode;
use async_trait::async_trait;
use bytes::Bytes;
use plan::NodeRows;
use ring::HostId;
use serde::{Deserialize, Serialize};

use super::read::RawView;
use crate::front::Front;
use crate::reports::{MissingMember, MissingReason, Report, Reporter, missing_warning};

/// How long a member scans for its rows. It must respond within the timeout of a report.
const SCAN_TIME: Duration = Duration::from_secs(1);
/// The maximum memory that the rows of one member take, in bytes.
const REPORT_BYTES_MAX: usize = 4 << 20;
/// The memory that a cell takes apart from its content, in bytes.
const CELL_BYTES: usize = 32;

/// What a cluster-wide result lacks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Coverage {
    /// The members that have not reported.
    pub missing: Vec<MissingMember>,
    /// A warning for each limit of time or size that was reached.
    pub limits: Vec<String>,
}

/// The request for a member's rows of a per-node view.
#[derive(Debug, Serialize, Deserialize)]
pub struct ViewQuery {
    view: String,
    /// Text columns with their allowed values.
    filters: Vec<(String, Vec<String>)>,
}

/// A member's rows of a per-node view. The column names are sent too, so a view can gain columns.
#[derive(Debug, Serialize, Deserialize)]
pub struct ViewRows {
    columns: Vec<String>,
    rows: Vec<Vec<Option<Vec<u8>>>>,
    is_complete: bool,
}

impl Report for ViewRows {
    const NAME: &'static str = "view/1";
    type Query = ViewQuery;
}

impl Coverage {
    /// Returns the warnings for the client.
    pub fn warnings(&self) -> Vec<String> {
        missing_warning(&self.missing).into_iter().chain(self.limits.iter().cloned()).collect()
    }
}

impl From<&MissingMember> for MissingNode {
    fn from(member: &MissingMember) -> Self {
        Self {
            host_id: member.host.to_string(),
            address: member.address.to_string(),
            reason: member.reason.to_string(),
        }
    }
}

impl Front {
    /// Collects each member's rows of `view` that pass the filters.
    pub(super) async fn gather_view(
        &self,
        view: &str,
        filters: Vec<(String, Vec<String>)>,
    ) -> (Vec<(HostId, NodeRows)>, Coverage) {
        let request = ViewQuery { view: view.to_owned(), filters };
        let gathered = self.parts.reports.gather::<ViewRows>(&request).await;
        let (mut nodes, mut partial) = (Vec::new(), Vec::new());
        for (member, ViewRows { columns, rows, is_complete }) in gathered.reports {
            partial.extend((!is_complete).then(|| member.internode.ip().to_string()));
            nodes.push((member.host, NodeRows { node: member.internode, columns, rows }));
        }
        let limit = (!partial.is_empty()).then(|| {
            format!(
                "The result has only the first rows of {}. Restrict keyspace_name and table_name, \
                 or read system_views.{view} on each of these nodes",
                partial.join(", ")
            )
        });
        let coverage = Coverage { missing: gathered.missing, limits: Vec::from_iter(limit) };
        (nodes, coverage)
    }
}

#[async_trait]
impl Reporter<ViewRows> for Front {
    async fn report(&self, query: ViewQuery) -> Result<ViewRows, String> {
        let unknown = || MissingReason::Unsupported.to_string();
        if !plan::is_gathered(&query.view) {
            return Err(unknown());
        }
        let view = self.read_view(&query.view, &query.filters, None, SCAN_TIME).await;
        Ok(view.map_err(|error| error.to_string())?.ok_or_else(unknown)?.into())
    }
}

impl From<RawView> for ViewRows {
    /// Keeps the rows that fit in [`REPORT_BYTES_MAX`].
    fn from(view: RawView) -> Self {
        let mut bytes = 0;
        let fitting = view.rows.iter().take_while(|row| {
            bytes += row.len() * CELL_BYTES + row.iter().flatten().map(Bytes::len).sum::<usize>();
            bytes <= REPORT_BYTES_MAX
        });
        let owned = |cell: &Option<Bytes>| cell.as_deref().map(<[u8]>::to_vec);
        let rows: Vec<Vec<_>> = fitting.map(|row| row.iter().map(owned).collect()).collect();
        Self {
            columns: view.columns.iter().map(|(name, _)| (*name).to_owned()).collect(),
            is_complete: !view.has_more && rows.len() == view.rows.len(),
            rows,
        }
    }
}

#[cfg(test)]
mod tests {
    use types::CqlType;

    use super::*;

    fn report(rows: usize, has_more: bool) -> (usize, bool) {
        let rows = vec![vec![Some(Bytes::from(vec![0; 1 << 20]))]; rows];
        let (columns, coverage) = (vec![("key", CqlType::Blob)], Coverage::default());
        let report = ViewRows::from(RawView { columns, rows, has_more, coverage });
        (report.rows.len(), report.is_complete)
    }

    #[test]
    fn a_report_is_bounded_and_says_whether_it_has_all_rows() {
        assert_eq!(report(3, false), (3, true));
        assert_eq!(report(3, true), (3, false));
        assert_eq!(report(9, false), (3, false));
    }
}
