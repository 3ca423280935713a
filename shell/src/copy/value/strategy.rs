//! Generates types and values for property tests.

use std::net::IpAddr;

use bytes::Bytes;
use proptest::prelude::*;
use types::native::NATIVES;
use types::{CqlType, Duration, UserType, Value};
use uuid::Uuid;

const NANOS_PER_DAY: i64 = 86_400_000_000_000;

/// A type and a value of it.
pub(in crate::copy) fn typed() -> impl Strategy<Value = (CqlType, Value)> {
    kind().prop_flat_map(|kind| (Just(kind.clone()), value(&kind)))
}

/// Any type whose values have an order, so that it may be in a set.
fn scalar_kind() -> impl Strategy<Value = CqlType> + Clone {
    let kinds = NATIVES.iter().map(|native| native.kind.clone());
    prop::sample::select(kinds.filter(CqlType::is_ordered).collect::<Vec<_>>())
}

/// A user-defined type with a field whose name needs quotes.
fn user(of: CqlType) -> CqlType {
    CqlType::User(Box::new(UserType {
        keyspace: "ks".to_owned(),
        name: "address".to_owned(),
        names: vec!["Zip".to_owned(), "street".to_owned()],
        kinds: vec![of, CqlType::Text],
    }))
}

fn kind() -> impl Strategy<Value = CqlType> {
    let nested = scalar_kind().prop_recursive(2, 6, 2, |inner| {
        let boxed = inner.clone().prop_map(Box::new);
        prop_oneof![
            prop::collection::vec(inner, 1..4).prop_map(CqlType::Tuple),
            boxed.clone().prop_map(CqlType::List),
            boxed.clone().prop_map(CqlType::Set),
            boxed.clone().prop_map(CqlType::Frozen),
            (boxed.clone(), 1..3_u16).prop_map(|(of, len)| CqlType::Vector(of, len)),
            boxed.clone().prop_map(|of| user(*of)),
            (boxed.clone(), boxed).prop_map(|(key, value)| CqlType::Map(key, value)),
        ]
    });
    prop_oneof![scalar_kind(), Just(CqlType::Duration), nested]
}

/// Any value of a type. The only NaN generated is the one that CQL can express.
fn value(kind: &CqlType) -> BoxedStrategy<Value> {
    match kind.thawed() {
        CqlType::Ascii => "[ -~]{0,6}".prop_map(Value::Text).boxed(),
        CqlType::Text => "[ab'\"\\\\,:{}()\\[\\]\n☃]{0,6}".prop_map(Value::Text).boxed(),
        CqlType::Bigint => any::<i64>().prop_map(Value::Bigint).boxed(),
        CqlType::Timestamp => any::<i64>().prop_map(Value::Timestamp).boxed(),
        CqlType::Int => any::<i32>().prop_map(Value::Int).boxed(),
        CqlType::Tinyint => any::<i8>().prop_map(Value::Tinyint).boxed(),
        CqlType::Smallint => any::<i16>().prop_map(Value::Smallint).boxed(),
        CqlType::Boolean => any::<bool>().prop_map(Value::Boolean).boxed(),
        CqlType::Blob => {
            let bytes = prop::collection::vec(any::<u8>(), 0..6);
            bytes.prop_map(|bytes| Value::Blob(Bytes::from(bytes))).boxed()
        }
        CqlType::Double => {
            let number = prop_oneof![any::<f64>(), Just(0.0), Just(f64::INFINITY)];
            let number = number.prop_map(|it| if it.is_nan() { f64::NAN } else { it });
            number.prop_map(Value::Double).boxed()
        }
        CqlType::Float => {
            let number = prop_oneof![any::<f32>(), Just(-0.0), Just(f32::NEG_INFINITY)];
            let number = number.prop_map(|it| if it.is_nan() { f32::NAN } else { it });
            number.prop_map(Value::Float).boxed()
        }
        CqlType::Inet => any::<IpAddr>().prop_map(Value::Inet).boxed(),
        CqlType::Uuid => any::<u128>().prop_map(|id| Value::Uuid(Uuid::from_u128(id))).boxed(),
        CqlType::Timeuuid => any::<u128>()
            .prop_map(|id| Value::Uuid(Uuid::from_u128(id & !(0xf << 76) | 1 << 76)))
            .boxed(),
        CqlType::Varint => any::<i128>().prop_map(|it| Value::Varint(it.into())).boxed(),
        CqlType::Decimal => (any::<i64>(), -40..40_i32)
            .prop_map(|(unscaled, scale)| {
                let text = format!("{unscaled}E{scale}");
                Value::parse(&CqlType::Decimal, &text).expect("a decimal")
            })
            .boxed(),
        CqlType::Date => any::<i32>().prop_map(Value::Date).boxed(),
        CqlType::Time => (0..NANOS_PER_DAY).prop_map(Value::Time).boxed(),
        CqlType::Duration => (0..i32::MAX, 0..i32::MAX, 0..i64::MAX, any::<bool>())
            .prop_map(|(months, days, nanos, is_negative)| {
                let sign = if is_negative { -1 } else { 1 };
                let duration = Duration::new(sign * months, sign * days, i64::from(sign) * nanos);
                Value::Duration(duration.expect("its numbers have one sign"))
            })
            .boxed(),
        CqlType::List(of) => prop::collection::vec(value(of), 0..4).prop_map(Value::List).boxed(),
        CqlType::Set(of) => prop::collection::vec(value(of), 0..4).prop_map(Value::Set).boxed(),
        CqlType::Map(key, of) => {
            prop::collection::vec((value(key), value(of)), 0..4).prop_map(Value::Map).boxed()
        }
        CqlType::Tuple(of) => {
            let fields: Vec<_> = of.iter().map(|of| prop::option::of(value(of))).collect();
            fields.prop_map(Value::Tuple).boxed()
        }
        CqlType::Vector(of, len) => {
            prop::collection::vec(value(of), usize::from(*len)).prop_map(Value::List).boxed()
        }
        CqlType::User(user) => {
            let fields: Vec<_> = user.kinds.iter().map(|of| prop::option::of(value(of))).collect();
            let names = user.names.clone();
            fields.prop_map(move |of| Value::User(names.iter().cloned().zip(of).collect())).boxed()
        }
        CqlType::Frozen(_) | CqlType::Counter => unreachable!("the type is thawed"),
    }
}
