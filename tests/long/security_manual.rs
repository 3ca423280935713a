//! Runs every command of `docs/security.md` on machines with addresses that are not loopback.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use harness::Advice;
use harness::cluster::READY_LIMIT;
use harness::machines::Machines;
use harness::manual::{Manual, examples};
use harness::place::STORE_SIZES;
use harness::python::{self, Python};
use harness::wait::{self, Outcome};
use rustix::process::Signal;
use serde_json::Value;

const NODES: [u8; 3] = [1, 2, 3];

/// A machine without a node, and without the secret.
const WORKSTATION: u8 = 100;

/// Settings that make a node start quickly.
const QUICK: &str = "--set cluster.partitions=16 --set node.threads=2";

/// The secret file, relative to [`Machines::files`].
const SECRET: &str = "etc/starling/secret";

/// Gives a machine an `/etc` of its own.
const OWN_ETC: &str = "mkdir -p /var/lib/etc/starling && \
    echo root:x:0:0::/var/lib/home:/bin/sh > /var/lib/etc/passwd && mount --bind /var/lib/etc /etc";

/// Makes a company's CA, and a certificate that names only a host.
const COMPANY_CERTIFICATE: &str = "new='openssl req -config /dev/null -x509 -nodes -newkey ec \
        -pkeyopt ec_paramgen_curve:P-256' && \
    $new -subj /CN=company -addext basicConstraints=CA:TRUE -keyout ca.key -out company-ca.pem && \
    $new -subj /CN=db -addext subjectAltName=DNS:db.example.com -CA company-ca.pem -CAkey ca.key \
        -keyout /etc/starling/key.pem -out /etc/starling/cert.pem";

const CARTS: &str = "SELECT who FROM shop.carts;";

/// An operator with the manual and the machines.
struct Operator {
    manual: Manual,
    machines: Machines,
}

#[test]
fn the_security_manual_works_on_addresses_that_are_not_loopback() -> Result<()> {
    let machines = Machines::new(&[1, 2, 3, WORKSTATION])?;
    let mut operator = Operator { manual: Manual::read("docs/security.md")?, machines };
    for (section, run) in [
        ("start", Operator::start_a_cluster as fn(&mut Operator) -> Result<()>),
        ("connect", |it| it.connect()),
        ("other machines", |it| it.administer_from_the_workstation()),
        ("rotate", |it| it.rotate_the_secret()),
        ("reset", |it| it.reset_the_admin_password()),
        ("audit", |it| it.read_the_audit_log()),
        ("client certificate", Operator::log_in_with_a_certificate),
        ("running cluster", Operator::secure_a_running_cluster),
        ("own certificate", |it| it.use_an_own_certificate()),
    ] {
        let begun = wait::now();
        run(&mut operator).context(section).inspect_err(|_| operator.machines.report())?;
        eprintln!("{section}: {:.1?}", begun.elapsed());
    }
    operator.manual.expect_all_run()
}

/// The sections of the manual.
impl Operator {
    fn start_a_cluster(&mut self) -> Result<()> {
        for machine in [1, 2, 3, WORKSTATION] {
            self.run(machine, OWN_ETC)?;
        }
        self.documented(1, "starling secret new /")?;
        self.copy(SECRET, &NODES[1..])?;
        for node in NODES {
            self.serve(node, "starling serve --data-dir", str::to_owned)?;
        }
        self.wait_secured()?;
        self.publish_the_ca()?;
        self.create_roles("starling shell 10.0.0.1")
    }

    fn connect(&self) -> Result<()> {
        let driver = Python::with_starling()?;
        let cqlsh = Python::with(python::CQLSH)?;
        let program = |python: &Python, name| {
            Path::new(python.command(name).get_program()).display().to_string()
        };
        self.write(WORKSTATION, "app.py", self.manual.block("python")?)?;
        let app = format!("SHOP_PASSWORD='password of shop' {} app.py", program(&driver, "python"));
        self.run(WORKSTATION, &app)?;
        self.expect_the_cart()?;

        // Without a terminal, cqlsh reads the password from standard input.
        let line = self.manual.command("SSL_CERTFILE")?;
        let detached = format!("setsid --wait {}", program(&cqlsh, "cqlsh"));
        let typed = format!("password of shop\nCONSISTENCY ALL;\n{CARTS}\n");
        let shown = self.run_as("shop", &line.replace("cqlsh", &detached), &typed)?;
        ensure!(shown.contains("alice"), "cqlsh: {shown}");
        self.manual.note(&line);

        let plain = "starling shell 10.0.0.1 -e 'SHOW HOST'";
        self.refused("shop", plain, "requires a login: give -u ROLE and --ca FILE")?;
        self.refused("shop", &format!("{plain} -u shop"), "is not sent to 10.0.0.1:9042 in plain")?;
        let forced = format!("{plain} -u shop --allow-plain-password");
        self.refused("shop", &forced, "this cluster requires TLS and a login")?;
        self.refused("someone else", &format!("{plain} --ca ca.pem -u shop"), "are incorrect")
    }

