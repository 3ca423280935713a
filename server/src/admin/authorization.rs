//! Parses the `Authorization` header of a request to the admin port.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// The credentials of a request. The type has no `Debug`, so they cannot reach a log.
#[derive(PartialEq, Eq)]
pub(super) enum Authorization {
    /// `Bearer`: the admin token.
    Token(Vec<u8>),
    /// `Basic` (RFC 7617): a role and its password.
    Password { user: String, password: Vec<u8> },
}

impl Authorization {
    pub(super) fn parse(header: &[u8]) -> Option<Self> {
        let (scheme, value) = split_at(header, b' ')?;
        if scheme.eq_ignore_ascii_case(b"bearer") {
            return Some(Self::Token(value.trim_ascii().to_vec()));
        }
        let decoded = STANDARD.decode(value.trim_ascii()).ok()?;
        let (user, password) = split_at(&decoded, b':')?;
        let (user, password) = (str::from_utf8(user).ok()?.to_owned(), password.to_vec());
        scheme.eq_ignore_ascii_case(b"basic").then_some(Self::Password { user, password })
    }
}

fn split_at(bytes: &[u8], separator: u8) -> Option<(&[u8], &[u8])> {
    let at = bytes.iter().position(|byte| *byte == separator)?;
    Some((&bytes[..at], &bytes[at + 1..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fuzz_authorization_headers() {
        bolero::check!().for_each(|bytes: &[u8]| {
            assert!(Authorization::parse(bytes).is_none() || bytes.len() > "basic".len());
            let header = format!("bAsic  {}", STANDARD.encode([b"me:", bytes].concat()));
            let sent = Authorization::Password { user: "me".to_owned(), password: bytes.to_vec() };
            assert!(Authorization::parse(header.as_bytes()) == Some(sent));
        });
    }
}
