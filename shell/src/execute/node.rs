//! Executes `\node`, and keeps the shell connected to a node that runs.
//!
//! The driver fails over by itself, but it takes seconds to give up on a paused node, and the
//! outcome of a write that it sent there is unknown. The shell therefore leaves a node before it
//! takes that node down.

use std::net::SocketAddr;
use std::sync::Arc;

use types::{CqlType, Value};

use super::{Shell, ShellError};
use crate::command::{NodeAction, NodeCommand};
use crate::common::host::CQL_PORT;
use crate::common::print::{DisplayOptions, Expand, Page, Printer};
use crate::common::screen::note;
use crate::playground::control::{NodeSummary, Playground};

impl Shell {
    /// Lets `\node` control the nodes of this playground.
    pub(crate) fn control(&mut self, playground: Arc<Playground>) {
        self.playground = Some(playground);
    }

    /// Executes a `\node` command.
    pub(super) async fn node(&mut self, command: NodeCommand) -> Result<(), ShellError> {
        let playground = self.playground.clone().ok_or(ShellError::NoPlayground)?;
        let outcome = match command {
            NodeCommand::List => return self.list_nodes(&playground),
            NodeCommand::Roots => self.list_roots(&playground)?,
            NodeCommand::Add => playground.add().await?,
            NodeCommand::Cut(numbers) => playground.cut(&numbers).await?,
            NodeCommand::Heal => playground.heal().await?,
            NodeCommand::Act(action, number) => self.act(&playground, action, number).await?,
        };
        Ok(self.output.screen.say(&outcome)?)
    }

    async fn act(
        &mut self,
        playground: &Playground,
        action: NodeAction,
        number: usize,
    ) -> Result<String, ShellError> {
        let node = playground.check(action, number)?;
        let home = self.home.map(|home| home.address.ip());
        let comes_up = matches!(action, NodeAction::Start | NodeAction::Resume);
        let serving = playground.serving();
        let was_connected = home.is_some_and(|home| serving.contains(&home));
        if !comes_up && home.is_none_or(|home| home == node.address) {
            // In a partition, the shell stays on its side if it can.
            let cut = playground.cut_from(node);
            let others = serving.into_iter().filter(|other| *other != node.address);
            let other = others.min_by_key(|other| cut.iter().any(|it| it.address == *other));
            self.move_to(other.map(|other| (other, CQL_PORT).into())).await?;
        }
        let outcome = playground.act(action, node).await?;
        if comes_up && !was_connected {
            // The driver would reconnect only after its backoff.
            self.move_to(playground.serving().first().map(|it| (*it, CQL_PORT).into())).await?;
        }
        Ok(outcome)
    }

    /// Replaces the session with one whose coordinator is `node`. After a failure, the driver's own
    /// failover remains.
    async fn move_to(&mut self, node: Option<SocketAddr>) -> Result<(), ShellError> {
        let Some(node) = node else { return Ok(()) };
        match self.access.connect(self.same_settings(), &[node.to_string()]).await {
            Ok((session, _)) => {
                (self.home, self.session) = (session.home(), session);
                self.output.screen.say(&format!("the shell is now connected to {node}"))?;
            }
            Err(error) => note(&format!("warning: {error}")),
        }
        Ok(())
    }

    /// Prints the Merkle roots that differ, and returns a summary.
    fn list_roots(&mut self, playground: &Playground) -> Result<String, ShellError> {
        let differences = playground.root_differences()?;
        if differences.is_empty() {
            return Ok("the Merkle roots of all running replicas agree".to_owned());
        }
        let columns = [
            ("table", CqlType::Text),
            ("ring_partition", CqlType::Int),
            ("nodes", CqlType::Text),
            ("root", CqlType::Text),
        ];
        let mut rows = Vec::new();
        for difference in differences {
            for (root, nodes) in difference.roots {
                let table = Value::Text(difference.table.clone());
                let partition = Value::Int(difference.partition.into());
                rows.push([table, partition, Value::Text(nodes), Value::Text(root)].map(Some));
            }
        }
        let text = Printer::new(self.format, self.look()).page(&Page::computed(columns, rows));
        self.output.data(&text)?;
        Ok("these Merkle roots differ".to_owned())
    }

    fn list_nodes(&mut self, playground: &Playground) -> Result<(), ShellError> {
        let home = self.home.map(|home| home.address.ip());
        let columns = [
            ("node", CqlType::Int),
            ("address", CqlType::Inet),
            ("state", CqlType::Text),
            ("role", CqlType::Text),
            ("partitions", CqlType::Int),
            ("pid", CqlType::Int),
            ("shell", CqlType::Text),
            ("cut_from", CqlType::Text),
        ];
        let row = |summary: NodeSummary| {
            let is_home = home == Some(summary.node.address) && summary.state == "up";
            [
                i32::try_from(summary.node.number()).ok().map(Value::Int),
                Some(Value::Inet(summary.node.address)),
                Some(Value::Text(summary.state.to_owned())),
                summary.role.map(Value::Text),
                summary.partitions.map(Value::Int),
                summary.pid.map(Value::Int),
                Some(Value::Text(if is_home { "connected" } else { "" }.to_owned())),
                Some(Value::Text(summary.cut_from)),
            ]
        };
        let page = Page::computed(columns, playground.list().into_iter().map(row));
        // The list is about 80 columns wide, and should not change its layout with a longer pid.
        let expand = if self.expand == Expand::On { Expand::On } else { Expand::Off };
        let text = Printer::new(self.format, DisplayOptions { expand, ..self.look() }).page(&page);
        Ok(self.output.data(&text)?)
    }
}
