//! Maps the errors that SQL habits cause to the outlines of [`sql::hint()`].

use super::{DefinitionError, GroupError, PlanError};

impl PlanError {
    /// Returns what to write instead, if the table of hints has an entry.
    pub(super) fn hint(&self) -> Option<&'static str> {
        let named = |cause, name: &str| sql::hint(&format!("{cause} {}", name.to_uppercase()));
        match self {
            Self::Definition(DefinitionError::UnknownType { kind }) => {
                named("<type>", kind.rsplit('.').next()?)
            }
            Self::UnknownFunction { function } => named("<function>", function),
            Self::UnknownColumn { column, table } if table.ends_with(&format!(".{column}")) => {
                sql::hint("<table>")
            }
            Self::Definition(DefinitionError::KeyMissing { .. }) => sql::hint("<key>"),
            Self::OrderBy
            | Self::OrderByOfPartitions
            | Self::OrderByOfScan
            | Self::OrderByOfIndex
            | Self::OrderByOther { .. } => sql::hint("<order>"),
            Self::Group(
                GroupError::Other { .. } | GroupError::Order | GroupError::PartOfPartition,
            ) => sql::hint("<group>"),
            Self::DistinctOther { .. } => sql::hint("<distinct>"),
            Self::NotKey { .. }
            | Self::FilterInWrite { .. }
            | Self::PartitionKeyRange { .. }
            | Self::SliceInUpdate { .. }
            | Self::TokenInWrite { .. } => sql::hint("<write>"),
            Self::NotEqual { column } if column != "token()" => sql::hint("<write>"),
            Self::ClusteringGap { .. } | Self::ClusteringBehindSlice { .. } => sql::hint("<gap>"),
            Self::PartitionKeyMissing { .. }
            | Self::ClusteringMissing { .. }
            | Self::RangeOfColumns { .. } => sql::hint("<missing>"),
            _ => None,
        }
    }
}
