//! The commands for security, and the rules for plain text, on addresses that are not loopback.

use std::fs;

use anyhow::{Result, ensure};
use harness::cluster::READY_LIMIT;
use harness::machines::Machines;
use harness::wait;
use rustix::process::Signal;

const NODE: u8 = 1;
const WORKSTATION: u8 = 100;

/// The environment of a node's container.
const ON_NODE: &str = "STARLING_SECURITY__SECRET_FILE=/var/lib/starling/secret";

const SHELL: &str = "starling shell 10.0.0.1 -e 'SELECT key FROM system.local'";
const STATUS: &str = "starling status --host 10.0.0.1";

#[test]
fn a_node_is_secured_and_then_used_from_another_machine() -> Result<()> {
    let mut machines = Machines::new(&[NODE, WORKSTATION])?;
    machines.succeed(NODE, "starling secret new /var/lib/starling/secret")?;
    let serve = "starling serve --data-dir /var/lib/starling/data --listen 10.0.0.1 --insecure";
    machines.start(NODE, &format!("env {ON_NODE} {serve} --set node.threads=2"))?;
    secure(&machines).and_then(|()| connect(&machines)).inspect_err(|_| machines.report())?;

    machines.stop(NODE, Signal::TERM)?;
    machines.start(NODE, &format!("env {ON_NODE} {serve} --set cql.tls=optional"))?;
    for command in [SHELL, STATUS] {
        let plain = format!("{command} -u admin --password-file password --allow-plain-password");
        wait::until_ok("a login in plain text", READY_LIMIT, || {
            machines.succeed(WORKSTATION, &plain)
        })?;
        refused(&machines, command, "requires a login")?;
    }
    Ok(())
}

fn secure(machines: &Machines) -> Result<()> {
    wait::until_ok("the node", READY_LIMIT, || machines.succeed(WORKSTATION, SHELL))?;
    // An open cluster ignores the role, so the password is not sent.
    let ignored = machines.run(WORKSTATION, &format!("STARLING_PASSWORD=unused {SHELL} -u ann"))?;
    let is_warned = ignored.stderr.contains("not logged in as ann");
    ensure!(ignored.status.success() && is_warned, "{ignored:?}");
    refused(machines, "starling secure nodes --host 10.0.0.1", "--secret-file")?;
    for (command, shown) in [
        ("status", "next: run `starling secure nodes --host 10.0.0.1`"),
        ("nodes", "These members are admitted"),
        ("status --json", "\"stage\":\"nodes\""),
        ("clients --force", "next: restart the members that have --insecure"),
    ] {
        let line = format!("{ON_NODE} starling secure {command} --host 10.0.0.1");
        let output = machines.succeed(NODE, &line)?;
        ensure!(output.contains(shown), "{line}: {output}");
    }
    Ok(())
}

fn connect(machines: &Machines) -> Result<()> {
    for name in ["ca", "password"] {
        let text = machines.succeed(NODE, &format!("{ON_NODE} starling secret {name}"))?;
        fs::write(machines.files(WORKSTATION).join("home").join(name), text)?;
    }
    let admin = "-u admin --password-file password";
    for command in [SHELL, STATUS] {
        machines.succeed(NODE, &format!("{ON_NODE} {command}"))?;
        machines.succeed(WORKSTATION, &format!("{command} {admin} --ca ca"))?;
        refused(machines, command, "requires a login")?;
        refused(machines, &format!("{command} {admin}"), "is not sent to 10.0.0.1")?;
        refused(machines, &format!("{command} {admin} --allow-plain-password"), "TLS")?;
    }
    let repair = format!("starling repair --wait --host 10.0.0.1 {admin} --ca ca");
    machines.succeed(WORKSTATION, &repair).map(drop)
}

/// Runs a command on the workstation, which has no secret file.
fn refused(machines: &Machines, line: &str, why: &str) -> Result<()> {
    let outcome =
        machines.run(WORKSTATION, &format!("STARLING_SECURITY__SECRET_FILE=absent {line}"))?;
    ensure!(
        outcome.status.code() == Some(1) && outcome.stderr.contains(why),
        "{line}: {outcome:?}"
    );
    Ok(())
}
