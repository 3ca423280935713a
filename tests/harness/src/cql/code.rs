//! The error codes of the native protocol.

/// An unexpected failure.
pub const SERVER_ERROR: i32 = 0x0000;
/// The request violates the protocol.
pub const PROTOCOL_ERROR: i32 = 0x000A;
/// The login failed.
pub const BAD_CREDENTIALS: i32 = 0x0100;
/// Too few replicas are live.
pub const UNAVAILABLE: i32 = 0x1000;
/// The node cannot take the request now.
pub const OVERLOADED: i32 = 0x1001;
/// The node does not serve yet.
pub const BOOTSTRAPPING: i32 = 0x1002;
/// Too few replicas acknowledged in time.
pub const WRITE_TIMEOUT: i32 = 0x1100;
/// Too few replicas responded in time.
pub const READ_TIMEOUT: i32 = 0x1200;
/// The statement does not parse.
pub const SYNTAX: i32 = 0x2000;
/// The role lacks a permission.
pub const UNAUTHORIZED: i32 = 0x2100;
/// The statement parses but is rejected.
pub const INVALID: i32 = 0x2200;
/// An option of a definition is invalid.
pub const CONFIG: i32 = 0x2300;
/// The keyspace or table exists already.
pub const EXISTS: i32 = 0x2400;
/// The node does not know the statement id.
pub const UNPREPARED: i32 = 0x2500;
