//! TLS without cryptography, so that the bytes on the network depend only on the seed.
//!
//! Two nodes each send the first byte of TLS and the id of the secret that they use, and check the
//! other's id. A client sends only the first byte. All that follows is unchanged.

use std::io;
use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::Mutex;
use security::{ClientCertificate, SecretFile, SecretId, TLS_FIRST_BYTE};
use server::auth::{CredentialHealth, Credentials, Presented};
use server::network::Connection;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// The secret file of a host, which a scenario can change.
#[derive(Debug)]
pub(crate) struct SimulatedTls(Mutex<Arc<SecretFile>>);

/// Returns the secrets with these numbers.
pub(crate) fn secrets(numbers: &[u8]) -> SecretFile {
    let line = |number: &u8| hex::encode((*number..number + 32).collect::<Vec<_>>());
    let lines: Vec<String> = numbers.iter().map(line).collect();
    SecretFile::parse(lines.join("\n").as_bytes()).expect("they are valid")
}

impl SimulatedTls {
    pub(crate) fn new(numbers: &[u8]) -> Arc<Self> {
        Arc::new(Self(Mutex::new(Arc::new(secrets(numbers)))))
    }

    /// Replaces the lines of the file.
    pub(crate) fn write(&self, numbers: &[u8]) {
        *self.0.lock() = Arc::new(secrets(numbers));
    }

    async fn exchange_ids(&self, mut connection: Connection) -> io::Result<(Connection, SecretId)> {
        let secrets = self.secrets();
        let greeting = [&[TLS_FIRST_BYTE][..], &secrets.current().id().0.to_be_bytes()].concat();
        connection.writer.write_all(&greeting).await?;
        connection.reader.read_u8().await?;
        let theirs = SecretId(connection.reader.read_u64().await?);
        if !secrets.all().iter().any(|secret| secret.id() == theirs) {
            return Err(io::Error::other("the peer has another secret"));
        }
        Ok((connection, theirs))
    }
}

#[async_trait]
impl Credentials for SimulatedTls {
    async fn connect_peer(&self, connection: Connection) -> io::Result<(Connection, SecretId)> {
        self.exchange_ids(connection).await
    }

    async fn accept_peer(&self, connection: Connection) -> io::Result<(Connection, SecretId)> {
        self.exchange_ids(connection).await
    }

    async fn accept_client(
        &self,
        mut connection: Connection,
    ) -> io::Result<(Connection, Option<Presented>)> {
        connection.reader.read_u8().await?;
        Ok((connection, None))
    }

    fn verify_client(&self, _: &Presented) -> Result<ClientCertificate, String> {
        Err("a simulated client has no certificate".to_owned())
    }

    fn health(&self) -> CredentialHealth {
        CredentialHealth::default()
    }

    fn secrets(&self) -> Arc<SecretFile> {
        Arc::clone(&self.0.lock())
    }

    async fn reload(self: Arc<Self>) {}
}
