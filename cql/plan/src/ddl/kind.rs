//! Resolves and validates column types.
//!
//! A collection nested in another collection must be frozen. Everything inside `frozen<…>` is
//! implicitly frozen. Tuples and vectors are always frozen. A UDT is frozen if it is declared so or
//! is nested in a frozen type.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use schema::{SchemaLimits, user_type_size};
use sql::{AlterTable, AlterType, Alteration, Statement, TypeAlteration, TypeName};
use types::{CqlType, TypeError, UserType};

use crate::error::{CounterError, DefinitionError, PlanError};

/// Cassandra types that are not supported yet.
const TYPES_TO_COME: &[&str] = &["empty"];

const COUNTER: &str = "counter";

/// How many distinct types a warning names.
const SHOWN_MAX: usize = 10;

const EXPANDED_BYTES_MAX: usize = SchemaLimits::STATEMENT.definition_bytes;

/// Resolves the types of one statement.
#[derive(Debug)]
pub(super) struct TypeResolver<'a> {
    /// The keyspace of the definition and of these types.
    keyspace: &'a str,
    /// The UDTs that the definition may use, or `None` if the keyspace does not exist.
    types: Option<&'a BTreeMap<String, UserType>>,
    /// The size of all UDT uses so far. Each use copies its type, so the limit applies beforehand.
    expanded_bytes: Cell<usize>,
}

impl<'a> TypeResolver<'a> {
    pub(super) fn new(keyspace: &'a str, types: Option<&'a BTreeMap<String, UserType>>) -> Self {
        Self { keyspace, types, expanded_bytes: Cell::new(0) }
    }

    /// Like [`Self::column_type`], but also accepts `counter`. A user-defined type of that name
    /// takes precedence, because a stored schema may have one.
    pub(super) fn column_or_counter(&self, kind: &TypeName) -> Result<CqlType, PlanError> {
        match kind {
            TypeName::Other { text, .. }
                if text.eq_ignore_ascii_case(COUNTER) && self.find(COUNTER).is_none() =>
            {
                Ok(CqlType::Counter)
            }
            kind => self.column_type(kind),
        }
    }

    /// Resolves a column type and makes every implicit `frozen` explicit.
    pub(super) fn column_type(&self, kind: &TypeName) -> Result<CqlType, PlanError> {
        Ok(match kind {
            TypeName::Known(kind) | TypeName::Sized { kind, .. } => resolved(kind, false)?,
            TypeName::Other { text, .. } => resolved(&self.named(text)?, false)?,
        })
    }

    /// Resolves a type that the parser cannot resolve without the schema.
    fn named(&self, text: &str) -> Result<CqlType, PlanError> {
        let foreign = Cell::new(None);
        let user_type = |keyspace: Option<&str>, name: &str| {
            if let Some(other) = keyspace.filter(|other| *other != self.keyspace) {
                foreign.set(Some(other.to_owned()));
                return None;
            }
            let user = self.find(name)?;
            self.expanded_bytes.set(self.expanded_bytes.get() + user_type_size(user));
            (self.expanded_bytes.get() <= EXPANDED_BYTES_MAX).then(|| user.clone())
        };
        let in_cql = sql::with_cql_types(text, |name| self.find(name).is_some());
        let refused = match CqlType::parse_with(&in_cql, &user_type) {
            Ok(kind) => return Ok(kind),
            Err(refused) => refused,
        };
        if self.expanded_bytes.get() > EXPANDED_BYTES_MAX {
            return Err(DefinitionError::TypesTooLarge { max: EXPANDED_BYTES_MAX }.into());
        }
        if let Some(of) = foreign.take() {
            let keyspace = self.keyspace.to_owned();
            return Err(DefinitionError::ForeignType { keyspace, of }.into());
        }
        Err(match refused {
            TypeError::Unknown { name } if name == COUNTER => {
                CounterError::Nested { kind: text.to_owned() }.into()
            }
            TypeError::Unknown { name } if TYPES_TO_COME.contains(&name.as_str()) => {
                PlanError::unsupported(format!("type {text}"))
            }
            TypeError::Unknown { name } => {
                DefinitionError::UnknownType { kind: format!("{}.{name}", self.keyspace) }.into()
            }
            TypeError::Malformed { .. } => {
                DefinitionError::UnknownType { kind: text.to_owned() }.into()
            }
            other => DefinitionError::Type(other).into(),
        })
    }

