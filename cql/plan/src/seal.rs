//! Seals causal contexts, paging states, idempotency keys and change positions, which clients hold
//! as opaque, tamper-proof bytes.
//!
//! ```text
//! format u8 | key id u8 | created i64, µs since the Unix epoch | content | MAC 16 bytes
//!                         big-endian                                       keyed BLAKE3
//! ```
//!
//! The MAC covers all preceding bytes, the purpose, and the row or statement that the content
//! belongs to. So a context is invalid for any other row, and a paging state is invalid as a
//! context. Every node seals and opens with the [`Secrets`] in the metadata register. After a key
//! rotation, the previous key still opens.
//!
//! Invariant: [`Opener::open`] rejects bytes that this cluster did not seal for the same purpose
//! and subject. A context with a forged counter would suppress all later writes to its row.
//!
//! Old values are rejected too. The tombstone of a deleted row is kept for `gc.age`, and a context
//! is valid for half of that. The same bound applies to creation times in the future, because such
//! contexts could outlive the tombstones.
//!
//! If a row is returned with static columns, its context is paired with that of the static row
//! (`pair`).

pub(super) mod increment;
pub(super) mod pair;

use blake3::Hasher;
use schema::{Secret, Secrets};

/// The format version that this build writes. There is no other so far.
const FORMAT: u8 = 1;
/// Format, key id and time.
const HEAD_BYTES: usize = 1 + 1 + 8;
const MAC_BYTES: usize = 16;

/// The purpose of a sealed value. The MAC covers its number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// A causal context. Its subject is the row's stored key, which includes the table.
    Context = 1,
    /// A paging state. Its subject is the statement and the ranges that it reads.
    Paging = 2,
    /// An idempotency key. Its subject is the stored prefix of a CQL partition.
    Increment = 3,
    /// A position in a change stream. It has no subject, because its content names the table.
    ChangePosition = 4,
}

/// The reason why a sealed value was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SealError {
    /// The value was not sealed by this cluster, was sealed for something else, or was modified.
    #[error("malformed, or made for another row, statement or cluster")]
    Forged,
    /// The value exceeds the maximum age.
    #[error("expired")]
    Expired,
    /// The creation time is so far in the future that the value's age is unknown.
    #[error("created in the future: check the clocks of the cluster's nodes")]
    FromTheFuture,
}

/// The keys and the clock that verify sealed values.
#[derive(Debug, Clone, Copy)]
pub(super) struct Opener<'a> {
    /// The keys.
    pub(super) secrets: &'a Secrets,
    /// The wall clock, in microseconds since the Unix epoch.
    pub(super) now_us: i64,
    /// The maximum age of a sealed value, and the limit on how far in the future its creation time
    /// may be.
    pub(super) age_max_us: i64,
}

/// Seals `content` for `subject`, with the creation time `created_us`.
pub(super) fn seal(
    secret: &Secret,
    purpose: Purpose,
    subject: &[u8],
    created_us: i64,
    content: &[u8],
) -> Vec<u8> {
    let mut sealed = Vec::with_capacity(HEAD_BYTES + content.len() + MAC_BYTES);
    sealed.extend_from_slice(&[FORMAT, secret.id]);
    sealed.extend_from_slice(&created_us.to_be_bytes());
    sealed.extend_from_slice(content);
    let mac = mac(secret, purpose, subject, &sealed);
    sealed.extend_from_slice(&mac);
    sealed
}

impl Opener<'_> {
    /// Verifies a value that was sealed for `subject` and returns its content.
    ///
    /// # Errors
    /// Returns [`SealError`]. The MAC is checked before the age.
    pub(super) fn open<'s>(
        &self,
        purpose: Purpose,
        subject: &[u8],
        sealed: &'s [u8],
    ) -> Result<&'s [u8], SealError> {
        let (covered, claimed) = sealed.split_last_chunk::<MAC_BYTES>().ok_or(SealError::Forged)?;
        let (head, content) = covered.split_first_chunk::<HEAD_BYTES>().ok_or(SealError::Forged)?;
        let [format, key_id, created_us @ ..] = *head;
        let secret = self.secret(key_id).ok_or(SealError::Forged)?;
        if format != FORMAT || !is_same(claimed, &mac(secret, purpose, subject, covered)) {
            return Err(SealError::Forged);
        }
        let age_us = self.now_us.saturating_sub(i64::from_be_bytes(created_us));
        if age_us > self.age_max_us {
            return Err(SealError::Expired);
        }
        if age_us < self.age_max_us.saturating_neg() {
            return Err(SealError::FromTheFuture);
        }
        Ok(content)
    }

    fn secret(&self, id: u8) -> Option<&Secret> {
        let previous = self.secrets.previous.as_ref();
        std::iter::once(&self.secrets.current).chain(previous).find(|secret| secret.id == id)
    }
}

