//! Causal contexts: opaque records of which versions of a row a client has seen.

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;
use scylla::deserialize::value::DeserializeValue;
use scylla::deserialize::{DeserializationError, FrameSlice, TypeCheckError};
use scylla::frame::response::result::ColumnType;
use scylla::serialize::SerializationError;
use scylla::serialize::value::SerializeValue;
use scylla::serialize::writers::{CellWriter, WrittenCellProof};

/// The causal context of one row. Every read and write returns one. A later write that sends it
/// back replaces exactly the versions that it covers.
///
/// The bytes are sealed by the cluster and are opaque to the client. A context is valid for one
/// row, and for half of the nodes' `gc.age` (five days by default).
///
/// ```
/// use starling_driver::Context;
///
/// // A write with the empty context becomes a sibling of all existing versions.
/// assert!(Context::nothing().is_nothing());
/// // A context can be stored between a read and a write, for example in a web form.
/// let kept = Context::from_bytes(vec![1, 2, 3]);
/// assert_eq!(kept.to_string(), "010203");
/// assert_eq!("010203".parse(), Ok(kept));
/// ```
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Context(Bytes);

impl Context {
    /// Returns the empty context, which covers no versions.
    ///
    /// ```
    /// use starling_driver::Context;
    ///
    /// assert_eq!(Context::nothing(), Context::default());
    /// ```
    pub fn nothing() -> Self {
        Self::default()
    }

    /// Creates a context from the bytes of [`Context::as_bytes`] or of a `context()` column.
    ///
    /// ```
    /// use starling_driver::Context;
    ///
    /// let context = Context::from_bytes(vec![1, 2, 3]);
    /// assert!(!context.is_nothing());
    /// ```
    pub fn from_bytes(bytes: impl Into<Bytes>) -> Self {
        Self(bytes.into())
    }

    /// Returns the bytes. The empty context has none.
    ///
    /// ```
    /// use starling_driver::Context;
    ///
    /// assert_eq!(Context::from_bytes(vec![1, 2, 3]).as_bytes(), [1, 2, 3]);
    /// assert!(Context::nothing().as_bytes().is_empty());
    /// ```
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Whether this is the empty context.
    ///
    /// ```
    /// use starling_driver::Context;
    ///
    /// assert!(Context::nothing().is_nothing());
    /// assert!(!Context::from_bytes(vec![1, 2, 3]).is_nothing());
    /// ```
    pub fn is_nothing(&self) -> bool {
        self.0.is_empty()
    }

    /// The bytes to bind.
    pub(crate) fn bytes(&self) -> Bytes {
        self.0.clone()
    }
}

/// The text of a [`Context`] is not valid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid context: expected pairs of hexadecimal digits")]
#[non_exhaustive]
pub struct ContextError;

/// Formats a context as hexadecimal digits, like the Python package.
impl fmt::Display for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(&self.0))
    }
}

impl FromStr for Context {
    type Err = ContextError;

    fn from_str(text: &str) -> Result<Self, ContextError> {
        hex::decode(text).map(Self::from_bytes).map_err(|_| ContextError)
    }
}

/// Binds a context to `USING CONTEXT ?`.
impl SerializeValue for Context {
    fn serialize<'b>(
        &self,
        typ: &ColumnType<'_>,
        writer: CellWriter<'b>,
    ) -> Result<WrittenCellProof<'b>, SerializationError> {
        SerializeValue::serialize(&self.as_bytes(), typ, writer)
    }
}

/// Reads the result of `context()`.
impl<'frame, 'metadata> DeserializeValue<'frame, 'metadata> for Context {
    fn type_check(typ: &ColumnType<'_>) -> Result<(), TypeCheckError> {
        <Vec<u8> as DeserializeValue<'frame, 'metadata>>::type_check(typ)
    }

    fn deserialize(
        typ: &'metadata ColumnType<'metadata>,
        value: Option<FrameSlice<'frame>>,
    ) -> Result<Self, DeserializationError> {
        // A copy, so that a stored context does not keep the whole response in memory.
        Vec::<u8>::deserialize(typ, value).map(Self::from_bytes)
    }
}

impl fmt::Debug for Context {
    /// Shows only the first bytes, which is enough to tell two contexts apart in a log.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const SHOWN: usize = 8;
        write!(f, "Context(0x{}", hex::encode(&self.0[..SHOWN.min(self.0.len())]))?;
        let rest = self.0.len().saturating_sub(SHOWN);
        if rest > 0 { write!(f, "… {rest} more)") } else { write!(f, ")") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_truncates_a_long_context() {
        assert_eq!(format!("{:?}", Context::nothing()), "Context(0x)");
        let long = Context::from_bytes(vec![0xAB; 10]);
        assert_eq!(format!("{long:?}"), "Context(0xabababababababab… 2 more)");
    }
}