    /// Returns the user-defined type with this name.
    pub(super) fn find(&self, name: &str) -> Option<&'a UserType> {
        self.types?.get(name)
    }
}

/// Returns a warning if the statement declares types with a size, such as `varchar(50)`.
pub(super) fn unenforced_sizes(statement: &Statement) -> Option<String> {
    let kinds: Vec<&TypeName> = match statement {
        Statement::CreateTable(create) => create.columns.iter().map(|it| &it.kind).collect(),
        Statement::AlterTable(AlterTable {
            alteration: Alteration::Add { columns, .. }, ..
        }) => columns.iter().map(|it| &it.kind).collect(),
        Statement::CreateType(create) => create.fields.iter().map(|(_, kind)| kind).collect(),
        Statement::AlterType(AlterType {
            alteration: TypeAlteration::Add { kind, .. }, ..
        }) => {
            vec![kind]
        }
        _ => return None,
    };
    let sized = kinds.into_iter().filter_map(|declared| match declared {
        TypeName::Sized { kind, text } => Some(format!("{text} is {kind}")),
        _ => None,
    });
    let shown: Vec<_> = sized.collect::<BTreeSet<_>>().into_iter().take(SHOWN_MAX).collect();
    let warning = "sizes are not enforced, so no value is refused, cut or rounded";
    (!shown.is_empty()).then(|| format!("{warning}: {}", shown.join(", ")))
}

/// Checks that the type is allowed in a primary key.
pub(super) fn check_key(column: &str, kind: &CqlType) -> Result<(), DefinitionError> {
    let is_whole = !kind.is_unfrozen_collection() && !matches!(kind, CqlType::User(_));
    if !is_whole || !kind.is_ordered() {
        return Err(DefinitionError::KeyType { column: column.to_owned(), kind: kind.clone() });
    }
    Ok(())
}

