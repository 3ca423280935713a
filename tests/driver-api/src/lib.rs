//! A program written against the released driver. The test is that it compiles.
//!
//! Applications match on these enums without a wildcard, so a new variant or field breaks their
//! builds. If this crate stops compiling, do not change it: undo the change to the driver or to
//! `types`, and put the new thing beside the old one.

use driver::types::collection::ListError;
use driver::types::key::KeyError;
use driver::types::native::LiteralForm;
use driver::types::{LiteralError, Order, TypeError, ValueError};
use driver::{
    BindError, ConnectError, Consistency, CqlType, ExecuteError, ReadError, ServerError,
    ServerErrorKind, Session, TableError, TokenError, Value,
};

/// Connects, prepares, binds, executes and reads a column.
///
/// # Errors
/// Whatever the driver returns.
pub async fn read_one(host: &str) -> Result<Option<Value>, Box<dyn std::error::Error>> {
    let session = Session::builder().contact(host).connect().await?;
    let read = session.prepare("SELECT v FROM k.t WHERE k = ?").await?;
    let answer = session.execute(read.bind(&[Some(Value::Int(1))])?.at(Consistency::All)).await?;
    Ok(answer.rows.first().map(|row| row.find("v")).transpose()?.flatten())
}

/// Builds a [`ServerError`] from its fields, as an application's tests do.
pub fn server_error(kind: ServerErrorKind) -> ExecuteError {
    Box::new(ServerError { node: None, kind, message: String::new() }).into()
}

/// Matches [`CqlType`] without a wildcard.
pub fn match_cql_type(value: &CqlType) {
    match value {
        CqlType::Ascii
        | CqlType::Bigint
        | CqlType::Blob
        | CqlType::Boolean
        | CqlType::Double
        | CqlType::Float
        | CqlType::Int
        | CqlType::Inet
        | CqlType::Timestamp
        | CqlType::Timeuuid
        | CqlType::Text
        | CqlType::Uuid
        | CqlType::List(_)
        | CqlType::Set(_)
        | CqlType::Map(_, _)
        | CqlType::Frozen(_)
        | CqlType::Tinyint
        | CqlType::Smallint
        | CqlType::Varint
        | CqlType::Decimal
        | CqlType::Date
        | CqlType::Time
        | CqlType::Duration
        | CqlType::Tuple(_)
        | CqlType::Vector(_, _)
        | CqlType::User(_) => {}
    }
}

/// Matches [`Value`] without a wildcard.
pub fn match_value(value: &Value) {
    match value {
        Value::Bigint(_)
        | Value::Blob(_)
        | Value::Boolean(_)
        | Value::Double(_)
        | Value::Float(_)
        | Value::Int(_)
        | Value::Inet(_)
        | Value::Text(_)
        | Value::Timestamp(_)
        | Value::Uuid(_)
        | Value::List(_)
        | Value::Set(_)
        | Value::Map(_)
        | Value::Tinyint(_)
        | Value::Smallint(_)
        | Value::Varint(_)
        | Value::Decimal(_)
        | Value::Date(_)
        | Value::Time(_)
        | Value::Duration(_)
        | Value::Tuple(_)
        | Value::User(_) => {}
    }
}

/// Matches [`Consistency`] without a wildcard.
pub fn match_consistency(value: &Consistency) {
    match value {
        Consistency::Any
        | Consistency::One
        | Consistency::Two
        | Consistency::Three
        | Consistency::Quorum
        | Consistency::All
        | Consistency::LocalQuorum
        | Consistency::EachQuorum
        | Consistency::Serial
        | Consistency::LocalSerial
        | Consistency::LocalOne => {}
    }
}

/// Matches [`KeyError`] without a wildcard.
pub fn match_key_error(value: &KeyError) {
    match value {
        KeyError::Truncated
        | KeyError::Escape { byte: _ }
        | KeyError::Mark { kind: _, byte: _ }
        | KeyError::Form { kind: _ }
        | KeyError::NoOrder { kind: _ }
        | KeyError::TooDeep => {}
    }
}

/// Matches [`ListError`] without a wildcard.
pub fn match_list_error(value: &ListError) {
    match value {
        ListError::Index { index: _, len: _ } | ListError::Value(_) => {}
    }
}

/// Matches [`LiteralError`] without a wildcard.
pub fn match_literal_error(value: &LiteralError) {
    match value {
        LiteralError::Malformed { kind: _, text: _ }
        | LiteralError::OutOfRange { kind: _, text: _ }
        | LiteralError::Collection { kind: _ } => {}
    }
}

/// Matches [`LiteralForm`] without a wildcard.
pub fn match_literal_form(value: &LiteralForm) {
    match value {
        LiteralForm::Boolean
        | LiteralForm::Integer
        | LiteralForm::Float
        | LiteralForm::Text
        | LiteralForm::Blob
        | LiteralForm::Uuid
        | LiteralForm::Duration => {}
    }
}

/// Matches [`Order`] without a wildcard.
pub fn match_order(value: &Order) {
    match value {
        Order::Ascending | Order::Descending => {}
    }
}

