//! The `ERROR` responses of the native protocol.
//!
//! An [`ErrorReply`] consists of an [`ErrorKind`] and a human-readable message. There is one kind
//! per error that a node sends, with the fields that drivers read. Drivers use the error code to
//! decide whether to retry, so the code is part of the contract and the message is not.
//!
//! Specification: native protocol v4, §9, and v5, §8. Version 5 adds failure reasons per replica.

use std::net::IpAddr;

use bytes::{BufMut, Bytes, BytesMut};
use types::Consistency;

use crate::frame::FramingError;
use crate::notation::{put_address, put_count, put_short_bytes, put_string, put_strings};
use crate::request::RequestError;
use crate::version::Version;

/// An error response to a client.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ErrorReply {
    /// The error code and its fields, which drivers act on.
    pub kind: ErrorKind,
    /// The human-readable message. It is truncated to 65 535 bytes when sent.
    pub message: String,
}

impl ErrorReply {
    /// Creates an error with a custom message.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into() }
    }

    /// Appends the body of an `ERROR`.
    pub(crate) fn put(&self, out: &mut BytesMut, version: Version) {
        out.put_i32(self.kind.code().number());
        put_string(out, &self.message);
        self.kind.put_fields(out, version);
    }
}

impl From<ErrorKind> for ErrorReply {
    /// Creates an error with the kind's default message.
    fn from(kind: ErrorKind) -> Self {
        let message = kind.to_string();
        Self { kind, message }
    }
}

impl From<RequestError> for ErrorReply {
    fn from(error: RequestError) -> Self {
        let kind = match error {
            // Clients close the connection on a protocol error, but this one is still usable.
            RequestError::TooLong { .. } => ErrorKind::Invalid,
            _ => ErrorKind::Protocol,
        };
        Self::new(kind, error.to_string())
    }
}

impl From<&FramingError> for ErrorReply {
    fn from(error: &FramingError) -> Self {
        Self::new(ErrorKind::Protocol, error.to_string())
    }
}

/// A protocol error code with its fields. `Display` gives the default message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum ErrorKind {
    #[error("internal error")]
    Server,
    #[error("protocol error")]
    Protocol,
    #[error("bad credentials")]
    BadCredentials,
    /// Too few replicas are live. The request was not executed.
    #[error("{consistency} needs {required} replicas, and {alive} are alive")]
    Unavailable { consistency: Consistency, required: u32, alive: u32 },
    /// The node is overloaded. The request was not executed.
    #[error("node is overloaded")]
    Overloaded,
    #[error("node is not ready yet")]
    IsBootstrapping,
    #[error("truncate failed")]
    Truncate,
    /// Too few replicas acknowledged in time. The write may still have been applied.
    #[error("{received} of {required} replicas acknowledged the write in time ({consistency})")]
    WriteTimeout { consistency: Consistency, received: u32, required: u32, write_type: WriteType },
    #[error("{received} of {required} replicas answered the read in time ({consistency})")]
    ReadTimeout {
        consistency: Consistency,
        received: u32,
        required: u32,
        /// Whether the replica that was asked for data, rather than a digest, responded.
        has_data: bool,
    },
    #[error("{failures} replicas failed; {received} of {required} answered ({consistency})")]
    ReadFailure {
        consistency: Consistency,
        received: u32,
        required: u32,
        failures: u32,
        /// The failed replicas and their reasons. Protocol v5 sends these instead of `failures`.
        reasons: Vec<(IpAddr, FailureReason)>,
        /// Whether the replica that was asked for data, rather than a digest, responded.
        has_data: bool,
    },
    #[error("function {keyspace}.{function} failed")]
    FunctionFailure { keyspace: String, function: String, argument_types: Vec<String> },
    /// Replicas responded to the write with an error. The write may still have been applied.
    #[error("{failures} replicas failed; {received} of {required} acknowledged ({consistency})")]
    WriteFailure {
        consistency: Consistency,
        received: u32,
        required: u32,
        failures: u32,
        /// The failed replicas and their reasons. Protocol v5 sends these instead of `failures`.
        reasons: Vec<(IpAddr, FailureReason)>,
        write_type: WriteType,
    },
    /// The statement is not valid CQL.
    #[error("syntax error")]
    Syntax,
    /// The user lacks the required permission.
    #[error("not authorized")]
    Unauthorized,
    /// The statement is syntactically valid, but cannot be executed.
    #[error("invalid request")]
    Invalid,
    /// The statement specifies invalid settings.
    #[error("invalid configuration")]
    Config,
    #[error("{} already exists", if table.is_empty() { keyspace } else { table })]
    AlreadyExists {
        keyspace: String,
        /// The table, or empty if the error is about the keyspace.
        table: String,
    },
    /// This node does not know the prepared statement. The client must prepare it again.
    #[error("statement is not prepared on this node")]
    Unprepared { id: Bytes },
}

