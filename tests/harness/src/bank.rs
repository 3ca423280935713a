//! A bank whose clients transfer money in transactions, and the checks of its tables.
//!
//! The accounts and the ids of the transfers are spread over tables of all three conflict modes, in
//! the keyspace `app`. A client's step is one of these:
//!
//! ```text
//! transfer   one attempt of the manual's retry protocol; the next steps continue it
//! audit      reads the balances of a branch, and has a batch of CHECKs confirm them
//! rewrite    reads a balance at SERIAL, and writes it again in a single conditional statement
//! ```

mod books;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use parking_lot::Mutex;

use self::books::{ACCOUNTS, BUSY, Books, OPENING_BALANCE, QUIET, Transfer, check_total};
use crate::checkers::WriteOutcome;
use crate::checkers::refusals::fate;
use crate::cluster::settle;
use crate::cql::Ask;
use crate::cql::code::{BOOTSTRAPPING, OVERLOADED, READ_TIMEOUT, UNAVAILABLE, WRITE_TIMEOUT};
use crate::{Client, Cluster, Consistency, Node, Reply, Rows, TestRng, Writer, Writers, wait};

const MODES: [&str; 3] = ["siblings", "merge", "lww"];

/// The errors that a fault or a lost conflict explains.
const PASSING: [i32; 5] = [UNAVAILABLE, OVERLOADED, BOOTSTRAPPING, READ_TIMEOUT, WRITE_TIMEOUT];

/// The largest amount. It is large enough that some transfers lack the money.
const AMOUNT_MAX: usize = 60;

/// The timeout of a wait for more transfers, sized for a heavily loaded machine.
const PROGRESS_LIMIT: Duration = Duration::from_mins(3);

/// No lock or decision may remain for longer than this without faults.
const UNLOCKED_WITHIN: Duration = Duration::from_secs(30);

/// The clients of the bank, and what they were told.
#[derive(Debug)]
pub struct Bank {
    tellers: Vec<Mutex<Teller>>,
    books: Mutex<Books>,
    audits: AtomicUsize,
}

/// What one client keeps between its steps.
#[derive(Debug)]
struct Teller {
    random: TestRng,
    open: Option<OpenTransfer>,
}

/// A transfer whose outcome its client does not know yet.
#[derive(Debug)]
struct OpenTransfer {
    id: usize,
    transfer: Transfer,
    stage: Stage,
    /// Whether an attempt of the batch had an unknown outcome.
    is_in_doubt: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The client repeats the batch until it gets a result.
    Batch,
    /// The money was lacking. The client records the refusal, unless an earlier attempt is first.
    Refusal,
    /// The batch has found the id, whose row has the outcome.
    Stored,
}

/// The result of a request, or whether its error leaves the outcome open.
enum Response {
    Rows(Rows),
    Failed { is_in_doubt: bool },
}

impl Bank {
    /// Creates the tables and opens the accounts, for the [`Writer`]s with numbers below `clients`.
    pub fn open(cluster: &Cluster, clients: usize, random: &mut TestRng) -> Result<Self> {
        let node = cluster.running().next().context("no node is running")?;
        let execute = |text: &str| settle("the bank to open", || node.client()?.run(text));
        for mode in MODES {
            for (table, column) in [("accounts", "balance bigint"), ("transfers", "done boolean")] {
                execute(&format!(
                    "CREATE TABLE IF NOT EXISTS app.{table}_{mode} (k int PRIMARY KEY, {column}) \
                     WITH conflict = '{mode}' AND conditional_only = true"
                ))?;
            }
        }
        cluster.wait_schema()?;
        for k in 0..ACCOUNTS {
            let table = accounts(k);
            execute(&format!(
                "INSERT INTO {table} (k, balance) VALUES ({k}, {OPENING_BALANCE}) IF NOT EXISTS"
            ))?;
        }
        let teller = |_| Mutex::new(Teller { random: random.split(), open: None });
        let tellers = (0..clients).map(teller).collect();
        Ok(Self { tellers, books: Mutex::default(), audits: AtomicUsize::new(0) })
    }

