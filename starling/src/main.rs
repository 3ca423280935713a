//! The `starling` binary: parses the command line and calls the server, the shell or a tool.

mod addresses;
#[cfg(feature = "jemalloc")]
mod allocator;
mod clone;
mod default_command;
mod generate;
mod help;
mod init;
mod processor;
mod restore;
mod rolled_back;
mod serve;

use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use shell::{Exit, PlaygroundArgs, ShellArgs};
use tools::{
    BackupArgs, BenchArgs, CancelArgs, ChangesArgs, EraseArgs, HintsArgs, ImportArgs, LeaveArgs,
    LockArgs, RemoveArgs, RepairArgs, RestoreArgs, RingArgs, SecretArgs, SecureArgs, SeedArgs,
    SessionsArgs, StatusArgs, StayArgs, ViewArgs,
};

use clone::CloneArgs;
use generate::{CompletionsArgs, ManArgs};
use rolled_back::RolledBackArgs;
use serve::ServeArgs;

/// The version of the program and the commit that it is built from.
const VERSION: &str = env!("STARLING_VERSION");

/// The warning of a program that is built without optimization.
const UNOPTIMIZED: Option<&str> = match env!("OPT_LEVEL").as_bytes() {
    b"0" => Some(
        "this build is not optimized, and takes about 20 times the CPU under load; \
         run `make build`",
    ),
    _ => None,
};

/// A leaderless, replicated database that keeps concurrent writes.
#[derive(Debug, Parser)]
#[command(name = "starling", version = VERSION, arg_required_else_help = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run one node.
    Serve(ServeArgs),
    /// Run a cluster on this machine and open a shell on it.
    Playground(PlaygroundArgs),
    /// Open a shell for CQL statements.
    Shell(ShellArgs),
    /// Benchmark a cluster.
    Bench(BenchArgs),
    /// Run a command while holding a lock, with a fencing token in its environment.
    Lock(LockArgs),
    /// Write the changes of a table to standard output, as one JSON object per line.
    Changes(ChangesArgs),
    /// Copy schema and rows from Cassandra, ScyllaDB or Starling, or compare both sides.
    Import(Box<ImportArgs>),
    /// Show cluster members and their state.
    Status(StatusArgs),
    /// Show which node owns each ring partition.
    Ring(RingArgs),
    /// Show the pending hints of all nodes and the progress of hinted handoff.
    Hints(HintsArgs),
    /// Show a table of `system_views`: requests, slow queries, disk usage, settings and more.
    View(ViewArgs),
    /// Stop a running statement. The view `cluster_statements` lists them.
    Cancel(CancelArgs),
    /// Run anti-entropy repair between a node and the other replicas now.
    Repair(RepairArgs),
    /// Remove deleted, overwritten, expired and dropped values from the disks of all nodes.
    Erase(EraseArgs),
    /// Back up all nodes into an object store, a tar archive or a directory. Also manages backups.
    Backup(BackupArgs),
    /// Restore a backup, or a part of it, into any cluster.
    Restore(RestoreArgs),
    /// Mark a data directory that was restored from a disk snapshot, before its node starts.
    RolledBack(RolledBackArgs),
    /// Turn stopped copies of all data directories into a separate cluster, such as for staging.
    Clone(CloneArgs),
    /// Decommission a node: it streams its data to the other nodes, leaves the cluster and exits.
    Leave(LeaveArgs),
    /// Remove a permanently lost node. The other nodes re-replicate its data.
    Remove(RemoveArgs),
    /// Cancel a leave or a remove.
    Stay(StayArgs),
    /// Replace seeds, the nodes that vote on membership and schema changes.
    Seed(SeedArgs),
    /// Make or rotate a cluster secret, or print its CA certificate, admin password or fingerprint.
    Secret(SecretArgs),
    /// Secure a running cluster step by step, or show how far it is secured.
    Secure(SecureArgs),
    /// List or end the sessions of a role on all nodes.
    Sessions(SessionsArgs),
    /// Print the tab completion script for a shell.
    Completions(CompletionsArgs),
    /// Write the man pages of all commands into a directory.
    Man(ManArgs),
}

