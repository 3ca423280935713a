//! What earlier releases have left in a data directory. A start converts it once.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use super::engine::{Batch, Family};

/// Returns the sequence number in a watermark that has no manifest checksum. The start then writes
/// the current format.
///
/// ```text
/// "SWM2", sequence u64, number u64, length u64, crc32 u32
/// "SWM1", sequence u64, crc32 u32
/// ```
pub(super) fn watermark_sequence(note: &[u8]) -> Option<u64> {
    let body = repair::unseal(note).ok()?;
    let numbers = body.strip_prefix(b"SWM2").or_else(|| body.strip_prefix(b"SWM1"))?;
    numbers.first_chunk().copied().map(u64::from_be_bytes)
}

/// Deletes the journal that release 0.1.4 has saved. Nothing reads it.
pub(super) fn delete_saved_journal(batch: &mut Batch) {
    batch.delete(Family::Local, "journal/1");
}

/// Removes other users' access to a directory of rows, which was created readable by everyone. The
/// group's access is the operator's choice.
pub(super) fn close_to_others(rows: &Path) {
    let mode = fs::metadata(rows).map_or(0, |metadata| metadata.permissions().mode());
    if mode & 0o007 != 0
        && let Err(error) = fs::set_permissions(rows, fs::Permissions::from_mode(mode & 0o7770))
    {
        tracing::warn!(%error, "every user of the machine can read {}", rows.display());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_old_watermarks_give_their_sequence_number() {
        let sequence = 7_u64.to_be_bytes();
        for (magic, manifest) in [(b"SWM1", &[][..]), (b"SWM2", &[1; 16])] {
            let mut note = [magic, &sequence[..], manifest].concat();
            repair::seal(&mut note);
            assert_eq!(watermark_sequence(&note), Some(7));
            note[5] ^= 1;
            assert_eq!(watermark_sequence(&note), None);
        }
    }
}
