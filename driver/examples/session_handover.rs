//! Moves a causal session between two processes. The second process reads the writes of the first
//! at ONE, whichever replica responds.
//!
//! The first process writes and then passes the session's token to the second. In the same way, a
//! web server can give the token to its client, and any other server can resume the session.
//!
//! With a playground running: `cargo run --release --example session_handover [HOST]`.

#![expect(clippy::print_stdout, reason = "examples print their results")]

use std::error::Error;
use std::process::Command;
use std::sync::Arc;

use starling_driver::{
    CausalSession, Consistency, Context, DeserializeRow, SerializeRow, Session, Token,
};

const NOTES: i32 = 50;

#[derive(Debug, PartialEq, DeserializeRow, SerializeRow)]
#[scylla(crate = starling_driver::scylla)]
struct Note {
    text: String,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let host = arguments.next().unwrap_or_else(|| "127.0.0.1".to_owned());
    let token = arguments.next();
    let session = Arc::new(Session::builder().contact(&host).connect().await?);
    match token {
        None => write(session, &host).await,
        Some(token) => read(session, &token.parse()?).await,
    }
}

/// The first process.
async fn write(session: Arc<Session>, host: &str) -> Result<(), Box<dyn Error>> {
    for statement in [
        "CREATE KEYSPACE IF NOT EXISTS examples WITH replication = \
         {'class': 'SimpleStrategy', 'replication_factor': 3}",
        "CREATE TABLE IF NOT EXISTS examples.notes (id int PRIMARY KEY, text text)",
        "TRUNCATE examples.notes",
    ] {
        session.execute(statement).await?;
    }
    let session = CausalSession::new(session);
    let notes = session.table("examples.notes").at(Consistency::One);
    for id in 0..NOTES {
        let note = Note { text: format!("note {id}") };
        notes.key((id,)).write(&note, &Context::nothing()).await?;
    }
    let token = session.token();
    println!(
        "the first process hands over {} rows in {} bytes",
        token.len(),
        token.to_bytes().len()
    );
    let mut second = Command::new(std::env::current_exe()?);
    let status = second.arg(host).arg(token.to_string()).status()?;
    assert!(status.success(), "the second process failed");
    Ok(())
}

/// The second process.
async fn read(session: Arc<Session>, token: &Token) -> Result<(), Box<dyn Error>> {
    let session = CausalSession::resume(session, token);
    let notes = session.table("examples.notes").at(Consistency::One);
    for id in 0..NOTES {
        let versions = notes.key((id,)).read::<Note>().await?;
        assert_eq!(versions.newest(), Some(&Note { text: format!("note {id}") }));
    }
    println!("the second process has read all of them at ONE");
    Ok(())
}