    fn administer_from_the_workstation(&self) -> Result<()> {
        let status = self.run_as("watcher", &self.manual.command("starling status")?, "")?;
        ensure!(status.contains("10.0.0.3"), "{status}");
        let backup = self.manual.command("starling backup")?;
        self.run_as("alice", &backup, "")?;
        let afar = "--host 10.0.0.2 --ca ca.pem -u";
        let restore = format!("starling restore monday.tar --into copy --roles {afar} alice");
        self.run_as("alice", &restore, "")?;
        let copied = "CONSISTENCY ALL; SELECT who FROM copy.carts;";
        let shown = self.run_as("alice", "starling shell 10.0.0.3 --ca ca.pem -u alice", copied)?;
        ensure!(shown.contains("alice"), "{shown}");

        self.run(WORKSTATION, "starling status --ready --host 10.0.0.1")?;
        self.refused("shop", "starling status --host 10.0.0.1", "requires a login")?;
        self.refused("shop", &format!("starling status {afar} shop"), "no SELECT permission")?;
        self.refused("watcher", &backup.replace("alice", "watcher"), "needs a superuser")
    }

    fn rotate_the_secret(&self) -> Result<()> {
        self.documented(1, "starling secret new new.secret")?;
        self.copy("home/new.secret", &NODES[1..])?;
        for node in [2, 3] {
            self.documented(node, "starling secret add")?;
        }
        self.run(1, &self.next_step("secret add")?.fill("FILE", "new.secret").to_string())?;
        let ids = self.run(1, "starling secret id")?;
        let [old, new] = ids.lines().collect::<Vec<_>>()[..] else { anyhow::bail!("{ids}") };
        self.wait_fingerprints(&[old, new])?;
        self.write(WORKSTATION, "ca.pem", &self.follow_step("secret ca")?)?;
        for (step, expected) in [("use", &[new, old][..]), ("remove", &[new])] {
            let documented = self.manual.command(&format!("starling secret {step}"))?;
            self.follow_step(&format!("secret {step}"))?;
            for node in [2, 3] {
                self.run(node, &documented.replace("7f3a09c1", new).replace("52be6d40", old))?;
            }
            self.manual.note(&documented);
            self.wait_fingerprints(expected)?;
            self.expect_the_cart()?;
        }
        self.publish_the_ca()?;
        self.expect_the_cart()
    }

    fn reset_the_admin_password(&self) -> Result<()> {
        let shell = "starling shell 10.0.0.1 -e";
        self.run(1, &format!("{shell} \"ALTER ROLE admin WITH PASSWORD = 'forgotten'\""))?;
        let locked_out = self.machines.run(1, &format!("{shell} 'LIST ROLES'"))?;
        let reset = self.follow(&locked_out.stderr, "secure reset-admin")?;
        self.write(WORKSTATION, "password", &self.follow(&reset, "secret password")?)?;
        let login = "--ca ca.pem -u admin --password-file password";
        self.run(WORKSTATION, &format!("{shell} 'LIST ROLES' {login}")).map(drop)
    }

    fn read_the_audit_log(&self) -> Result<()> {
        let log = NODES.map(|node| self.machines.log(node)).concat();
        let example = self.manual.block("text")?;
        ensure!(log.contains(example), "no line is like the example: {log}");
        for event in [
            "login",
            "login_failed",
            "connection_refused",
            "refused",
            "role_change",
            "schema_change",
            "admin_command",
        ] {
            ensure!(log.contains(&format!("audit: event=\"{event}\"")), "no {event}: {log}");
        }
        ensure!(!log.contains("password of ") && !log.contains("forgotten"), "{log}");
        ensure!(!log.contains("is not secured"), "{log}");
        Ok(())
    }

