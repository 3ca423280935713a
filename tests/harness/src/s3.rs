//! A real S3 server on loopback: SeaweedFS with one bucket and one key.

mod outage;

use std::fs::{self, File};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};
use tempfile::TempDir;
use ureq::Agent;

use crate::cluster::READY_LIMIT;
use crate::place::{self, Network};
use crate::{Process, wait};

pub use outage::{Outage, OutageProxy};

/// The bucket.
pub const BUCKET: &str = "backups";
/// The id of the key.
pub const KEY_ID: &str = "STARLINGTESTKEYID";
/// The secret of the key.
pub const SECRET: &str = "starling-test-secret";

const S3_PORT: u16 = 8333;
/// The port on which SeaweedFS serves the objects as files, without a login.
const FILER_PORT: u16 = 8888;

/// The server, which is killed on drop.
pub struct S3Server {
    _process: Process,
    address: IpAddr,
    agent: Agent,
    _home: TempDir,
    _network: Network,
    /// SeaweedFS also listens on 127.0.0.1, so only one can run.
    _turn: File,
}

impl S3Server {
    /// Starts the server, and creates [`BUCKET`].
    pub fn start() -> Result<Self> {
        let (turn, network, home) = (place::lock("s3")?, Network::take()?, place::scratch("s3")?);
        let key = json!({ "accessKey": KEY_ID, "secretKey": SECRET });
        let user = json!({ "name": "test", "credentials": [key], "actions": ["Admin"] });
        fs::write(home.path().join("s3.json"), json!({ "identities": [user] }).to_string())?;
        let (address, log) = (network.address(0), File::create(home.path().join("log"))?);
        let options = format!(
            "server -dir=. -ip={address} -ip.bind={address} -master.peers=none \
             -master.telemetry=false -master.volumeSizeLimitMB=1024 -volume.max=100 -s3 \
             -s3.config=s3.json -s3.port.iceberg=0"
        );
        let mut command = Command::new(place::repository().join("tests/weed"));
        command.args(options.split(' ')).current_dir(home.path());
        let process = Process(command.stdout(log.try_clone()?).stderr(log).spawn()?);
        let agent = Agent::config_builder().proxy(None).build().into();
        let server =
            Self { _process: process, address, agent, _home: home, _network: network, _turn: turn };
        wait::until_ok("the S3 server to start", READY_LIMIT, || {
            TcpStream::connect(server.endpoint())?;
            server.write("ready", b"yes")
        })?;
        Ok(server)
    }

    /// The address of the S3 port.
    pub fn endpoint(&self) -> SocketAddr {
        SocketAddr::new(self.address, S3_PORT)
    }

    /// The environment variables for a client that uses the server at `endpoint`.
    pub fn variables(endpoint: SocketAddr) -> [(&'static str, String); 4] {
        [
            ("AWS_ENDPOINT", format!("http://{endpoint}")),
            ("AWS_ALLOW_HTTP", "true".to_owned()),
            ("AWS_ACCESS_KEY_ID", KEY_ID.to_owned()),
            ("AWS_SECRET_ACCESS_KEY", SECRET.to_owned()),
        ]
    }

    /// Returns the path and the size of each object under a prefix.
    pub fn objects(&self, prefix: &str) -> Result<Vec<(String, u64)>> {
        let request = self.agent.get(format!("{}/?limit=100000", self.url(prefix)));
        let mut response = request.header("accept", "application/json").call()?;
        let (listing, mut objects): (Value, _) = (response.body_mut().read_json()?, Vec::new());
        for entry in listing["Entries"].as_array().into_iter().flatten() {
            let name = entry["FullPath"].as_str().and_then(|it| it.rsplit('/').next());
            let path = format!("{prefix}/{}", name.context("an entry has no path")?);
            // The highest bit of the mode marks a directory.
            match entry["Mode"].as_u64().context("an entry has no mode")? >> 31 {
                0 => objects.push((path, entry["FileSize"].as_u64().context("no size")?)),
                _ => objects.extend(self.objects(&path)?),
            }
        }
        Ok(objects)
    }

    /// Returns the content of an object.
    pub fn read(&self, path: &str) -> Result<Vec<u8>> {
        let mut response = self.agent.get(self.url(path)).call()?;
        Ok(response.body_mut().with_config().limit(u64::MAX).read_to_vec()?)
    }

    /// Creates or replaces an object.
    pub fn write(&self, path: &str, content: &[u8]) -> Result<()> {
        Ok(self.agent.put(self.url(path)).send(content).map(drop)?)
    }

    /// Deletes an object.
    pub fn delete(&self, path: &str) -> Result<()> {
        Ok(self.agent.delete(self.url(path)).call().map(drop)?)
    }

    /// Copies the objects under a prefix to the same paths in a directory.
    pub fn copy_to(&self, prefix: &str, folder: &Path) -> Result<()> {
        for (path, _) in self.objects(prefix)? {
            let file = folder.join(&path);
            fs::create_dir_all(file.parent().context("a file has a parent")?)?;
            fs::write(file, self.read(&path)?)?;
        }
        Ok(())
    }

    fn url(&self, path: &str) -> String {
        format!("http://{}:{FILER_PORT}/buckets/{BUCKET}/{path}", self.address)
    }
}
