//! A causal-length set CRDT, stored in one `map<…, int>` column. Removals survive concurrent
//! writes.
//!
//! Each element maps to the total number of times that it was added and removed. An odd count means
//! present, and an even count means removed. A merge takes the larger count. So a removal wins over
//! the addition that it has seen, and an element can be added again.
//!
//! Source: W. Yu and S. Rostad, *A low-cost set CRDT based on causal lengths*, 2020.

use std::collections::{BTreeMap, BTreeSet};

use scylla::cluster::metadata::{CollectionType, ColumnType};
use scylla::deserialize::value::DeserializeValue;
use scylla::deserialize::{DeserializationError, FrameSlice, TypeCheckError};
use scylla::serialize::SerializationError;
use scylla::serialize::value::SerializeValue;
use scylla::serialize::writers::{CellWriter, WrittenCellProof};

use super::Union;

/// A set that records its edits, so that adding a present element outlives a concurrent removal.
///
/// With [`change`](crate::RowRef::change) on a merge table, it loses no addition. Its column is
/// then a `set<V>` or a `map<V, int>`, and removed elements take no space.
///
/// Otherwise it needs a `map<V, int>`, in which removed elements stay. Siblings are merged by the
/// greater count. An addition is therefore lost if a sibling has removed the element more often,
/// for example because a delete or an expiry has restarted the counts.
///
/// ```
/// use starling_driver::resolve::{CausalSet, Union};
///
/// let mut mine = CausalSet::from_iter(["tea", "milk"]);
/// let mut theirs = mine.clone();
/// mine.remove(&"tea");                  // this removal is concurrent …
/// theirs.insert("bread");               // … with this insertion
/// mine.unite(theirs);
/// assert_eq!(mine.iter().collect::<Vec<_>>(), [&"bread", &"milk"]);
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CausalSet<V>(BTreeMap<V, i32>);

impl<V: Ord> CausalSet<V> {
    /// Creates an empty set.
    ///
    /// ```
    /// use starling_driver::resolve::CausalSet;
    ///
    /// let mut cart = CausalSet::new();
    /// assert!(cart.insert("tea"));
    /// ```
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds an element. Returns `true` if it was absent.
    ///
    /// ```
    /// use starling_driver::resolve::CausalSet;
    ///
    /// let mut cart = CausalSet::from_iter(["tea"]);
    /// assert!(cart.insert("milk"));
    /// assert!(!cart.insert("tea"));
    /// ```
    pub fn insert(&mut self, element: V) -> bool {
        let length = self.0.entry(element).or_default();
        let is_new = !is_in(*length);
        // Adding a present element counts too, so that it outlives a concurrent removal.
        *length = length.saturating_add(if is_new { 1 } else { 2 });
        is_new
    }

    /// Removes an element. Returns `true` if it was present.
    ///
    /// ```
    /// use starling_driver::resolve::CausalSet;
    ///
    /// let mut cart = CausalSet::from_iter(["tea"]);
    /// assert!(cart.remove(&"tea"));
    /// assert!(!cart.remove(&"milk"));
    /// ```
    pub fn remove(&mut self, element: &V) -> bool {
        let Some(length) = self.0.get_mut(element).filter(|length| is_in(**length)) else {
            return false;
        };
        // `i32::MAX` is odd and cannot be incremented, so such an element stays in the set.
        let next = length.checked_add(1);
        *length = next.unwrap_or(*length);
        next.is_some()
    }

    /// Whether the set contains an element.
    ///
    /// ```
    /// use starling_driver::resolve::CausalSet;
    ///
    /// let mut cart = CausalSet::from_iter(["tea", "milk"]);
    /// cart.remove(&"tea");
    /// assert!(cart.contains(&"milk") && !cart.contains(&"tea"));
    /// ```
    pub fn contains(&self, element: &V) -> bool {
        self.0.get(element).copied().is_some_and(is_in)
    }

    /// The elements, in order.
    ///
    /// ```
    /// use starling_driver::resolve::CausalSet;
    ///
    /// let cart = CausalSet::from_iter(["tea", "milk"]);
    /// assert_eq!(cart.iter().copied().collect::<Vec<_>>(), ["milk", "tea"]);
    /// ```
    pub fn iter(&self) -> impl Iterator<Item = &V> {
        self.0.iter().filter(|(_, length)| is_in(**length)).map(|(element, _)| element)
    }

    /// How many elements there are.
    ///
    /// ```
    /// use starling_driver::resolve::CausalSet;
    ///
    /// let mut cart = CausalSet::from_iter(["tea", "milk"]);
    /// cart.remove(&"tea");
    /// assert_eq!(cart.len(), 1);
    /// ```
    pub fn len(&self) -> usize {
        self.iter().count()
    }

    /// Whether the set is empty.
    ///
    /// ```
    /// use starling_driver::resolve::CausalSet;
    ///
    /// let mut cart = CausalSet::from_iter(["tea"]);
    /// cart.remove(&"tea");
    /// assert!(cart.is_empty());
    /// ```
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// Whether an element with this count is present.
pub(crate) fn is_in(length: i32) -> bool {
    length % 2 == 1
}

fn is_set(kind: &ColumnType<'_>) -> bool {
    matches!(kind, ColumnType::Collection { typ: CollectionType::Set(_), .. })
}

impl<V> Default for CausalSet<V> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<V: Ord> FromIterator<V> for CausalSet<V> {
    fn from_iter<I: IntoIterator<Item = V>>(elements: I) -> Self {
        Self(elements.into_iter().map(|element| (element, 1)).collect())
    }
}

impl<V: Ord> Union for CausalSet<V> {
    fn unite(&mut self, other: Self) {
        super::each_key(super::greatest)(&mut self.0, other.0);
    }
}

impl<V: SerializeValue> SerializeValue for CausalSet<V> {
    fn serialize<'b>(
        &self,
        kind: &ColumnType<'_>,
        writer: CellWriter<'b>,
    ) -> Result<WrittenCellProof<'b>, SerializationError> {
        // `change` asks for the counts even if the column is a set.
        if is_set(kind) {
            let why = "a CausalSet in a set column needs change()";
            return Err(SerializationError::new(std::io::Error::other(why)));
        }
        self.0.serialize(kind, writer)
    }
}

impl<'frame, 'metadata, V> DeserializeValue<'frame, 'metadata> for CausalSet<V>
where
    V: DeserializeValue<'frame, 'metadata> + Ord,
{
    fn type_check(kind: &ColumnType<'_>) -> Result<(), TypeCheckError> {
        if is_set(kind) {
            BTreeSet::<V>::type_check(kind)
        } else {
            BTreeMap::<V, i32>::type_check(kind)
        }
    }

    /// Null decodes as the empty set, as for any non-frozen collection.
    fn deserialize(
        kind: &'metadata ColumnType<'metadata>,
        bytes: Option<FrameSlice<'frame>>,
    ) -> Result<Self, DeserializationError> {
        if is_set(kind) {
            let elements = Option::<BTreeSet<V>>::deserialize(kind, bytes)?;
            return Ok(elements.into_iter().flatten().collect());
        }
        Option::<BTreeMap<V, i32>>::deserialize(kind, bytes)
            .map(|map| Self(map.unwrap_or_default()))
    }
}