impl ErrorKind {
    /// Returns the error code.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Server => ErrorCode::Server,
            Self::Protocol => ErrorCode::Protocol,
            Self::BadCredentials => ErrorCode::BadCredentials,
            Self::Unavailable { .. } => ErrorCode::Unavailable,
            Self::Overloaded => ErrorCode::Overloaded,
            Self::IsBootstrapping => ErrorCode::IsBootstrapping,
            Self::Truncate => ErrorCode::Truncate,
            Self::WriteTimeout { .. } => ErrorCode::WriteTimeout,
            Self::ReadTimeout { .. } => ErrorCode::ReadTimeout,
            Self::ReadFailure { .. } => ErrorCode::ReadFailure,
            Self::FunctionFailure { .. } => ErrorCode::FunctionFailure,
            Self::WriteFailure { .. } => ErrorCode::WriteFailure,
            Self::Syntax => ErrorCode::Syntax,
            Self::Unauthorized => ErrorCode::Unauthorized,
            Self::Invalid => ErrorCode::Invalid,
            Self::Config => ErrorCode::Config,
            Self::AlreadyExists { .. } => ErrorCode::AlreadyExists,
            Self::Unprepared { .. } => ErrorCode::Unprepared,
        }
    }

    /// Appends the fields that follow the message.
    fn put_fields(&self, out: &mut BytesMut, version: Version) {
        match self {
            Self::Unavailable { consistency, required, alive } => {
                put_counts(out, *consistency, &[*required, *alive]);
            }
            Self::WriteTimeout { consistency, received, required, write_type } => {
                put_counts(out, *consistency, &[*received, *required]);
                put_string(out, write_type.name());
                if version > Version::V4 && *write_type == WriteType::Cas {
                    // The number of contentions, which Starling does not count.
                    out.put_u16(0);
                }
            }
            Self::ReadTimeout { consistency, received, required, has_data } => {
                put_counts(out, *consistency, &[*received, *required]);
                out.put_u8(u8::from(*has_data));
            }
            Self::ReadFailure { consistency, received, required, failures, reasons, has_data } => {
                put_counts(out, *consistency, &[*received, *required]);
                put_failures(out, version, *failures, reasons);
                out.put_u8(u8::from(*has_data));
            }
            Self::FunctionFailure { keyspace, function, argument_types } => {
                put_string(out, keyspace);
                put_string(out, function);
                put_strings(out, argument_types);
            }
            Self::WriteFailure {
                consistency,
                received,
                required,
                failures,
                reasons,
                write_type,
            } => {
                put_counts(out, *consistency, &[*received, *required]);
                put_failures(out, version, *failures, reasons);
                put_string(out, write_type.name());
            }
            Self::AlreadyExists { keyspace, table } => {
                put_string(out, keyspace);
                put_string(out, table);
            }
            Self::Unprepared { id } => put_short_bytes(out, id),
            Self::Server
            | Self::Protocol
            | Self::BadCredentials
            | Self::Overloaded
            | Self::IsBootstrapping
            | Self::Truncate
            | Self::Syntax
            | Self::Unauthorized
            | Self::Invalid
            | Self::Config => {}
        }
    }
}

fn put_counts(out: &mut BytesMut, consistency: Consistency, counts: &[u32]) {
    out.put_u16(consistency.code());
    for count in counts {
        out.put_i32(i32::try_from(*count).unwrap_or(i32::MAX));
    }
}

fn put_failures(
    out: &mut BytesMut,
    version: Version,
    failures: u32,
    reasons: &[(IpAddr, FailureReason)],
) {
    if version == Version::V4 {
        return out.put_i32(i32::try_from(failures).unwrap_or(i32::MAX));
    }
    put_count(out, reasons.len());
    for (address, reason) in reasons {
        put_address(out, *address);
        out.put_u16(*reason as u16);
    }
}