    fn log_in_with_a_certificate(&mut self) -> Result<()> {
        let second = |language| -> Result<String> {
            examples::code("docs/security.md", language)?.into_iter().nth(1).context("no example")
        };
        for line in self.manual.commands().filter(|line| line.starts_with("openssl")) {
            self.run(1, &format!("OPENSSL_CONF=/dev/null {line}"))?;
            self.manual.note(&line);
        }
        self.run(1, "cp clients-ca.pem /etc/starling")?;
        self.write(1, "clients.toml", &second("toml")?)?;
        for file in ["etc/starling/clients-ca.pem", "home/clients.toml"] {
            self.copy(file, &NODES[1..])?;
        }
        for file in ["home/watcher.pem", "home/watcher.key"] {
            self.copy(file, &[WORKSTATION])?;
        }
        self.restart_all("starling serve --data-dir", "--config clients.toml")?;
        self.write(1, "identity.cql", &second("sql")?)?;
        self.run(1, "starling shell 10.0.0.1 -f identity.cql")?;
        let listed = self.documented(WORKSTATION, "starling shell 10.0.0.1 --ca ca.pem --cert")?;
        ensure!(listed.contains("watcher"), "{listed}");
        self.documented(WORKSTATION, "starling ring")?;
        self.write(WORKSTATION, "watch.py", &second("python")?)?;
        let python = Python::with(python::DRIVER)?.command("python");
        let line = format!("{} watch.py", Path::new(python.get_program()).display());
        ensure!(self.run(WORKSTATION, &line)? == "watcher\n");
        self.expect_the_cart()
    }

    /// Begins again with an open cluster. Its last restart also brings the company's certificate.
    fn secure_a_running_cluster(&mut self) -> Result<()> {
        const SECURING: &str = "starling serve --insecure";
        for node in NODES {
            self.machines.stop(node, Signal::KILL)?;
            self.run(node, "rm -r /var/lib/starling/*")?;
        }
        for node in NODES {
            self.serve(node, SECURING, |it| it.replace("--secret-file /etc/starling/secret", ""))?;
        }
        self.wait_ready(&NODES)?;
        ensure!(self.machines.log(1).contains("this node is not secured"), "no warning");
        self.restart_all(SECURING, "")?;
        let anonymous = "starling shell 10.0.0.1 -e 'SHOW HOST'";
        let early = self.machines.run(1, &self.manual.command("starling secure clients")?)?;
        assert_eq!(self.next_step("secure nodes")?, Advice::find(&early.stderr, "secure")?);
        ensure!(self.follow_step("secure nodes")?.contains("10.0.0.3:7000"));
        self.create_roles("starling shell 10.0.0.1 --secret-file")?;
        self.run(
            1,
            "starling shell 10.0.0.1 -e \"INSERT INTO shop.carts (who) VALUES ('alice')\"",
        )?;
        self.run(WORKSTATION, anonymous)?;
        // An anonymous client stays connected until it is stopped.
        self.machines.start(WORKSTATION, "starling lock job --host 10.0.0.1 -- sleep 600")?;
        wait::until_true("the client to be listed", READY_LIMIT, || {
            Ok(self.follow_step("view clients")?.contains("10.0.0.100"))
        })?;
        self.machines.stop(WORKSTATION, Signal::TERM)?;
        // A node may not have noticed yet that the anonymous shell has exited.
        wait::until_ok("no anonymous client", READY_LIMIT, || self.follow_step("secure clients"))?;
        self.run(1, "starling secure clients --force --host 10.0.0.1")?;
        self.refused("shop", anonymous, "requires a login")?;
        self.expect_the_cart()?;

        self.run(1, COMPANY_CERTIFICATE)?;
        self.write(1, "own.toml", self.manual.block("toml")?)?;
        for file in ["etc/starling/cert.pem", "etc/starling/key.pem", "home/own.toml"] {
            self.copy(file, &NODES[1..])?;
        }
        self.restart_all("starling serve --data-dir", "--config own.toml")?;
        self.wait_secured()
    }

    fn use_an_own_certificate(&self) -> Result<()> {
        self.copy("home/company-ca.pem", &[WORKSTATION])?;
        let line = self.manual.command("starling shell 10.0.0.1 --ca company-ca.pem")?;
        self.run_as("shop", &line, CARTS)?;
        self.refused("shop", &line.replace("--tls-name db.example.com", ""), "--tls-name")?;
        self.run(1, "starling shell 10.0.0.1 -e 'LIST ROLES'").map(drop)
    }
}

impl Operator {
    /// Starts a node with the manual's command that begins with `start`, changed by `edit`.
    fn serve(&mut self, node: u8, start: &str, edit: impl Fn(&str) -> String) -> Result<()> {
        let documented = self.manual.command(start)?;
        self.manual.note(&documented);
        let line = documented.replace("--listen 10.0.0.1", &format!("--listen 10.0.0.{node}"));
        self.machines.start(node, &format!("{} {QUICK} {STORE_SIZES}", edit(&line)))
    }

    fn restart_all(&mut self, start: &str, options: &str) -> Result<()> {
        for node in NODES {
            ensure!(self.machines.stop(node, Signal::TERM)?, "node {node} failed to stop");
            self.serve(node, start, |line| format!("{line} {options}"))?;
            self.wait_ready(&[node])?;
        }
        Ok(())
    }

