//! Authenticated encryption of the pieces of an object, and the keyed hash for its name.
//!
//! ```text
//! sealed piece   AES-256-GCM ciphertext, tag (16 bytes), salt (32 bytes)
//! ```
//!
//! Each piece has its own AES key, which is derived from its random salt. So the nonce is a
//! constant, and neither a retry nor any number of pieces uses a key twice. The tag covers the
//! piece's [`Position`], so pieces cannot be swapped, moved to another object or left out.

use std::fmt;
use std::fs::File;
use std::io::Read as _;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use object_store::path::Path;
use serde::{Deserialize, Serialize};

use crate::error::{RepositoryError, failed};

const KEY_BYTES: usize = 32;
const TAG_BYTES: usize = 16;
const SALT_BYTES: usize = 32;

/// The number of bytes by which a sealed piece is longer.
pub(crate) const SEAL_BYTES: usize = TAG_BYTES + SALT_BYTES;

/// The contexts of the derived keys. They are a part of the stored format.
const FOR_PIECES: &str = "starling backup 1 pieces";
const FOR_NAMES: &str = "starling backup 1 names";
const FOR_FINGERPRINT: &str = "starling backup 1 fingerprint";

/// The key in a key file, or that of a repository. `Debug` does not show it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncryptionKey(pub(crate) [u8; KEY_BYTES]);

/// Where a piece belongs.
#[derive(Clone, Copy)]
pub(crate) struct Position<'a> {
    pub(crate) path: &'a Path,
    pub(crate) piece: u64,
    /// The length of the object's whole content.
    pub(crate) total_bytes: u64,
}

impl fmt::Debug for EncryptionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("EncryptionKey")
    }
}

impl EncryptionKey {
    /// Reads a key file, which may be a pipe.
    ///
    /// # Errors
    /// [`RepositoryError`] if it cannot be read or has the wrong length.
    pub fn read(path: &std::path::Path) -> Result<Self, RepositoryError> {
        let mut bytes = Vec::new();
        File::open(path)
            .and_then(|file| file.take(KEY_BYTES as u64 + 1).read_to_end(&mut bytes))
            .map_err(failed("read the key file", path))?;
        bytes.try_into().map(Self).map_err(|_| RepositoryError::KeyFile(path.to_owned()))
    }

    pub(crate) fn generate() -> Self {
        Self(random())
    }

    /// Identifies the key without revealing it.
    pub(crate) fn fingerprint(&self) -> String {
        hex::encode(blake3::derive_key(FOR_FINGERPRINT, &self.0))
    }

    pub(crate) fn hasher(&self) -> blake3::Hasher {
        blake3::Hasher::new_keyed(&blake3::derive_key(FOR_NAMES, &self.0))
    }

    /// Encrypts in place, if `piece` has a spare capacity of [`SEAL_BYTES`].
    pub(crate) fn seal(&self, position: Position<'_>, mut piece: Vec<u8>) -> Vec<u8> {
        let salt: [u8; SALT_BYTES] = random();
        let (key, nonce) = self.for_piece(&salt);
        let sealed = key.seal_in_place_append_tag(nonce, position.encode(), &mut piece);
        sealed.expect("a piece is shorter than the limit of GCM");
        piece.extend(salt);
        piece
    }

    /// Returns `None` unless the piece was sealed with this key for this position.
    pub(crate) fn open(&self, position: Position<'_>, mut piece: Vec<u8>) -> Option<Vec<u8>> {
        let (sealed, salt) = piece.split_last_chunk_mut::<SALT_BYTES>()?;
        let (key, nonce) = self.for_piece(salt);
        let bytes = key.open_in_place(nonce, position.encode(), sealed).ok()?.len();
        piece.truncate(bytes);
        Some(piece)
    }

    /// Seals the content of a document as one piece, in hexadecimal.
    pub(crate) fn seal_text(&self, path: &Path, content: Vec<u8>) -> String {
        let total_bytes = content.len() as u64;
        hex::encode(self.seal(Position { path, piece: 0, total_bytes }, content))
    }

    /// The inverse of [`Self::seal_text`].
    pub(crate) fn open_text(&self, path: &Path, text: &str) -> Option<Vec<u8>> {
        let sealed = hex::decode(text).ok()?;
        let total_bytes = sealed.len().checked_sub(SEAL_BYTES)? as u64;
        self.open(Position { path, piece: 0, total_bytes }, sealed)
    }

    fn for_piece(&self, salt: &[u8; SALT_BYTES]) -> (LessSafeKey, Nonce) {
        let key = blake3::keyed_hash(&blake3::derive_key(FOR_PIECES, &self.0), salt);
        let key = UnboundKey::new(&AES_256_GCM, key.as_bytes()).expect("the key has 256 bits");
        (LessSafeKey::new(key), Nonce::assume_unique_for_key([0; NONCE_LEN]))
    }
}

impl Position<'_> {
    fn encode(self) -> Aad<String> {
        Aad::from(format!("{} {} {}", self.piece, self.total_bytes, self.path))
    }
}

pub(crate) fn random<const BYTES: usize>() -> [u8; BYTES] {
    let mut bytes = [0; BYTES];
    aws_lc_rs::rand::fill(&mut bytes).expect("the operating system has random bytes");
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_piece_opens_only_unchanged_and_at_its_position() {
        let (key, path, other) = (EncryptionKey([1; 32]), &"a".into(), &"b".into());
        let position = Position { path, piece: 1, total_bytes: 9 };
        let [sealed, again] = [(); 2].map(|()| key.seal(position, b"a few rows".into()));
        assert_ne!(sealed[..10], again[..10], "the key stream is repeated");
        assert_eq!(key.open(position, sealed.clone()).unwrap(), b"a few rows");
        assert_eq!(EncryptionKey([2; 32]).open(position, sealed.clone()), None);
        for moved in [
            Position { path: other, ..position },
            Position { piece: 0, ..position },
            Position { total_bytes: 8, ..position },
        ] {
            assert_eq!(key.open(moved, sealed.clone()), None);
        }
        for at in 0..sealed.len() {
            let mut flipped = sealed.clone();
            flipped[at] ^= 1;
            assert_eq!(key.open(position, flipped), None);
            assert_eq!(key.open(position, sealed[..at].into()), None);
        }
    }
}
