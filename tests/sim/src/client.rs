//! A native protocol client on the simulated network. It runs one statement at a time.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use harness::cql::code::WRITE_TIMEOUT;
use harness::cql::{self, Ask, Frame, HEADER_BYTES, Reply, opcode};
use harness::place::CQL_PORT;
use server::network::{Connection, Network};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;
use types::Consistency;

/// Response timeout, longer than every server timeout.
const ANSWER_MAX: Duration = Duration::from_secs(6);

/// Connect timeout.
const CONNECT_MAX: Duration = Duration::from_millis(400);

/// A reply with the rest of its frame.
#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) reply: Reply,
    pub(crate) warnings: Vec<String>,
    /// The write type of a write timeout, such as `CAS`.
    pub(crate) write_type: Option<String>,
}

/// A connection that is ready for statements.
pub(crate) struct Client {
    connection: Connection,
    stream: i16,
}

impl Client {
    /// Connects to a node and sends STARTUP.
    pub(crate) async fn connect(network: &impl Network, node: IpAddr) -> Result<Self> {
        Self::connect_as(network, node, None).await
    }

    /// Like [`Self::connect`], with an optional `CLIENT_ID`.
    pub(crate) async fn connect_as(
        network: &impl Network,
        node: IpAddr,
        id: Option<&str>,
    ) -> Result<Self> {
        let mut client = Self::dial(network, node).await?;
        let body = id.map_or_else(cql::startup_body, cql::named_startup_body);
        match client.exchange(opcode::STARTUP, &body).await?.reply {
            Reply::Ready => Ok(client),
            reply => bail!("{node} answered STARTUP with {reply:?}"),
        }
    }

    /// Connects to a node over simulated TLS and logs in.
    pub(crate) async fn log_in(
        network: &impl Network,
        node: IpAddr,
        user: &str,
        password: &str,
    ) -> Result<Self> {
        let mut client = Self::dial(network, node).await?;
        client.connection.writer.write_u8(security::TLS_FIRST_BYTE).await?;
        client.exchange(opcode::STARTUP, &cql::startup_body()).await?;
        let body = cql::password_body(user, password);
        match client.exchange(opcode::AUTH_RESPONSE, &body).await?.reply {
            Reply::LoggedIn => Ok(client),
            reply => bail!("{node} answered the login of {user} with {reply:?}"),
        }
    }

    /// Executes a statement. An error means that the outcome is unknown.
    pub(crate) async fn query(&mut self, statement: &str, level: Consistency) -> Result<Reply> {
        Ok(self.request(statement, &Ask::at(level)).await?.reply)
    }

    /// Like [`Self::query`], but returns the whole response.
    pub(crate) async fn request(&mut self, statement: &str, ask: &Ask<'_>) -> Result<Response> {
        self.exchange(opcode::QUERY, &cql::query_body(statement, ask)).await
    }

    async fn dial(network: &impl Network, node: IpAddr) -> Result<Self> {
        let address = SocketAddr::new(node, CQL_PORT);
        let connected = timeout(CONNECT_MAX, network.connect(address, "requests")).await;
        Ok(Self { connection: connected.context("connect timed out")??, stream: 0 })
    }

    async fn exchange(&mut self, opcode: u8, body: &[u8]) -> Result<Response> {
        timeout(ANSWER_MAX, self.send_and_receive(opcode, body))
            .await
            .context("request timed out")?
    }

    async fn send_and_receive(&mut self, opcode: u8, body: &[u8]) -> Result<Response> {
        self.stream = (self.stream + 1) % 1_000;
        let request = cql::frame_bytes(4, self.stream, opcode, body);
        self.connection.writer.write_all(&request).await?;
        let mut header = [0; HEADER_BYTES];
        self.connection.reader.read_exact(&mut header).await?;
        let [version, flags, stream @ .., opcode, _, _, _, _] = header;
        let length = u32::from_be_bytes([header[5], header[6], header[7], header[8]]);
        let mut body = vec![0; usize::try_from(length)?];
        self.connection.reader.read_exact(&mut body).await?;
        let frame = Frame { version, flags, stream: i16::from_be_bytes(stream), opcode, body };
        let (reply, warnings) = cql::read_reply(&frame)?;
        let is_timeout = matches!(&reply, Reply::Refused(error) if error.code == WRITE_TIMEOUT);
        Ok(Response { reply, warnings, write_type: is_timeout.then(|| write_type(&frame.body)) })
    }
}

/// Returns the string at the end of a write timeout. Its length prefix is not a printable byte.
fn write_type(body: &[u8]) -> String {
    let name = body.rsplit(|byte| !byte.is_ascii_graphic()).next().unwrap_or_default();
    String::from_utf8_lossy(name).into_owned()
}
