//! The sealed form of a position in a change stream.
//!
//! ```text
//! format u8 | postcard of (log id, first token i64, last token i64, position)
//! ```
//!
//! The seal has no maximum age. The logs decide whether a position is too old.

use std::ops::RangeInclusive;

use repair::changes::ChangePosition;
use ring::Token;
use schema::{LogId, Secret, Secrets};

use crate::error::ChangeStreamError;
use crate::seal::{Opener, Purpose, seal};

/// The format version that this build writes. There is no other so far.
const FORMAT: u8 = 1;

/// A position, with the log and the tokens that it is valid for.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ScopedPosition {
    pub(super) log: LogId,
    pub(super) tokens: RangeInclusive<Token>,
    pub(super) position: ChangePosition,
}

impl ScopedPosition {
    pub(super) fn seal(&self, secret: &Secret, wall_us: i64) -> Vec<u8> {
        let (first, last) = (self.tokens.start().value(), self.tokens.end().value());
        let content = postcard::to_stdvec(&(FORMAT, self.log, first, last, &self.position));
        let content = content.expect("numbers and collections of known length always serialize");
        seal(secret, Purpose::ChangePosition, &[], wall_us, &content)
    }

    pub(super) fn open(secrets: &Secrets, sealed: &[u8]) -> Result<Self, ChangeStreamError> {
        let opener = Opener { secrets, now_us: 0, age_max_us: i64::MAX };
        let content = opener.open(Purpose::ChangePosition, &[], sealed);
        let [FORMAT, content @ ..] = content.map_err(|_| ChangeStreamError::Forged)? else {
            return Err(ChangeStreamError::Format);
        };
        let (log, first, last, position) =
            postcard::from_bytes(content).map_err(|_| ChangeStreamError::Format)?;
        Ok(Self { log, tokens: Token::new(first)..=Token::new(last), position })
    }
}

#[cfg(test)]
mod tests {
    use repair::changes::Cursor;
    use ring::{RunId, RunPosition, StoreId};
    use schema::TableId;

    use super::*;
    use crate::fixture::hex;

    #[test]
    fn the_format_of_change_positions_is_stable() {
        let after = Cursor::After { number: 300, delivered: vec![2, 5] };
        let cursors = [(StoreId(1), after), (StoreId(2), Cursor::Since(9))].into();
        let mut scoped = ScopedPosition {
            log: LogId { table: TableId(3), since: 7 },
            tokens: Token::new(-2)..=Token::new(4),
            position: ChangePosition {
                epoch: 8,
                cursors,
                guessed: [StoreId(2)].into(),
                places: [].into(),
            },
        };
        let secrets = Secrets { current: Secret { id: 2, key: [2; 32] }, previous: None };
        let sealed = scoped.seal(&secrets.current, 1_000_000);
        let (head, scope, cursors) =
            ("010200000000000f4240", "0103070308", "08020100ac020202050201090102");
        assert_eq!(
            hex(&sealed),
            [head, scope, cursors, "2f1c5c5646ee1d4883a28be941af6908"].concat()
        );
        assert_eq!(ScopedPosition::open(&secrets, &sealed).as_ref(), Ok(&scoped));
        scoped.position.places.insert(StoreId(1), RunPosition { run: RunId(6), sequence: 5 });
        let sealed = scoped.seal(&secrets.current, 1_000_000);
        assert!(hex(&sealed).starts_with(&[head, scope, cursors, "01010605"].concat()));
        assert_eq!(ScopedPosition::open(&secrets, &sealed), Ok(scoped));
        let later = seal(&secrets.current, Purpose::ChangePosition, &[], 0, &[FORMAT + 1]);
        assert_eq!(ScopedPosition::open(&secrets, &later), Err(ChangeStreamError::Format));
    }
}