fn resolved(kind: &CqlType, is_frozen: bool) -> Result<CqlType, DefinitionError> {
    let element = |of: &CqlType| {
        if of.is_unfrozen_collection() && !is_frozen {
            return Err(DefinitionError::Unfrozen { kind: kind.clone() });
        }
        if matches!(of, CqlType::User(_)) && !is_frozen {
            return Err(DefinitionError::UnfrozenType { kind: kind.clone() });
        }
        resolved(of, is_frozen).map(Box::new)
    };
    let key = |of: &CqlType| {
        if of.is_ordered() {
            element(of)
        } else {
            Err(DefinitionError::UnorderedElement { kind: kind.clone() })
        }
    };
    let resolved = match kind {
        CqlType::List(of) => CqlType::List(element(of)?),
        CqlType::Set(of) => CqlType::Set(key(of)?),
        CqlType::Map(of_keys, of) => CqlType::Map(key(of_keys)?, element(of)?),
        CqlType::Tuple(of) => {
            let fields = of.iter().map(|of| resolved(of, true)).collect::<Result<_, _>>()?;
            return Ok(CqlType::Frozen(Box::new(CqlType::Tuple(fields))));
        }
        CqlType::Vector(of, len) => {
            let of = Box::new(resolved(of, true)?);
            return Ok(CqlType::Vector(of, *len));
        }
        // The fields were resolved when the UDT was created.
        CqlType::User(_) => kind.clone(),
        CqlType::Frozen(inner) => {
            return match resolved(inner, true)? {
                // A vector is implicitly frozen.
                whole @ (CqlType::Frozen(_) | CqlType::Vector(..)) => Ok(whole),
                kind => Err(DefinitionError::NotFreezable { kind }),
            };
        }
        scalar => return Ok(scalar.clone()),
    };
    Ok(if is_frozen { CqlType::Frozen(Box::new(resolved)) } else { resolved })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(text: &str) -> Result<String, String> {
        let kind = match text.parse() {
            Ok(kind) => TypeName::Known(kind),
            Err(_) => TypeName::Other { text: text.to_owned(), at: sql::At::default() },
        };
        let address = UserType {
            keyspace: "app".to_owned(),
            name: "address".to_owned(),
            names: vec!["street".to_owned()],
            kinds: vec![CqlType::Text],
        };
        let types = BTreeMap::from([("address".to_owned(), address)]);
        let kinds = TypeResolver::new("app", Some(&types));
        kinds.column_type(&kind).map(|kind| kind.to_string()).map_err(|error| error.to_string())
    }

    #[test]
    fn implicitly_frozen_types_are_shown_as_frozen() {
        for (written, meant) in [
            ("decimal", "decimal"),
            ("list<int>", "list<int>"),
            ("map<int, duration>", "map<int, duration>"),
            ("list<frozen<set<int>>>", "list<frozen<set<int>>>"),
            ("frozen<list<set<int>>>", "frozen<list<frozen<set<int>>>>"),
            ("frozen<frozen<list<int>>>", "frozen<list<int>>"),
            ("tuple<int, list<int>>", "frozen<tuple<int, frozen<list<int>>>>"),
            ("frozen<tuple<int>>", "frozen<tuple<int>>"),
            ("address", "address"),
            ("map<int, frozen<app.address>>", "map<int, frozen<address>>"),
            ("frozen<list<address>>", "frozen<list<frozen<address>>>"),
            ("vector<float, 3>", "vector<float, 3>"),
            ("frozen<vector<float, 3>>", "vector<float, 3>"),
            ("list<frozen<vector<frozen<list<int>>, 2>>>", "list<vector<frozen<list<int>>, 2>>"),
            ("list<vector<text, 2>>", "list<vector<text, 2>>"),
            ("set<tuple<int, tuple<int>>>", "set<frozen<tuple<int, frozen<tuple<int>>>>>"),
        ] {
            assert_eq!(of(written).as_deref(), Ok(meant), "{written}");
        }
    }

    #[test]
    fn unsupported_column_types_are_refused_by_name() {
        for (written, refusal) in [
            ("empty", "type empty is not supported yet"),
            (
                "list<counter>",
                "Counters are not allowed inside collections, tuples or user-defined types: \
                 list<counter>",
            ),
            ("vector<float, 0>", "vectors may only have positive dimensions; given 0"),
            ("phone", "Unknown type app.phone"),
            ("frozen<phone>", "Unknown type app.phone"),
            ("list<address>", "Non-frozen UDTs are not allowed inside collections: list<address>"),
            (
                "other.address",
                "Statement on keyspace app cannot refer to a user type in keyspace other; user types can \
                 only be used in the keyspace they are defined in",
            ),
            (
                "set<duration>",
                "Durations are not allowed inside sets or as keys of maps: set<duration>",
            ),
            (
                "map<frozen<list<duration>>, int>",
                "Durations are not allowed inside sets or as keys of maps: \
                 map<frozen<list<duration>>, int>",
            ),
            (
                "list<set<int>>",
                "Non-frozen collections are not allowed inside collections: list<set<int>>",
            ),
            ("frozen<int>", "frozen<> is only allowed on collections and tuples (got int)"),
        ] {
            assert_eq!(of(written), Err(refusal.to_owned()), "{written}");
        }
    }

    #[test]
    fn all_uses_of_user_types_in_a_statement_share_one_limit() {
        let large = UserType {
            keyspace: "app".to_owned(),
            name: "large".to_owned(),
            names: vec!["x".repeat(100_000)],
            kinds: vec![CqlType::Text],
        };
        let types = BTreeMap::from([("large".to_owned(), large)]);
        let kinds = TypeResolver::new("app", Some(&types));
        let pair =
            TypeName::Other { text: "tuple<large, large>".to_owned(), at: sql::At::default() };
        for _ in 0..5 {
            kinds.column_type(&pair).unwrap();
        }
        assert_eq!(
            kinds.column_type(&pair).unwrap_err().to_string(),
            "the user-defined types in this definition expand to more than the limit of 1048576 \
             bytes: use fewer columns, fields or nested types"
        );
    }

    #[test]
    fn keys_are_frozen_and_have_an_order() {
        for (kind, is_key) in [
            ("decimal", true),
            ("frozen<list<int>>", true),
            ("frozen<tuple<int, text>>", true),
            ("set<text>", false),
            ("duration", false),
            ("frozen<list<duration>>", false),
        ] {
            assert_eq!(check_key("k", &kind.parse().unwrap()).is_ok(), is_key, "{kind}");
        }
    }
}
