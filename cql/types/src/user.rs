//! User-defined types: named, typed fields.
//!
//! A definition is inlined in every type that uses it, so values can be decoded without the schema.
//! A value is encoded like a tuple of its fields.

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
    /// The field types, in the same order as `names`.
    pub kinds: Vec<CqlType>,
}

impl UserType {
    /// Returns the index of the field with this name.
    pub fn place_of(&self, field: &str) -> Option<usize> {
        self.names.iter().position(|name| name == field)
    }

    /// Whether a field holds values of another user-defined type, at any depth.
    pub fn uses(&self, other: &Self) -> bool {
        self.kinds.iter().any(|kind| kind.has(other))
    }

    /// Returns whether values of `earlier` mean the same in this type.
    ///
    /// The type names must match, in any keyspace, and this type's fields must begin with those of
    /// `earlier`. A field may have been renamed, but a name must not have moved to another
    /// position.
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
    /// Returns whether values of `earlier` mean the same in this type. The types must be equal,
    /// except for compatible [user-defined types](UserType::takes_values_of) inside them.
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

    /// Returns the types that are directly nested in this one.
    pub fn parts(&self) -> Vec<&Self> {
        match self {
            Self::List(of) | Self::Set(of) | Self::Frozen(of) | Self::Vector(of, _) => vec![of],
            Self::Map(key, value) => vec![key, value],
            Self::Tuple(of) => of.iter().collect(),
            Self::User(user) => user.kinds.iter().collect(),
            _ => Vec::new(),
        }
    }

    /// Like [`Self::parts`], for modification.
    pub fn parts_mut(&mut self) -> Vec<&mut Self> {
        match self {
            Self::List(of) | Self::Set(of) | Self::Frozen(of) | Self::Vector(of, _) => vec![of],
            Self::Map(key, value) => vec![key, value],
            Self::Tuple(of) => of.iter_mut().collect(),
            Self::User(user) => user.kinds.iter_mut().collect(),
            _ => Vec::new(),
        }
    }

    /// Returns whether this type is `user` or contains it.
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

/// Writes a CQL identifier, quoting it unless it is a lowercase word that is safe without quotes.
pub(crate) fn write_name(f: &mut fmt::Formatter<'_>, name: &str) -> fmt::Result {
    let is_plain = name.starts_with(|first: char| first.is_ascii_lowercase())
        && name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_')
        && !needs_quotes(name);
    if is_plain { f.write_str(name) } else { write!(f, "\"{}\"", name.replace('"', "\"\"")) }
}
