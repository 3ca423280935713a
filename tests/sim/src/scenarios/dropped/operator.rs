//! The steps of `starling restore --dropped`. They run on a node, which has no admin port here.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use bytes::Bytes;
use futures::FutureExt as _;
use parking_lot::Mutex;
use ring::StoreId;
use schema::{ClusterMetadata, TableEpoch};
use server::backup::Selection;
use server::node::{AdminCall, AdminServices};
use tokio::time::sleep;

use super::{RESTORED, TABLE};
use crate::scenarios::Testbed;
use crate::tables::KEYSPACE;
use crate::writer::TRY_AGAIN;

/// The time limit of a call.
const CALL_MAX: Duration = Duration::from_secs(30);

/// How often a restore is tried. A replica may have just restarted.
const RESTORES_MAX: usize = 20;

/// An operator who sends all requests to one node.
pub(super) struct Operator<'a> {
    testbed: &'a Testbed,
    node: u8,
}

/// What the nodes keep of the table.
#[derive(Debug, Clone)]
pub(super) struct Listed {
    number: u64,
    table_epoch: TableEpoch,
    stores: Vec<StoreId>,
    /// The number of missing members.
    pub(super) missing: usize,
}

/// The definitions and the pages of the table.
#[derive(Clone)]
pub(super) struct DroppedCopy {
    metadata: ClusterMetadata,
    pages: Vec<Bytes>,
}

impl<'a> Operator<'a> {
    pub(super) fn at(testbed: &'a Testbed, node: u8) -> Self {
        Self { testbed, node }
    }

    /// Returns `None` if no node keeps the table epoch.
    pub(super) async fn list(&self, table_epoch: TableEpoch) -> Result<Option<Listed>> {
        let listed = self.call(|node| async move { Ok(node.dropped.list().await?) }).await?;
        self.testbed.record.note(format_args!("node {} lists {listed:?}", self.node));
        for statement in listed.statements {
            let mut tables = statement.tables.iter();
            let Some(table) = tables.find(|table| table.epoch == table_epoch.epoch) else {
                continue;
            };
            let stores = table.stores.iter().map(|store| store.parse().ok());
            let stores = stores.collect::<Option<_>>().context("a store id is malformed")?;
            let missing = table.missing.len();
            return Ok(Some(Listed { number: statement.number, table_epoch, stores, missing }));
        }
        Ok(None)
    }

    /// Reads all pages from the listed stores.
    pub(super) async fn read(&self, listed: &Listed) -> Result<DroppedCopy> {
        let Listed { number, table_epoch, stores, .. } = listed.clone();
        let read = move |node: AdminServices| async move {
            let metadata = node.dropped.metadata(number).await?;
            let mut pages = Vec::new();
            let mut from: Option<Vec<u8>> = None;
            while pages.is_empty() || from.is_some() {
                let page = node.dropped.page(table_epoch, &stores, from.as_deref(), None).await?;
                pages.push(Bytes::from(page.rows));
                from = page.rest;
            }
            Ok(DroppedCopy { metadata, pages })
        };
        self.call(read).await
    }

    /// Merges the pages into the table [`RESTORED`].
    pub(super) async fn restore(&self, copy: &DroppedCopy) -> Result<()> {
        let attempt = || {
            let DroppedCopy { metadata, pages } = copy.clone();
            self.call(move |node| async move {
                let selection = Selection {
                    keyspace: Some(KEYSPACE.to_owned()),
                    table: Some(TABLE.to_owned()),
                    into: Some(format!("{KEYSPACE}.{RESTORED}")),
                };
                let plan = node.restore.begin(&metadata, &selection).await?;
                let target = plan.tables.first().context("the restore has no table")?;
                let table_epoch = TableEpoch { table: target.table, epoch: target.epoch };
                for page in pages {
                    node.restore.merge(table_epoch, None, page).await?;
                }
                Ok(())
            })
        };
        for _ in 1..RESTORES_MAX {
            if attempt().await.is_ok() {
                return Ok(());
            }
            sleep(TRY_AGAIN).await;
        }
        attempt().await
    }

    /// Runs `starling seed adopt`, if the node has refused metadata.
    pub(super) async fn adopt(&self) -> Result<()> {
        let adopt = |node: AdminServices| async move {
            let Some(refused) = node.cluster.refused_metadata() else { return Ok(()) };
            node.metadata_cache.adopt(&refused.id()).await.map_err(|why| anyhow!(why))
        };
        self.call(adopt).await
    }

    async fn call<T: Send + 'static, F: Future<Output = Result<T>> + Send + 'static>(
        &self,
        work: impl FnOnce(AdminServices) -> F + Send + 'static,
    ) -> Result<T> {
        let work = Mutex::new(Some(work));
        let outcome = Arc::new(Mutex::new(None));
        let slot = Arc::clone(&outcome);
        self.testbed.host(self.node).call(AdminCall::new(move |services| {
            let working = work.lock().take().map(|work| work(services));
            let slot = Arc::clone(&slot);
            async move {
                if let Some(working) = working {
                    let ended = working.await;
                    *slot.lock() = Some(ended);
                }
            }
            .boxed()
        }));
        self.testbed.until_at_most(CALL_MAX, || outcome.lock().is_some()).await;
        let outcome = outcome.lock().take();
        outcome.with_context(|| format!("node {} has not responded", self.node))?
    }
}
