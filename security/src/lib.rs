//! The cluster secret, everything that is derived from it, and password hashes.
//!
//! ```text
//! secret file -- Secret --+-- node CA ----- each node's certificate for mutual TLS
//!                         +-- client CA --- each node's certificate for clients
//!                         +-- the admin token, and the first password of `admin`
//! ```
//!
//! Every node has the secret and issues its own certificates, so operators need not manage them.
//!
//! Invariant: no `Debug` output and no error shows a secret, a key, a password or a hash.
//!
//! The crate reads files, but has no async code and no clock.

mod authority;
mod client_ca;
mod client_tls;
mod explain;
mod files;
mod followed;
mod node_tls;
pub mod password;
mod secret;
mod signature;
mod validity;

pub use authority::CertificateError;
pub use client_ca::{ClientCa, ClientCertificate};
pub use client_tls::{ClientTls, OwnCertificate, trust_cluster};
pub use explain::explain;
pub use files::exposure;
pub use followed::FollowedSecrets;
pub use node_tls::NodeTls;
pub use secret::{RotationError, Secret, SecretError, SecretFile, SecretId};
pub use validity::Validity;

/// The name in every derived certificate. A client that asks for it always gets the derived
/// certificate, so it can verify any node at any address. It asks by SNI, or by offering the name
/// as an ALPN protocol, because the `scylla` crate cannot send SNI.
pub const NODE_NAME: &str = "node.starling.invalid";

/// The first byte of every TLS connection. No other protocol of a node begins with it.
pub const TLS_FIRST_BYTE: u8 = 0x16;

#[cfg(test)]
mod tests;