    /// Has all clients work while `disturb` runs.
    pub fn run_while<T>(
        &self,
        nodes: Vec<IpAddr>,
        disturb: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        self.writers(nodes).try_run_while(|writer| self.step(writer), disturb)
    }

    /// Takes one step of a client.
    ///
    /// # Errors
    /// If the client gets a wrong result, or an error that no fault explains.
    pub fn step(&self, writer: &mut Writer<'_>) -> Result<()> {
        let teller = &mut *self.tellers[writer.number].lock();
        if teller.open.is_none() {
            let random = &mut teller.random;
            let branch = match random.below(20) {
                0 => return self.audit(writer, BUSY),
                1 | 2 => return self.audit(writer, QUIET),
                3 | 4 => return rewrite(writer, random.below(ACCOUNTS)),
                5 => QUIET,
                _ => BUSY,
            };
            let mut accounts: Vec<_> = branch.collect();
            random.shuffle(&mut accounts);
            let amount = i64::try_from(1 + random.below(AMOUNT_MAX))?;
            let transfer = Transfer { from: accounts[0], to: accounts[1], amount };
            let id = self.books.lock().begin(writer.number, transfer);
            teller.open =
                Some(OpenTransfer { id, transfer, stage: Stage::Batch, is_in_doubt: false });
        }
        self.continue_transfer(writer, teller)
    }

    /// The number of transfers whose clients know their outcome.
    pub fn answered(&self) -> usize {
        self.books.lock().answered()
    }

    /// The number of consistent reads that have succeeded.
    pub fn audits(&self) -> usize {
        self.audits.load(Ordering::Relaxed)
    }

    /// Waits for some more transfers, and for one more consistent read.
    pub fn wait_progress(&self) -> Result<()> {
        let answered = self.answered();
        let audits = self.audits();
        wait::until_true("more transfers and a consistent read", PROGRESS_LIMIT, || {
            Ok(self.answered() >= answered + 20 && self.audits() > audits)
        })
    }

    /// Waits until each client has moved money once more.
    pub fn wait_for_every_client(&self) -> Result<()> {
        let first_id = self.books.lock().begun();
        wait::until_ok("every client's progress", PROGRESS_LIMIT, || {
            let served = self.books.lock().clients_served_from(first_id);
            let clients = 0..self.tellers.len();
            let starved: Vec<_> = clients.filter(|client| !served.contains(client)).collect();
            ensure!(starved.is_empty(), "no transfer was applied for the clients {starved:?}");
            Ok(())
        })
    }

