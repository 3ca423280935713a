//! Divides the process's limit of open files between the store and client connections.
//!
//! Each connection and each SSTable needs a file descriptor. If the process runs out of them while
//! the store writes an SSTable, the store is unusable until the next start. The store therefore has
//! a reserved share, and clients get the rest.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::config::Config;

/// A node has no use for more file descriptors than this.
const FILES_MAX: u64 = 1 << 20;

/// The maximum number of open SSTables, which is enough for a terabyte.
const TABLES_MAX: u64 = 16_384;

/// The reserve for logs, internode connections, the admin port and briefly opened files.
const OTHERS: u64 = 128;

/// The file descriptor budgets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Files {
    /// The maximum number of open SSTables.
    pub(super) tables: u16,
    /// The maximum number of client connections.
    pub(super) clients: u32,
}

impl Files {
    /// Raises the soft limit of open files to the hard limit, and divides it. Lowers the limits of
    /// connections in `config` to fit.
    pub(super) fn take(config: &mut Config) -> Self {
        let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
        let wanted = maximum.unwrap_or(FILES_MAX).min(FILES_MAX);
        let mut limit = current.unwrap_or(FILES_MAX);
        let raised = Rlimit { current: Some(wanted), maximum };
        if limit < wanted && setrlimit(Resource::Nofile, raised).is_ok() {
            limit = wanted;
        }
        let mut pending = 0;
        if config.has_secret() {
            let share = u32::try_from(limit / 16).unwrap_or(u32::MAX);
            config.cql.pending_max = config.cql.pending_max.min(share);
            // The internode port and the admin port each allow half as many.
            pending = 2 * u64::from(config.cql.pending_max);
        }
        let files = Self::of(limit - pending, config.cql.connections_max);
        if files.clients < config.cql.connections_max {
            tracing::info!(
                limit,
                clients = files.clients,
                "limit of open files is too low for cql.connections_max: accepting fewer clients \
                 (see ulimit -Hn, LimitNOFILE)"
            );
        }
        config.cql.connections_max = files.clients;
        files
    }

    fn of(limit: u64, clients_max: u32) -> Self {
        let left = limit.saturating_sub(OTHERS).max(4);
        let clients = u32::try_from(left / 4 * 3).unwrap_or(u32::MAX).min(clients_max);
        let tables = (left - u64::from(clients)).min(TABLES_MAX);
        Self { tables: u16::try_from(tables).unwrap_or(u16::MAX), clients }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn store_and_clients_together_stay_below_the_limit() {
        for limit in [0, 64, 256, 1_024, 65_536, FILES_MAX] {
            let Files { tables, clients } = Files::of(limit, 10_000);
            assert!(tables > 0 && clients > 0);
            let all = u64::from(tables) + u64::from(clients) + OTHERS;
            assert!(limit < 256 || all <= limit, "{limit}");
        }
        assert_eq!(Files::of(1_024, 10_000), Files { tables: 224, clients: 672 });
        assert_eq!(Files::of(65_536, 10_000), Files { tables: 16_384, clients: 10_000 });
    }
}