    fn create_roles(&self, shell: &str) -> Result<()> {
        let shell = self.manual.command(shell)?;
        self.write(1, "roles.cql", self.manual.block("sql")?)?;
        let listed = self.run(1, &format!("{shell} < roles.cql"))?;
        ensure!(listed.contains("<keyspace shop>"), "{listed}");
        self.manual.note(&shell);
        Ok(())
    }

    fn publish_the_ca(&self) -> Result<()> {
        self.documented(1, "starling secret ca")?;
        self.copy("home/ca.pem", &[WORKSTATION])
    }

    fn expect_the_cart(&self) -> Result<()> {
        let shell = self.manual.command("starling shell 10.0.0.1 --ca ca.pem")?;
        let shown = self.run_as("shop", &shell, &format!("CONSISTENCY ALL; {CARTS}"))?;
        ensure!(shown.contains("alice"), "{shown}");
        Ok(())
    }

    fn wait_ready(&self, nodes: &[u8]) -> Result<()> {
        nodes.iter().try_for_each(|node| {
            let line = format!("starling status --host 10.0.0.{node}");
            wait::until_ok("a node to see all", READY_LIMIT, || {
                self.run(*node, &format!("{line} --ready && {line}")).map(drop)
            })
        })
    }

    fn wait_secured(&self) -> Result<()> {
        self.wait_ready(&NODES)?;
        wait::until_ok("the cluster to be secured", READY_LIMIT, || {
            let status = self.documented(1, "starling secure status")?;
            ensure!(status.trim_end().ends_with("the cluster is secured"), "{status}");
            Ok(())
        })
    }

    fn wait_fingerprints(&self, expected: &[&str]) -> Result<()> {
        wait::until_ok(&format!("the secrets {expected:?}"), READY_LIMIT, || {
            let status = self.run(1, "starling secure status --json --host 10.0.0.1")?;
            let status: Value = serde_json::from_str(&status)?;
            let has_them = |at| status["members"][at]["secrets"] == Value::from(expected);
            ensure!((0..NODES.len()).all(has_them), "{status}");
            Ok(())
        })
    }

    /// Waits until `starling secure status` advises a command that begins with `start`.
    fn next_step(&self, start: &str) -> Result<Advice> {
        let find = || Advice::find(&self.documented(1, "starling secure status")?, start);
        wait::until_ok("the next step", READY_LIMIT, find)
    }

    /// Runs that command on the first machine.
    fn follow_step(&self, start: &str) -> Result<String> {
        self.run(1, &self.next_step(start)?.to_string())
    }

    /// Runs the command that a message advises on the first machine.
    fn follow(&self, message: &str, start: &str) -> Result<String> {
        self.run(1, &Advice::find(message, start)?.to_string())
    }

    /// Runs the manual's command that begins with `start`.
    fn documented(&self, machine: u8, start: &str) -> Result<String> {
        self.run(machine, &self.manual.command(start)?)
    }

    /// Runs a line that must succeed, and returns its output.
    fn run(&self, machine: u8, line: &str) -> Result<String> {
        self.output(line, self.machines.run(machine, line)?)
    }

    /// Like [`Self::run`] on the workstation, with a role's password and with standard input.
    fn run_as(&self, role: &str, line: &str, input: &str) -> Result<String> {
        self.output(line, self.attempt_as(role, line, input)?)
    }

    fn refused(&self, role: &str, line: &str, why: &str) -> Result<()> {
        let outcome = self.attempt_as(role, line, "")?;
        ensure!(!outcome.status.success() && outcome.stderr.contains(why), "{line}: {outcome:?}");
        Ok(())
    }

    fn attempt_as(&self, role: &str, line: &str, input: &str) -> Result<Outcome> {
        self.write(WORKSTATION, "input", input)?;
        let line = format!("STARLING_PASSWORD='password of {role}' {line} < input");
        self.machines.run(WORKSTATION, &line)
    }

    fn output(&self, line: &str, outcome: Outcome) -> Result<String> {
        ensure!(outcome.status.success(), "{line}: {outcome:?}");
        self.manual.note(line);
        Ok(outcome.stdout)
    }

    /// Writes a file into a machine's working directory.
    fn write(&self, machine: u8, name: &str, text: &str) -> Result<()> {
        Ok(fs::write(self.machines.files(machine).join("home").join(name), text)?)
    }

    /// Copies a file of the first machine to others.
    fn copy(&self, file: &str, machines: &[u8]) -> Result<()> {
        for machine in machines {
            fs::copy(self.machines.files(1).join(file), self.machines.files(*machine).join(file))?;
        }
        Ok(())
    }
}