    /// Checks a cluster without faults, whose clients have stopped. Its locks must end without a
    /// client's help. The open transfers are then completed, and the tables must match them all.
    pub fn check(&self, cluster: &Cluster) -> Result<()> {
        wait_unlocked(cluster)?;
        let nodes: Vec<_> = cluster.running().map(Node::address).collect();
        let first = nodes[0];
        let complete = |writer: &mut Writer<'_>| {
            let teller = &mut *self.tellers[writer.number].lock();
            let outcome = self.continue_transfer(writer, teller);
            // A client without a connection pauses between its steps.
            writer.disconnect();
            outcome
        };
        let begun = self.books.lock().begun();
        let is_complete = || Ok(self.answered() == begun);
        let completed = || wait::until_true("the open transfers", PROGRESS_LIMIT, is_complete);
        self.writers(nodes).try_run_while(complete, completed)?;
        wait_unlocked(cluster)?;
        self.check_keyspace(first, "app", begun)
    }

    /// Checks the tables in a keyspace that no client writes, such as a restored one. They must
    /// have the transfers that [`Self::answered`] had counted when it returned `answered`.
    pub fn check_keyspace(&self, node: IpAddr, keyspace: &str, answered: usize) -> Result<()> {
        let mut balances = vec![0_i64; ACCOUNTS];
        for (k, balance) in scan(node, keyspace, "accounts", "balance")? {
            *balances.get_mut(k).context("an unknown account")? = balance.parse()?;
        }
        let mut stored = BTreeMap::new();
        for (id, done) in scan(node, keyspace, "transfers", "done")? {
            stored.insert(id, done.parse::<bool>()?);
        }
        let done = stored.values().filter(|is_done| **is_done).count();
        let refused = stored.len() - done;
        let audits = self.audits();
        eprintln!("{keyspace}: {done} transfers done, {refused} refused; {audits} audits so far");
        self.books.lock().check(answered, &balances, &stored)
    }

    fn writers(&self, nodes: Vec<IpAddr>) -> Writers {
        Writers::new(self.tellers.len(), Consistency::Quorum, nodes)
    }

    fn continue_transfer(&self, writer: &mut Writer<'_>, teller: &mut Teller) -> Result<()> {
        let Some(open) = &mut teller.open else { return Ok(()) };
        let outcome = match open.stage {
            Stage::Batch => open.send_batch(writer),
            Stage::Refusal | Stage::Stored => open.insert_refusal(writer),
        };
        if let Some(is_done) = outcome.with_context(|| format!("{open:?}"))? {
            self.books.lock().answer(open.id, is_done);
            teller.open = None;
        }
        Ok(())
    }

    fn audit(&self, writer: &mut Writer<'_>, branch: Range<usize>) -> Result<()> {
        let mut balances = Vec::new();
        let mut checks = Vec::new();
        for k in branch {
            let Some(balance) = read(writer, k, Consistency::Quorum)? else { return Ok(()) };
            balances.push(balance);
            checks.push(format!("CHECK {} WHERE k = {k} IF balance = {balance}", accounts(k)));
        }
        let batch = format!("BEGIN BATCH {}; APPLY BATCH", checks.join("; "));
        if let Response::Rows(rows) = send(writer, &batch, Consistency::Quorum)?
            && is_true(&rows, "[applied]")?
        {
            check_total(&balances).context("in a consistent read")?;
            self.audits.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }
}

impl OpenTransfer {
    /// Returns whether the transfer is done, once that is final.
    fn send_batch(&mut self, writer: &mut Writer<'_>) -> Result<Option<bool>> {
        let Transfer { from, to, amount } = self.transfer;
        let batch = format!(
            "BEGIN BATCH \
             UPDATE {} SET balance = balance - {amount} WHERE k = {from} IF balance >= {amount}; \
             UPDATE {} SET balance = balance + {amount} WHERE k = {to} IF EXISTS; \
             {}; APPLY BATCH",
            accounts(from),
            accounts(to),
            self.insert(true),
        );
        match send(writer, &batch, Consistency::Quorum)? {
            Response::Failed { is_in_doubt } => self.is_in_doubt |= is_in_doubt,
            Response::Rows(rows) => match rows.shown()?.concat().as_str() {
                "true | []" => return Ok(Some(true)),
                "false | [0]" => self.stage = Stage::Refusal,
                "false | [2]" | "false | [0, 2]" if self.is_in_doubt => self.stage = Stage::Stored,
                result => bail!("the batch has returned {result}"),
            },
        }
        Ok(None)
    }

    /// The result of this insert is final. If it is not applied, it shows the stored outcome.
    fn insert_refusal(&self, writer: &mut Writer<'_>) -> Result<Option<bool>> {
        let Response::Rows(rows) = send(writer, &self.insert(false), Consistency::Quorum)? else {
            return Ok(None);
        };
        let is_done = !is_true(&rows, "[applied]")? && is_true(&rows, "done")?;
        ensure!(is_done || self.stage == Stage::Refusal, "the id that the batch found is gone");
        ensure!(!is_done || self.is_in_doubt, "an attempt that was refused has been applied");
        Ok(Some(is_done))
    }