fn main() -> ExitCode {
    if let Some(refusal) = processor::refusal() {
        eprintln!("starling: {refusal}");
        return Exit::Failed.into();
    }
    let matches = program().try_get_matches_from(default_command::arguments());
    let arguments = matches.and_then(|matches| Arguments::from_arg_matches(&matches));
    // `serve` writes the warning to its log.
    let is_speed_relevant = match &arguments {
        Ok(arguments) => matches!(arguments.command, Command::Playground(_) | Command::Bench(_)),
        Err(error) => error.kind() == ErrorKind::DisplayVersion,
    };
    if is_speed_relevant && let Some(warning) = UNOPTIMIZED {
        eprintln!("warning: {warning}");
    }
    let exit = match arguments.unwrap_or_else(|error| error.exit()).command {
        Command::Serve(args) => serve::serve(&args, VERSION),
        Command::Playground(args) => shell::playground(&args, VERSION),
        Command::Shell(args) => shell::shell(&args, VERSION),
        Command::Bench(args) => tools::bench(&args),
        Command::Lock(args) => tools::lock(&args),
        Command::Changes(args) => tools::changes(&args),
        Command::Import(args) => tools::import(&args),
        Command::Status(args) => tools::status(&args),
        Command::Ring(args) => tools::ring(&args),
        Command::Hints(args) => tools::hints(&args),
        Command::View(args) => tools::view(&args),
        Command::Cancel(args) => tools::cancel(&args),
        Command::Repair(args) => tools::repair(&args),
        Command::Erase(args) => tools::erase(&args),
        Command::Backup(args) => tools::backup(&args),
        Command::Restore(args) => restore::restore(&args),
        Command::RolledBack(args) => rolled_back::rolled_back(&args),
        Command::Clone(args) => clone::clone(&args),
        Command::Leave(args) => tools::leave(&args),
        Command::Remove(args) => tools::remove(&args),
        Command::Stay(args) => tools::stay(&args),
        Command::Seed(args) => tools::seed(&args),
        Command::Secret(args) => tools::secret(&args),
        Command::Secure(args) => tools::secure(&args),
        Command::Sessions(args) => tools::sessions(&args),
        Command::Completions(args) => generate::completions(&args, program()),
        Command::Man(args) => generate::man(&args, program()),
    };
    exit.into()
}

