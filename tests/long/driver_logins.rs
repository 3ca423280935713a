//! The unmodified Python driver and `cqlsh` log in, with and without TLS, on protocol v4 and v5.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::python::{self, Python};
use harness::wait::{self, Outcome};
use harness::{Cluster, place};

const LIMIT: Duration = Duration::from_mins(2);

#[test]
fn the_python_driver_and_cqlsh_log_in_and_report_a_wrong_password() -> Result<()> {
    let (driver, shell) = (Python::with(python::DRIVER_WITH_LZ4)?, Python::with(python::CQLSH)?);
    let cluster = Cluster::builder("driver-login").nodes(1).secured().start()?;
    let directory = place::scratch("driver-login")?;
    let password_file = directory.path().join("password");
    fs::write(&password_file, cluster.admin_password())?;
    let arguments = [
        cluster.addresses()[0].to_string(),
        cluster.ca_file().display().to_string(),
        password_file.display().to_string(),
    ];
    assert_eq!(driver.run("login.py", &arguments, LIMIT)?, 8);

    for (version, is_tls) in [("4", false), ("4", true), ("5", false), ("5", true)] {
        let mut options = vec!["--protocol-version", version];
        options.extend(is_tls.then_some("--ssl"));
        let right = cqlsh(&shell, &cluster, &cluster.admin_password(), &options)?;
        let row = format!("admin|{}|{version}", if is_tls { "True" } else { "False" });
        let is_listed = right.stdout.replace(' ', "").contains(&row);
        ensure!(right.status.success() && is_listed, "{options:?}: {right:?}");
        let wrong = cqlsh(&shell, &cluster, "wrong", &options)?;
        let is_explained = wrong.stderr.contains("AuthenticationFailed")
            && wrong.stderr.contains("Provided username admin and/or password are incorrect");
        ensure!(!wrong.status.success() && is_explained, "{options:?}: {wrong:?}");
    }
    cluster.finish()
}

/// Logs in as `admin` and lists the node's clients.
fn cqlsh(python: &Python, cluster: &Cluster, password: &str, options: &[&str]) -> Result<Outcome> {
    let home = place::scratch("cqlsh-login")?;
    let credentials = home.path().join("credentials");
    let text = format!("[PlainTextAuthProvider]\nusername = admin\npassword = {password}\n");
    fs::write(&credentials, text)?;
    fs::set_permissions(&credentials, Permissions::from_mode(0o600))?;
    let mut command = python.cqlsh();
    command.env("HOME", home.path()).env("SSL_CERTFILE", cluster.ca_file());
    command.arg(cluster.addresses()[0].to_string()).arg("--credentials").arg(credentials);
    let clients = "SELECT username, ssl_enabled, protocol_version FROM system_views.clients";
    wait::run(command.args(options).args(["-e", clients]), LIMIT)
}