    fn insert(&self, is_done: bool) -> String {
        let id = self.id;
        let mode = MODES[self.id % MODES.len()];
        format!("INSERT INTO app.transfers_{mode} (k, done) VALUES ({id}, {is_done}) IF NOT EXISTS")
    }
}

/// Waits until no running node has a lock or a decision.
pub fn wait_unlocked(cluster: &Cluster) -> Result<()> {
    wait::until_ok("all locks to end", UNLOCKED_WITHIN, || {
        cluster.running().try_for_each(|node| {
            let select = "SELECT * FROM system_views.locks";
            let locks = node.client()?.rows_at(select, Consistency::One)?.shown()?;
            ensure!(locks.is_empty(), "{} has {locks:?}", node.address());
            Ok(())
        })
    })
}

fn accounts(k: usize) -> String {
    format!("app.accounts_{}", MODES[k % MODES.len()])
}

/// A statement that ignored a lock could replace the result of a transfer by the old balance.
fn rewrite(writer: &mut Writer<'_>, k: usize) -> Result<()> {
    let Some(balance) = read(writer, k, Consistency::Serial)? else { return Ok(()) };
    let table = accounts(k);
    let update =
        format!("UPDATE {table} SET balance = {balance} WHERE k = {k} IF balance = {balance}");
    send(writer, &update, Consistency::Quorum).map(drop)
}

/// Returns a balance, or `None` if the read has failed.
fn read(writer: &mut Writer<'_>, k: usize, level: Consistency) -> Result<Option<i64>> {
    let select = format!("SELECT balance FROM {} WHERE k = {k}", accounts(k));
    let Response::Rows(rows) = send(writer, &select, level)? else { return Ok(None) };
    ensure!(rows.count() == 1, "{select} at {level}: {:?}", rows.shown()?);
    let balance = rows.integer_at(0, 0)?;
    ensure!(balance >= 0, "{select} at {level}: {balance}");
    Ok(Some(balance))
}

/// After a failure, the client changes to the next node.
fn send(writer: &mut Writer<'_>, statement: &str, level: Consistency) -> Result<Response> {
    let Ok(client) = writer.connect() else { return Ok(Response::Failed { is_in_doubt: false }) };
    let is_in_doubt = match client.query_at(statement, level) {
        Ok(Reply::Rows(rows)) => return Ok(Response::Rows(rows)),
        Ok(reply) => {
            let is_passing = matches!(&reply, Reply::Refused(it) if PASSING.contains(&it.code));
            ensure!(is_passing, "{statement}: {reply:?}");
            fate(&reply) == WriteOutcome::Open
        }
        Err(_) => true,
    };
    writer.disconnect();
    Ok(Response::Failed { is_in_doubt })
}

fn is_true(rows: &Rows, column: &str) -> Result<bool> {
    Ok(rows.bytes(0, column)? == [1])
}

/// Returns one column of a table's three variants as text, by key. No row may have siblings.
fn scan(
    node: IpAddr,
    keyspace: &str,
    table: &str,
    column: &str,
) -> Result<BTreeMap<usize, String>> {
    let mut values = BTreeMap::new();
    for mode in MODES {
        let select = format!("SELECT k, {column} FROM {keyspace}.{table}_{mode}");
        let rows = settle(&select, || {
            let mut rows: Vec<String> = Vec::new();
            let ask = Ask::paged(Consistency::Quorum, 1_000);
            Client::connect(node)?.for_each_page(&select, &ask, |page| {
                rows.extend(page.shown()?);
                Ok(())
            })?;
            Ok(rows)
        })?;
        for row in rows {
            let (key, value) = row.split_once(" | ").context("a row has one column")?;
            let other = values.insert(key.parse::<usize>()?, value.to_owned());
            ensure!(other.is_none(), "{select}: {row} has the sibling {other:?}");
        }
    }
    Ok(values)
}