/// Matches [`ReadError`] without a wildcard.
pub fn match_read_error(value: &ReadError) {
    match value {
        ReadError::NoColumn { name: _ }
        | ReadError::UnknownType { column: _ }
        | ReadError::Malformed { column: _, source: _ } => {}
    }
}

/// Matches [`TypeError`] without a wildcard.
pub fn match_type_error(value: &TypeError) {
    match value {
        TypeError::Unknown { name: _ }
        | TypeError::Malformed { expected: _, at: _ }
        | TypeError::TooDeep
        | TypeError::TooManyFields
        | TypeError::NoDimensions { given: _ }
        | TypeError::TooManyDimensions { given: _ } => {}
    }
}

/// Matches [`ValueError`] without a wildcard.
pub fn match_value_error(value: &ValueError) {
    match value {
        ValueError::Length { kind: _, expected: _, len: _ }
        | ValueError::NotUtf8 { at: _ }
        | ValueError::NotAscii { at: _ }
        | ValueError::NotBoolean { byte: _ }
        | ValueError::NotTimeBased { version: _ }
        | ValueError::NotTimeOfDay { nanos: _ }
        | ValueError::Duration
        | ValueError::TooManyDigits { kind: _, max: _ }
        | ValueError::NoOrder { kind: _ }
        | ValueError::Empty { kind: _ }
        | ValueError::Truncated { kind: _ }
        | ValueError::Trailing { kind: _, len: _ }
        | ValueError::NoField { kind: _, field: _ }
        | ValueError::NegativeCount { kind: _, count: _ }
        | ValueError::NullElement { kind: _ }
        | ValueError::Mismatch { kind: _, value: _ }
        | ValueError::TooLarge { kind: _ }
        | ValueError::TooDeep => {}
    }
}

/// Names every released variant of [`BindError`], which may gain more.
pub fn is_released_bind_error(value: &BindError) -> bool {
    matches!(
        value,
        BindError::Count { wanted: _, given: _ }
            | BindError::UnknownType { marker: _ }
            | BindError::Value { marker: _, source: _ }
    )
}

/// Names every released variant of [`ConnectError`], which may gain more.
pub fn is_released_connect_error(value: &ConnectError) -> bool {
    matches!(
        value,
        ConnectError::NoContact
            | ConnectError::Unresolved { hosts: _ }
            | ConnectError::Unreachable { hosts: _, why: _ }
            | ConnectError::Refused { hosts: _, error: _ }
            | ConnectError::Metadata { hosts: _, why: _ }
    )
}

/// Names every released variant of [`ExecuteError`], which may gain more.
pub fn is_released_execute_error(value: &ExecuteError) -> bool {
    matches!(
        value,
        ExecuteError::Server(_)
            | ExecuteError::NotConnected { why: _ }
            | ExecuteError::Lost { node: _, why: _ }
            | ExecuteError::Silent { node: _, waited: _ }
            | ExecuteError::Malformed { why: _ }
            | ExecuteError::Unsent { why: _ }
            | ExecuteError::Keyspace { why: _ }
            | ExecuteError::NotAgreed { why: _ }
    )
}

/// Names every released variant of [`ServerErrorKind`], which may gain more.
pub fn is_released_server_error_kind(value: &ServerErrorKind) -> bool {
    matches!(
        value,
        ServerErrorKind::Syntax
            | ServerErrorKind::Invalid
            | ServerErrorKind::Config
            | ServerErrorKind::Unauthorized
            | ServerErrorKind::Authentication
            | ServerErrorKind::AlreadyExists { keyspace: _, table: _ }
            | ServerErrorKind::Bootstrapping
            | ServerErrorKind::Overloaded
            | ServerErrorKind::Unavailable { level: _, required: _, alive: _ }
            | ServerErrorKind::ReadTimeout { level: _, required: _, received: _ }
            | ServerErrorKind::WriteTimeout { level: _, required: _, received: _ }
            | ServerErrorKind::ReadFailure { level: _, required: _, received: _, failed: _ }
            | ServerErrorKind::WriteFailure { level: _, required: _, received: _, failed: _ }
            | ServerErrorKind::Truncate
            | ServerErrorKind::Protocol
            | ServerErrorKind::Server
            | ServerErrorKind::Other { code: _ }
    )
}

/// Names every released variant of [`TableError`], which may gain more.
pub fn is_released_table_error(value: &TableError) -> bool {
    matches!(
        value,
        TableError::Name { name: _, why: _ }
            | TableError::NoTable { table: _ }
            | TableError::NoSiblings { table: _ }
            | TableError::Key { table: _, why: _ }
            | TableError::Type { table: _, type_name: _, why: _ }
            | TableError::AnotherKey { column: _ }
            | TableError::Outdated { table: _ }
            | TableError::Read { table: _, source: _ }
            | TableError::Write { table: _, source: _ }
            | TableError::Value { table: _, type_name: _, why: _, was_written: _ }
    )
}

/// Names every released variant of [`TokenError`], which may gain more.
pub fn is_released_token_error(value: &TokenError) -> bool {
    matches!(value, TokenError::Digits | TokenError::Version { version: _ } | TokenError::Malformed)
}