/// Returns the definition of the command line.
fn program() -> clap::Command {
    help::describe(Arguments::command())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Arguments, clap::Error> {
        Arguments::try_parse_from(line.split_whitespace())
    }

    #[test]
    fn the_command_line_is_well_formed() {
        program().debug_assert();
    }

    #[test]
    fn every_command_is_read_as_documented() {
        for line in [
            "starling serve --config c.toml --data-dir d --listen 127.0.0.2 --seed a:7000 \
             --seed b:7000 --set cql.port=9 --insecure --log debug --log-format json",
            "starling playground --nodes 5 --dir d -e USE --detach --conflict lww",
            "starling shell 127.0.0.1:9042 -e SELECT -e USE --format json -u me",
            "starling shell -f file --format vertical",
            "starling bench 127.0.0.1 127.0.0.2 --workload read --workload hot --rate 100 --level ONE",
            "starling status --host 127.0.0.2:7080 --json",
            "starling lock backup -- true",
            "starling lock a --ttl 1m --wait 0s --table k.t --host a --host b -u me -- ls --all",
            "starling changes k.t --position-file p --snapshot --debezium --host a -u me",
            "starling import --from a --keyspace k --keyspace l --host b --conflict merge --roles",
            "starling import --from a --from-user me --from-ca ca.pem -u you --keyspace k --verify",
            "starling import --table k.t --into k.u --rate 100 --parallel 2 --state-file s",
            "starling ring --json",
            "starling status 127.0.0.2",
            "starling shell --host 127.0.0.2",
            "starling status --ready",
            "starling view",
            "starling cancel 0a1b2c3d-19b6c --json",
            "starling view requests --host 127.0.0.2 --json",
            "starling repair --host ::1 --table k.t --preview --wait --json",
            "starling backup /var/lib/starling/monday --accept-missing --json",
            "starling backup /b --this-node --host ::1",
            "starling backup - --this-node",
            "starling backup --list",
            "starling backup --fetch /b --accept-missing",
            "starling backup --delete /b --json",
            "starling backup --to s3://b/p --keep 30d --rate 50 --node-credentials",
            "starling backup --to s3://b/p --verify name",
            "starling backup --to s3://b/p --delete --keep 7",
            "starling restore --from s3://b/p",
            "starling restore - --work-dir /w",
            "starling restore /b --dry-run",
            "starling restore /b/node-1 /b/node-2 --table k.t --into k.u --accept-missing",
            "starling restore /b --keyspace k --into l --host ::1 --json",
            "starling leave",
            "starling leave 10.0.0.3 --host ::1 --dry-run",
            "starling remove 7c9e --accept-loss --wait",
            "starling stay 10.0.0.3 --json",
            "starling seed replace --host ::1 old new",
            "starling seed reform --force one two three",
            "starling shell db1 --user me --password-file p --ca ca.pem --tls-name db.example",
            "starling bench db1 -u me --tls",
            "starling status -u me --allow-plain-password",
            "starling backup /b --secret-file s",
            "starling secret new",
            "starling secret new s --if-missing",
            "starling secret ca",
            "starling secret password s",
            "starling secret id s",
            "starling secret add - s",
            "starling secret use 7f3a09c1 --host ::1",
            "starling secret remove 7f3a09c1 s --force",
            "starling status --ca ca.pem --cert me.pem --key me.key",
            "starling secure status --json",
            "starling secure nodes --secret-file s",
            "starling secure clients --force --host ::1",
            "starling secure reset-admin",
            "starling sessions list --json",
            "starling sessions end shop --host ::1",
        ] {
            assert!(parse(line).is_ok(), "{line}: {:?}", parse(line).err());
        }
    }

    #[test]
    fn both_spellings_of_an_option_mean_the_same() {
        for (command, old, new) in [
            ("shell", "-k k -e USE", "--keyspace k --execute USE"),
            ("shell", "-f f", "--file f"),
            ("playground", "-e USE", "--execute USE"),
            ("repair", "--preview", "--dry-run"),
            ("bench", "--level ONE", "--consistency ONE"),
            ("import --from a --roles", "--level ONE", "--consistency ONE"),
            ("import --from a --roles", "--from-level ALL", "--from-consistency ALL"),
        ] {
            let read = |it| format!("{:?}", parse(&format!("starling {command} {it}")).unwrap());
            assert_eq!(read(old), read(new));
            assert_ne!(read(""), read(new));
        }
    }

    #[test]
    fn wrong_usage_is_refused() {
        for line in [
            "starling shell -e USE -f file",
            "starling shell --format xml",
            "starling playground --nodes 0",
            "starling serve --set cql.port",
            "starling serve --listen localhost",
            "starling backup",
            "starling backup --delete",
            "starling backup /b --fetch --delete",
            "starling backup /b --keep 7",
            "starling backup /b --verify",
            "starling backup --to s3://b --list --keep 7",
            "starling restore",
            "starling restore /b --table t",
            "starling restore /b --table k.t --keyspace k",
            "starling lock backup",
            "starling lock backup true",
            "starling lock backup --ttl 30 -- true",
            "starling changes k.t --output f",
            "starling changes k.t --exec cat",
            "starling changes k.t --position-file p --exec cat --output f",
            "starling changes t --position-file p",
            "starling import --from a",
            "starling import --keyspace k",
            "starling import --from a --keyspace k --into k.u",
            "starling import --from a --keyspace k --verify --dry-run",
            "starling import --table k.t --into k.u --from-user me",
            "starling remove",
            "starling leave --dry-run --wait",
            "starling seed replace old",
            "starling seed reform one two three",
            "starling seed reform --force",
            "starling status --host a:b",
            "starling status a --host b",
            "starling shell a --host b",
            "starling shell -u me --password secret",
            "starling status --secret-file s --ca ca.pem",
            "starling secret new --if-missing",
            "starling secure",
            "starling shell --cert me.pem -u me",
        ] {
            assert_eq!(parse(line).err().map(|error| error.exit_code()), Some(2), "{line}");
        }
    }

    #[test]
    fn the_version_begins_with_that_of_the_package() {
        assert!(VERSION.starts_with(env!("CARGO_PKG_VERSION")), "{VERSION}");
    }
}
