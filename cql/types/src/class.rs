//! Cassandra's Java class names for types. The protocol uses them for types without a type code.

use crate::CqlType;
use crate::native::NATIVES;

/// The Java package of Cassandra's type classes.
const PACKAGE: &str = "org.apache.cassandra.db.marshal.";

impl CqlType {
    /// Returns Cassandra's class name for the type, including its parameters.
    pub fn class(&self) -> String {
        let all = |of: &[Self]| of.iter().map(Self::class).collect::<Vec<_>>().join(",");
        let inner = match self {
            Self::List(of) => format!("ListType({})", of.class()),
            Self::Set(of) => format!("SetType({})", of.class()),
            Self::Map(key, value) => format!("MapType({},{})", key.class(), value.class()),
            Self::Frozen(inner) => match inner.as_ref() {
                // These types are always frozen, so Cassandra omits `FrozenType`.
                of @ (Self::Tuple(_) | Self::Vector(..)) => return of.class(),
                of => format!("FrozenType({})", of.class()),
            },
            Self::Counter => "CounterColumnType".to_owned(),
            Self::Tuple(of) => format!("TupleType({})", all(of)),
            Self::Vector(of, len) => format!("VectorType({} , {len})", of.class()),
            Self::User(user) => {
                let field =
                    |(name, kind): (&str, &Self)| format!("{}:{}", hex::encode(name), kind.class());
                let fields = user.fields().map(field).collect::<Vec<_>>().join(",");
                format!("UserType({},{},{fields})", user.keyspace, hex::encode(&user.name))
            }
            native => native.native().map_or_else(String::new, |native| native.class.to_owned()),
        };
        format!("{PACKAGE}{inner}")
    }

    /// Looks up a native type by its class name, with or without the package.
    pub(crate) fn of_class(class: &str) -> Option<Self> {
        let class = class.strip_prefix(PACKAGE).unwrap_or(class);
        if class == "DateType" {
            return Some(Self::Timestamp); // The legacy class of `timestamp`.
        }
        NATIVES.iter().find(|native| native.class == class).map(|native| native.kind.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::UserType;

    #[test]
    fn classes_are_named_as_cassandra_names_them() {
        let user = UserType {
            keyspace: "ks".to_owned(),
            name: "ab".to_owned(),
            names: vec!["x".to_owned()],
            kinds: vec![CqlType::Int],
        };
        let user = CqlType::Frozen(Box::new(CqlType::User(Box::new(user))));
        let kind = CqlType::Vector(Box::new(CqlType::Float), 3);
        for (kind, class) in [
            (kind, "VectorType(@FloatType , 3)"),
            (CqlType::Counter, "CounterColumnType"),
            (user, "FrozenType(@UserType(ks,6162,78:@Int32Type))"),
        ] {
            assert_eq!(kind.class(), format!("{PACKAGE}{}", class.replace('@', PACKAGE)));
        }
    }
}
