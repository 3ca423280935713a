//! Types that users define: named fields, each of a type of its own.
//!
//! A type is a part of every type that uses it, so that a value can be read without the schema. Its bytes are
//! those of a tuple of its fields.

use std::fmt;

use crate::CqlType;
use crate::words::needs_quotes;

/// A user-defined type.
#[derive(
    Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, serde::Serialize, serde::Deserialize,
)]
pub struct UserType {
    /// The keyspace that it belongs to.
    pub keyspace: String,
    /// Its name.
    pub name: String,
    /// The names of its fields, in order.
    pub names: Vec<String>,
    /// Their types: as many as names.
    pub kinds: Vec<CqlType>,
}

impl UserType {
    /// The place of the field of this name.
    pub fn place_of(&self, field: &str) -> Option<usize> {
        self.names.iter().position(|name| name == field)
    }

    /// Whether a field holds values of another user-defined type, at any depth.
    pub fn uses(&self, other: &Self) -> bool {
        self.kinds.iter().any(|kind| kind.has(other))
    }

    /// Whether values of `earlier` mean the same in this type: it has that name, in whichever keyspace, and its
    /// fields begin with those. They may have been renamed, but a name in another place is another meaning.
    pub fn takes_values_of(&self, earlier: &Self) -> bool {
        let own = self.kinds.get(..earlier.kinds.len());
        let stays = |(place, name): (usize, &String)| {
            self.names.get(place) == Some(name) || self.place_of(name).is_none()
        };
        self.name == earlier.name
            && earlier.names.iter().enumerate().all(stays)
            && own.is_some_and(|own| take_values_of(own, &earlier.kinds))
    }

    /// The fields in order: name and type.
    pub fn fields(&self) -> impl Iterator<Item = (&str, &CqlType)> {
        self.names.iter().map(String::as_str).zip(&self.kinds)
    }
}

fn take_values_of(own: &[CqlType], earlier: &[CqlType]) -> bool {
    own.len() == earlier.len() && own.iter().zip(earlier).all(|(own, it)| own.takes_values_of(it))
}

impl CqlType {
    /// Whether values of `earlier` mean the same in this type: the two are equal, but for
    /// [user-defined types](UserType::takes_values_of) in them.
    pub fn takes_values_of(&self, earlier: &Self) -> bool {
        match (self, earlier) {
            (Self::User(own), Self::User(earlier)) => own.takes_values_of(earlier),
            (Self::List(own), Self::List(earlier))
            | (Self::Set(own), Self::Set(earlier))
            | (Self::Frozen(own), Self::Frozen(earlier)) => own.takes_values_of(earlier),
            (Self::Vector(own, len), Self::Vector(earlier, earlier_len)) => {
                len == earlier_len && own.takes_values_of(earlier)
            }
            (Self::Map(key, value), Self::Map(earlier_key, earlier_value)) => {
                key.takes_values_of(earlier_key) && value.takes_values_of(earlier_value)
            }
            (Self::Tuple(own), Self::Tuple(earlier)) => take_values_of(own, earlier),
            _ => self == earlier,
        }
    }

    /// The types that stand directly in this one.
    pub fn parts_mut(&mut self) -> Vec<&mut Self> {
        match self {
            Self::List(of) | Self::Set(of) | Self::Frozen(of) | Self::Vector(of, _) => vec![of],
            Self::Map(key, value) => vec![key, value],
            Self::Tuple(of) => of.iter_mut().collect(),
            Self::User(user) => user.kinds.iter_mut().collect(),
            _ => Vec::new(),
        }
    }

    /// Whether values of the type are, or hold, values of a user-defined one.
    pub fn has(&self, user: &UserType) -> bool {
        match self {
            Self::User(own) => {
                (&own.keyspace, &own.name) == (&user.keyspace, &user.name) || own.uses(user)
            }
            Self::List(of) | Self::Set(of) | Self::Frozen(of) | Self::Vector(of, _) => of.has(user),
            Self::Map(key, value) => key.has(user) || value.has(user),
            Self::Tuple(of) => of.iter().any(|kind| kind.has(user)),
            _ => false,
        }
    }
}

/// Writes a name as CQL takes it: in quotes unless it is of small letters, digits and underscores.
pub(crate) fn write_name(f: &mut fmt::Formatter<'_>, name: &str) -> fmt::Result {
    let is_plain = name.starts_with(|first: char| first.is_ascii_lowercase())
        && name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_')
        && !needs_quotes(name);
    if is_plain { f.write_str(name) } else { write!(f, "\"{}\"", name.replace('"', "\"\"")) }
}