/// Why a replica failed, with the reason codes of protocol v5.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u16)]
pub enum FailureReason {
    /// A reason without a code of its own.
    Unknown = 0x0000,
    /// The replica did not respond in time.
    Timeout = 0x0002,
}

/// The protocol's error codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(i32)]
pub enum ErrorCode {
    /// See [`ErrorKind::Server`].
    Server = 0x0000,
    /// See [`ErrorKind::Protocol`].
    Protocol = 0x000A,
    /// See [`ErrorKind::BadCredentials`].
    BadCredentials = 0x0100,
    /// See [`ErrorKind::Unavailable`].
    Unavailable = 0x1000,
    /// See [`ErrorKind::Overloaded`].
    Overloaded = 0x1001,
    /// See [`ErrorKind::IsBootstrapping`].
    IsBootstrapping = 0x1002,
    /// See [`ErrorKind::Truncate`].
    Truncate = 0x1003,
    /// See [`ErrorKind::WriteTimeout`].
    WriteTimeout = 0x1100,
    /// See [`ErrorKind::ReadTimeout`].
    ReadTimeout = 0x1200,
    /// See [`ErrorKind::ReadFailure`].
    ReadFailure = 0x1300,
    /// See [`ErrorKind::FunctionFailure`].
    FunctionFailure = 0x1400,
    /// See [`ErrorKind::WriteFailure`].
    WriteFailure = 0x1500,
    /// A node never sends this code.
    CdcWriteFailure = 0x1600,
    /// A node sends [`ErrorKind::WriteTimeout`] instead.
    CasWriteUnknown = 0x1700,
    /// See [`ErrorKind::Syntax`].
    Syntax = 0x2000,
    /// See [`ErrorKind::Unauthorized`].
    Unauthorized = 0x2100,
    /// See [`ErrorKind::Invalid`].
    Invalid = 0x2200,
    /// See [`ErrorKind::Config`].
    Config = 0x2300,
    /// See [`ErrorKind::AlreadyExists`].
    AlreadyExists = 0x2400,
    /// See [`ErrorKind::Unprepared`].
    Unprepared = 0x2500,
}

impl ErrorCode {
    /// The numeric code in a frame.
    pub fn number(self) -> i32 {
        self as i32
    }
}

/// The kind of write that failed. Drivers use it to decide whether to retry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum WriteType {
    /// One statement on one CQL partition.
    Simple,
    /// A logged batch whose log was written.
    Batch,
    /// An unlogged batch.
    UnloggedBatch,
    /// A counter update.
    Counter,
    /// The write to the batch log, which precedes a logged batch.
    BatchLog,
    /// A conditional write.
    Cas,
}

impl WriteType {
    /// The name in the protocol. Drivers fail on unknown names.
    pub fn name(self) -> &'static str {
        match self {
            Self::Simple => "SIMPLE",
            Self::Batch => "BATCH",
            Self::UnloggedBatch => "UNLOGGED_BATCH",
            Self::Counter => "COUNTER",
            Self::BatchLog => "BATCH_LOG",
            Self::Cas => "CAS",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_kinds_have_default_messages() {
        let kind =
            ErrorKind::Unavailable { consistency: Consistency::Quorum, required: 2, alive: 1 };
        assert_eq!(ErrorReply::from(kind).message, "QUORUM needs 2 replicas, and 1 are alive");
        let kind = ErrorKind::AlreadyExists { keyspace: "ks".into(), table: String::new() };
        assert_eq!(kind.to_string(), "ks already exists");
        let kind = ErrorKind::AlreadyExists { keyspace: "ks".into(), table: "t".into() };
        assert_eq!(kind.to_string(), "t already exists");
    }

    #[test]
    fn too_long_request_is_not_a_protocol_error() {
        let error = RequestError::TooLong { bytes: 20, bytes_max: 10 };
        assert_eq!(ErrorReply::from(error).kind, ErrorKind::Invalid);
        let error = RequestError::UnknownOpcode { opcode: 0x77 };
        assert_eq!(ErrorReply::from(error).kind, ErrorKind::Protocol);
    }
}
