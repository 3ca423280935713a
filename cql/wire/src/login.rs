//! The token of `AUTH_RESPONSE`, which is SASL PLAIN (RFC 4616): `authzid NUL user NUL password`.

use std::fmt;

use bytes::Bytes;

/// The token that a client logs in with. `Debug` does not show it.
#[derive(Clone, PartialEq, Eq)]
pub struct AuthToken(pub Option<Bytes>);

/// Why a token is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum TokenError {
    #[error("invalid credentials: expected SASL PLAIN, with a user name in UTF-8 and a password")]
    Malformed,
    /// The client asks to act as another role.
    #[error("logging in on behalf of another role is not supported")]
    OtherRole,
}

impl AuthToken {
    /// Returns the user name and the password.
    pub fn credentials(&self) -> Result<(&str, &[u8]), TokenError> {
        let mut parts = self.0.as_deref().unwrap_or_default().splitn(3, |byte| *byte == 0);
        let (Some(acts_as), Some(user), Some(password)) =
            (parts.next(), parts.next(), parts.next())
        else {
            return Err(TokenError::Malformed);
        };
        if !acts_as.is_empty() && acts_as != user {
            return Err(TokenError::OtherRole);
        }
        Ok((str::from_utf8(user).map_err(|_| TokenError::Malformed)?, password))
    }
}

impl fmt::Debug for AuthToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AuthToken")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(bytes: &[u8]) -> AuthToken {
        AuthToken(Some(Bytes::copy_from_slice(bytes)))
    }

    #[test]
    fn a_token_has_a_name_and_a_password() {
        for bytes in [&b"\0me\0a b"[..], b"me\0me\0a b"] {
            assert_eq!(token(bytes).credentials(), Ok(("me", &b"a b"[..])));
        }
        assert_eq!(token(b"you\0me\0a").credentials(), Err(TokenError::OtherRole));
        for wrong in [AuthToken(None), token(b"me\0a"), token(b"\0\xff\0a")] {
            assert_eq!(wrong.credentials(), Err(TokenError::Malformed));
        }
    }

    #[test]
    fn fuzz_tokens() {
        bolero::check!().for_each(|bytes: &[u8]| {
            if let Ok((user, password)) = token(bytes).credentials() {
                assert!(bytes.ends_with(&[b"\0", user.as_bytes(), b"\0", password].concat()));
            }
        });
    }
}
