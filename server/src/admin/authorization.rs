//! Parses the `Authorization` header of a request to the admin port.

use std::iter;

use axum::http::HeaderValue;
use headers::Header;
use headers::authorization::{Basic, Bearer};

/// The credentials of a request. The type has no `Debug`, so they cannot reach a log.
#[derive(PartialEq, Eq)]
pub(super) enum Authorization {
    /// `Bearer`: the admin token.
    Token(Vec<u8>),
    /// `Basic` (RFC 7617): a role and its password.
    Password { user: String, password: Vec<u8> },
}

impl Authorization {
    pub(super) fn parse(header: &HeaderValue) -> Option<Self> {
        if let Ok(bearer) = headers::Authorization::<Bearer>::decode(&mut iter::once(header)) {
            return Some(Self::Token(bearer.token().into()));
        }
        let basic = headers::Authorization::<Basic>::decode(&mut iter::once(header)).ok()?;
        Some(Self::Password { user: basic.username().into(), password: basic.password().into() })
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;

    use super::*;

    fn parse(header: &[u8]) -> Option<Authorization> {
        Authorization::parse(&HeaderValue::from_bytes(header).ok()?)
    }

    #[test]
    fn fuzz_authorization_headers() {
        bolero::check!().for_each(|bytes: &[u8]| {
            assert!(parse(bytes).is_none() || bytes.len() > "basic".len());
            let password = String::from_utf8_lossy(bytes).into_owned();
            let header = format!("bAsic  {}", STANDARD.encode(format!("me:{password}")));
            let sent = Authorization::Password { user: "me".into(), password: password.into() };
            assert!(parse(header.as_bytes()) == Some(sent));
        });
    }

    #[test]
    fn a_token_follows_its_scheme_in_any_case() {
        assert!(parse(b"bEarer  0a") == Some(Authorization::Token(b"0a".to_vec())));
        for other in [&b"Bearer0a"[..], b"Digest 0a", b"Bearer \xff", b"Basic bWU="] {
            assert!(parse(other).is_none());
        }
    }
}
