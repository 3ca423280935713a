//! Password hashes: argon2id for new passwords, and bcrypt for hashes imported from Cassandra.
//!
//! Hashing takes tens of milliseconds, so it must not run on a thread that serves requests.

use argon2::{
    ARGON2ID_IDENT, Algorithm, Argon2, Params, PasswordHash, PasswordHasher as _,
    PasswordVerifier as _, Version,
};

/// The maximum length of a password.
pub const PASSWORD_BYTES_MAX: usize = 1_024;

/// The limits on imported hashes. Every wrong guess costs a node what the hash asks for.
const BCRYPT_COST_MAX: u32 = 14;
const ARGON2_MEMORY_KIB_MAX: u32 = 64 << 10;
const ARGON2_PASSES_MAX: u32 = 8;

/// The memory and time that a new hash takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cost {
    /// 19 MiB and two passes, as OWASP recommends.
    Standard,
    /// Almost nothing. Only for the simulation.
    Negligible,
}

/// Why a hash cannot be imported.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum HashError {
    #[error("Invalid hashed password value: expected a bcrypt or argon2id hash")]
    Unknown,
    /// Checking a password would take too long.
    #[error(
        "Invalid hashed password value: the limits are cost {BCRYPT_COST_MAX} for bcrypt, and \
         m={ARGON2_MEMORY_KIB_MAX},t={ARGON2_PASSES_MAX} for argon2id"
    )]
    TooCostly,
}

/// Hashes a password of at most [`PASSWORD_BYTES_MAX`] bytes with a random salt.
pub fn hash(password: &[u8], salt: [u8; 16], cost: Cost) -> String {
    let params = match cost {
        Cost::Standard => Params::new(19 << 10, 2, 1, None),
        Cost::Negligible => Params::new(8, 1, 1, None),
    };
    let argon2 = Argon2::new(Algorithm::Argon2id, Version::V0x13, params.expect("they are valid"));
    let hash = argon2.hash_password_with_salt(password, &salt);
    hash.expect("the lengths of the password and the salt are valid").to_string()
}

/// Whether `password` is the one that `hash` was made from.
pub fn verify(password: &[u8], hash: &str) -> bool {
    match parse(hash) {
        Ok(Some(argon2)) => Argon2::default().verify_password(password, &argon2).is_ok(),
        Ok(None) => bcrypt::verify(password, hash).unwrap_or(false),
        Err(_) => false,
    }
}

/// Checks a hash that a user supplies with `HASHED PASSWORD`.
pub fn check_imported(hash: &str) -> Result<(), HashError> {
    parse(hash).map(drop)
}

/// Returns the parts of an argon2id hash, or `None` for a bcrypt hash.
fn parse(hash: &str) -> Result<Option<PasswordHash>, HashError> {
    if hash.is_ascii()
        && let Ok(bcrypt) = hash.parse::<bcrypt::HashParts>()
    {
        return match bcrypt.get_cost() {
            0..4 => Err(HashError::Unknown),
            4..=BCRYPT_COST_MAX => Ok(None),
            _ => Err(HashError::TooCostly),
        };
    }
    let is_whole = |it: &PasswordHash| it.algorithm == ARGON2ID_IDENT && it.hash.is_some();
    let parsed = PasswordHash::new(hash).ok().filter(is_whole).ok_or(HashError::Unknown)?;
    let params = Params::try_from(&parsed).map_err(|_| HashError::Unknown)?;
    if params.m_cost() > ARGON2_MEMORY_KIB_MAX || params.t_cost() > ARGON2_PASSES_MAX {
        return Err(HashError::TooCostly);
    }
    Ok(Some(parsed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_right_password_matches() {
        let argon2 = hash(b"right", [7; 16], Cost::Standard);
        assert!(argon2.starts_with("$argon2id$v=19$m=19456,t=2,p=1$"), "{argon2}");
        let bcrypt = bcrypt::hash_with_salt("right", 4, [7; 16]).unwrap();
        // Cassandra writes the prefix `$2a$`.
        for hash in [argon2, bcrypt.format_for_version(bcrypt::Version::TwoA)] {
            assert_eq!(check_imported(&hash), Ok(()));
            assert!(verify(b"right", &hash));
            assert!(!verify(b"wrong", &hash) && !verify(b"", &hash));
        }
    }

    #[test]
    fn costly_and_malformed_hashes_are_refused() {
        let argon2 = hash(b"right", [7; 16], Cost::Negligible);
        let bcrypt = bcrypt::hash_with_salt("right", 4, [7; 16]).unwrap().to_string();
        for (hash, error) in [
            (bcrypt.replace("$04$", "$15$"), HashError::TooCostly),
            (argon2.replace("m=8", "m=4000000"), HashError::TooCostly),
            (argon2.replace("t=1", "t=9"), HashError::TooCostly),
            (argon2.replace("argon2id", "argon2d"), HashError::Unknown),
            (argon2[..argon2.rfind('$').unwrap()].to_owned(), HashError::Unknown),
            (bcrypt[..59].to_owned(), HashError::Unknown),
            ("é".repeat(30), HashError::Unknown),
            ("right".to_owned(), HashError::Unknown),
        ] {
            assert_eq!(check_imported(&hash), Err(error), "{hash}");
            assert!(!verify(b"right", &hash));
        }
    }
}
