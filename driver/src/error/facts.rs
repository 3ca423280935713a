//! Accessors for the details of an error: the node, the consistency level and the replica counts.

use std::net::SocketAddr;

use types::Consistency;

use super::{ExecuteError, ServerErrorKind};

/// What the message of `Unavailable` contains if the cluster has too few members for the level.
const NEVER_MET: &str = "can never be met";

/// What the message of a `WriteTimeout` contains if a conditional statement has taken effect. Its
/// write type is then `SIMPLE` or `BATCH`, but [`ServerErrorKind`] has no write types.
const COMMITTED: [&str; 2] = ["the statement was applied", "the transaction is committed"];

impl ExecuteError {
    /// Returns the last node that was tried, if known.
    ///
    /// ```
    /// use std::time::Duration;
    /// use starling_driver::ExecuteError;
    ///
    /// let node = "127.0.0.1:9042".parse().ok();
    /// let error = ExecuteError::Silent { node, waited: Duration::from_secs(3) };
    /// assert_eq!(error.node(), node);
    /// ```
    pub fn node(&self) -> Option<SocketAddr> {
        match self {
            Self::Server(error) => error.node,
            Self::Lost { node, .. } | Self::Silent { node, .. } => *node,
            _ => None,
        }
    }

    /// Returns the consistency level that could not be met, if the node reported one.
    ///
    /// ```
    /// use starling_driver::{Consistency, ExecuteError, ServerError, ServerErrorKind};
    ///
    /// let kind =
    ///     ServerErrorKind::WriteTimeout { level: Consistency::Quorum, required: 2, received: 1 };
    /// let error =
    ///     ServerError { node: None, kind, message: "too few acknowledgements".to_owned() };
    /// let error = ExecuteError::from(Box::new(error));
    /// assert_eq!(error.level(), Some(Consistency::Quorum));
    /// assert_eq!((error.acknowledged(), error.required()), (Some(1), Some(2)));
    /// assert!(error.may_have_applied() && !error.is_retry_safe() && error.is_passing());
    /// ```
    pub fn level(&self) -> Option<Consistency> {
        self.kind().and_then(ServerErrorKind::level)
    }

    /// Returns how many replicas responded, if the node reported it. This is 0 for `Unavailable`.
    pub fn acknowledged(&self) -> Option<u32> {
        self.kind().and_then(ServerErrorKind::acknowledged)
    }

    /// Returns how many replicas the consistency level requires, if the node reported it.
    pub fn required(&self) -> Option<u32> {
        self.kind().and_then(ServerErrorKind::required)
    }

    /// Whether the write was certainly not applied, so that a retry cannot apply it twice. Reads
    /// are always safe to retry.
    ///
    /// ```
    /// use starling_driver::ExecuteError;
    ///
    /// assert!(ExecuteError::NotConnected { why: "refused".to_owned() }.is_retry_safe());
    /// assert!(!ExecuteError::Lost { node: None, why: "reset".to_owned() }.is_retry_safe());
    /// ```
    pub fn is_retry_safe(&self) -> bool {
        !self.may_have_applied()
    }

    /// Whether the error is transient: the request is valid, but nodes are down, slow or
    /// overloaded. A consistency level that the cluster's members can never meet is not transient.
    ///
    /// ```
    /// use starling_driver::ExecuteError;
    ///
    /// assert!(ExecuteError::NotConnected { why: "refused".to_owned() }.is_passing());
    /// assert!(!ExecuteError::Unsent { why: "too long".to_owned() }.is_passing());
    /// ```
    pub fn is_passing(&self) -> bool {
        match self {
            Self::Server(error) => error.kind.is_passing() && !self.is_never_met(),
            Self::NotConnected { .. } | Self::Lost { .. } | Self::Silent { .. } => true,
            Self::Malformed { .. }
            | Self::RowType { .. }
            | Self::Unsent { .. }
            | Self::Keyspace { .. }
            | Self::NotAgreed { .. } => false,
        }
    }

    /// Whether the cluster has too few members for the consistency level, even if all are up. The
    /// session returns this error after its [forming limit](crate::Session::set_forming_limit).
    ///
    /// ```
    /// use starling_driver::ExecuteError;
    ///
    /// assert!(!ExecuteError::NotConnected { why: "refused".to_owned() }.is_never_met());
    /// ```
    pub fn is_never_met(&self) -> bool {
        matches!(self, Self::Server(error)
            if matches!(error.kind, ServerErrorKind::Unavailable { .. })
                && error.message.contains(NEVER_MET))
    }

    /// Whether a conditional statement or a transaction has taken effect despite this error.
    pub(crate) fn is_committed(&self) -> bool {
        matches!(self, Self::Server(error)
            if matches!(error.kind, ServerErrorKind::WriteTimeout { .. })
                && COMMITTED.iter().any(|words| error.message.contains(words)))
    }

    fn kind(&self) -> Option<&ServerErrorKind> {
        match self {
            Self::Server(error) => Some(&error.kind),
            _ => None,
        }
    }
}

impl ServerErrorKind {
    /// Returns the consistency level of an unavailable, timeout or failure error.
    ///
    /// ```
    /// use starling_driver::{Consistency, ServerErrorKind};
    ///
    /// let kind = ServerErrorKind::Unavailable { level: Consistency::All, required: 3, alive: 2 };
    /// assert_eq!(kind.level(), Some(Consistency::All));
    /// assert_eq!((kind.acknowledged(), kind.required()), (Some(0), Some(3)));
    /// assert_eq!(ServerErrorKind::Syntax.level(), None);
    /// ```
    pub fn level(&self) -> Option<Consistency> {
        match self {
            Self::Unavailable { level, .. }
            | Self::ReadTimeout { level, .. }
            | Self::WriteTimeout { level, .. }
            | Self::ReadFailure { level, .. }
            | Self::WriteFailure { level, .. } => Some(*level),
            _ => None,
        }
    }

    /// Returns the required replica count of an unavailable, timeout or failure error.
    pub fn required(&self) -> Option<u32> {
        match self {
            Self::Unavailable { required, .. }
            | Self::ReadTimeout { required, .. }
            | Self::WriteTimeout { required, .. }
            | Self::ReadFailure { required, .. }
            | Self::WriteFailure { required, .. } => Some(*required),
            _ => None,
        }
    }

    /// Returns how many replicas responded, for a timeout or failure error. Returns 0 for
    /// `Unavailable`, because no replica was contacted.
    pub fn acknowledged(&self) -> Option<u32> {
        match self {
            Self::Unavailable { .. } => Some(0),
            Self::ReadTimeout { received, .. }
            | Self::WriteTimeout { received, .. }
            | Self::ReadFailure { received, .. }
            | Self::WriteFailure { received, .. } => Some(*received),
            _ => None,
        }
    }

    /// Whether errors of this kind can be transient. [`ExecuteError::is_passing`] decides for one.
    ///
    /// ```
    /// use starling_driver::ServerErrorKind;
    ///
    /// assert!(ServerErrorKind::Overloaded.is_passing());
    /// assert!(!ServerErrorKind::Syntax.is_passing());
    /// ```
    pub fn is_passing(&self) -> bool {
        matches!(
            self,
            Self::Bootstrapping
                | Self::Overloaded
                | Self::Unavailable { .. }
                | Self::ReadTimeout { .. }
                | Self::WriteTimeout { .. }
                | Self::ReadFailure { .. }
                | Self::WriteFailure { .. }
                | Self::Server
        )
    }
}