/// Computes the MAC for `subject` over `covered`, which is the header and the content.
fn mac(secret: &Secret, purpose: Purpose, subject: &[u8], covered: &[u8]) -> [u8; MAC_BYTES] {
    let mut hasher = Hasher::new_keyed(&secret.key);
    hasher.update(&[purpose as u8]);
    // The length prefix keeps the boundary between subject and header unambiguous.
    hasher.update(&(subject.len() as u64).to_be_bytes());
    hasher.update(subject);
    hasher.update(covered);
    let mut mac = [0; MAC_BYTES];
    hasher.finalize_xof().fill(&mut mac);
    mac
}

/// Compares two MACs in constant time.
fn is_same(one: &[u8; MAC_BYTES], other: &[u8; MAC_BYTES]) -> bool {
    one.iter().zip(other).fold(0, |differences, (one, other)| differences | (one ^ other)) == 0
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::fixture::hex;

    const HOUR_US: i64 = 3_600_000_000;
    const GOLDEN_MAC: &str = "064287b93a4f78e3201308392d89c39f";

    fn secret(id: u8) -> Secret {
        Secret { id, key: [id; 32] }
    }

    fn secrets() -> Secrets {
        Secrets { current: secret(2), previous: Some(secret(1)) }
    }

    fn open(sealed: &[u8], subject: &[u8], now_us: i64) -> Result<Vec<u8>, SealError> {
        let secrets = secrets();
        let opener = Opener { secrets: &secrets, now_us, age_max_us: HOUR_US };
        opener.open(Purpose::Context, subject, sealed).map(<[u8]>::to_vec)
    }

    #[test]
    fn the_sealed_format_is_stable() {
        let sealed = seal(&secret(2), Purpose::Context, b"row", 1_000_000, b"seen");
        let (head, content, mac) = ("010200000000000f4240", "7365656e", GOLDEN_MAC);
        assert_eq!(hex(&sealed), [head, content, mac].concat());
    }

    #[test]
    fn the_secret_before_a_rotation_still_opens_and_an_older_one_does_not() {
        let sealed = |id| seal(&secret(id), Purpose::Context, b"row", 0, b"seen");
        assert_eq!(open(&sealed(1), b"row", 0), Ok(b"seen".to_vec()));
        assert_eq!(open(&sealed(3), b"row", 0), Err(SealError::Forged));
        let stranger = Secret { id: 2, key: [9; 32] };
        let foreign = seal(&stranger, Purpose::Context, b"row", 0, b"seen");
        assert_eq!(open(&foreign, b"row", 0), Err(SealError::Forged), "another cluster's key");
    }

    #[test]
    fn expired_and_future_seals_are_refused() {
        let sealed = seal(&secret(2), Purpose::Context, b"row", 10 * HOUR_US, b"");
        assert_eq!(open(&sealed, b"row", 11 * HOUR_US), Ok(vec![]));
        assert_eq!(open(&sealed, b"row", 11 * HOUR_US + 1), Err(SealError::Expired));
        assert_eq!(open(&sealed, b"row", 9 * HOUR_US), Ok(vec![]));
        assert_eq!(open(&sealed, b"row", 9 * HOUR_US - 1), Err(SealError::FromTheFuture));
        assert_eq!(
            open(&sealed, b"other", i64::MAX),
            Err(SealError::Forged),
            "the MAC is checked before the age"
        );
    }

    #[test]
    fn a_paging_state_is_not_accepted_as_a_context() {
        let sealed = seal(&secret(2), Purpose::Paging, b"row", 0, b"seen");
        assert_eq!(open(&sealed, b"row", 0), Err(SealError::Forged));
    }

    proptest! {
        #[test]
        fn sealed_values_round_trip(
            subject: Vec<u8>, content: Vec<u8>, created_us: i64, id in 1..=2_u8,
        ) {
            let sealed = seal(&secret(id), Purpose::Context, &subject, created_us, &content);
            prop_assert_eq!(open(&sealed, &subject, created_us), Ok(content));
        }

        #[test]
        fn any_flip_cut_or_growth_is_refused(
            subject: Vec<u8>, content: Vec<u8>, at: prop::sample::Index, bit in 0..8_u8, more: u8,
        ) {
            let sealed = seal(&secret(2), Purpose::Context, &subject, 0, &content);
            let at = at.index(sealed.len());
            let mut flipped = sealed.clone();
            flipped[at] ^= 1 << bit;
            prop_assert_eq!(open(&flipped, &subject, 0), Err(SealError::Forged));
            prop_assert_eq!(open(&sealed[..at], &subject, 0), Err(SealError::Forged));
            let longer = [sealed.as_slice(), &[more]].concat();
            prop_assert_eq!(open(&longer, &subject, 0), Err(SealError::Forged));
        }

        #[test]
        fn a_seal_for_another_subject_is_refused(
            one in prop::collection::vec(0..3_u8, 0..4),
            other in prop::collection::vec(0..3_u8, 0..4),
            content in prop::collection::vec(0..3_u8, 0..4),
        ) {
            prop_assume!(one != other);
            let sealed = seal(&secret(2), Purpose::Context, &one, 0, &content);
            prop_assert_eq!(open(&sealed, &other, 0), Err(SealError::Forged));
        }
    }
}
