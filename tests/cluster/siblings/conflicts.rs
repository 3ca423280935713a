//! How siblings are created and resolved.

use anyhow::{Result, ensure};
use harness::Cluster;
use harness::cluster::rounds;

use super::{TABLE, insert, insert_after, look};

/// Two clients each write with their last context and read again. They never synchronize, so each
/// writes without having seen the other's last write.
#[test]
fn rounds_of_read_modify_write_never_grow_past_two_siblings() -> Result<()> {
    let cluster = Cluster::builder("rounds").start_app(TABLE)?;
    let [mut alice, mut bob, _] = cluster.clients()?;
    insert(&mut alice, 1, "start")?;
    let mut contexts = [look(&mut alice, 1)?.context, look(&mut bob, 1)?.context];
    let mut most = 0;
    for round in (0..rounds(300)).rev() {
        for (client, context) in [&mut alice, &mut bob].into_iter().zip(&mut contexts) {
            let name = client.local_address()?.port();
            insert_after(client, 1, &format!("{name} {round}"), context)?;
            let seen = look(client, 1)?;
            ensure!(seen.values.len() <= 2, "round {round}: {:?}", seen.values);
            most = most.max(seen.values.len());
            *context = seen.context;
        }
    }
    assert_eq!(most, 2, "the clients did conflict");
    let last = look(&mut alice, 1)?;
    ensure!(last.values.iter().all(|value| value.ends_with(" 0")), "{:?}", last.values);
    cluster.finish()
}
