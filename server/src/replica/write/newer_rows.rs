//! A replica's side of the read before a write: it returns only the rows in which it has seen a
//! write that the coordinator has not.

use bytes::Bytes;
use repair::version::{Siblings, VersionVector};

use crate::faults::plant;
use crate::replica::{FetchFailure, Reader, Replica};
use crate::row_list::RowList;
use crate::store::engine::RowSpan;

impl Replica {
    /// Whether one seek shows that none of these rows exists. A fenced replica cannot tell.
    pub fn lacks_all<'k>(&self, keys: impl Iterator<Item = &'k [u8]>) -> bool {
        RowSpan::of(keys, self.faults)
            .is_some_and(|span| !self.is_fenced() && self.engine.is_vacant(&span))
    }
}

impl Reader<'_> {
    /// Returns an encoded row of a siblings table or a merge table, and its version vector.
    ///
    /// # Errors
    /// [`FetchFailure`] if the row is unreadable or the replica is fenced.
    pub fn row_and_vector(
        &self,
        key: &[u8],
    ) -> Result<Option<(Bytes, VersionVector)>, FetchFailure> {
        if self.replica.is_fenced() {
            return Err(FetchFailure);
        }
        let Some(row) = self.get(key)? else { return Ok(None) };
        match Siblings::decode_vector(&row) {
            Ok(vector) => Ok(Some((row, vector))),
            Err(error) => Err(self.replica.counters.damaged(key, &error)),
        }
    }

    /// Takes a [`RowList`] of keys and encoded version vectors, which may be left out. Returns a
    /// list of the rows that these vectors do not include. The limit of [`Reader::within`] applies
    /// to that list together with the row that is being compared.
    ///
    /// # Errors
    /// As [`Reader::row_and_vector`], or the list is malformed.
    pub fn newer_rows(&self, known: &[u8]) -> Result<Bytes, FetchFailure> {
        let mut newer = RowList::default();
        let are_new = self.replica.lacks_all(RowList::keys(known));
        for entry in RowList::entries(known) {
            let (key, known) = entry.ok_or(FetchFailure)?;
            let found = if are_new { None } else { self.row_and_vector(key)? };
            let Some((row, vector)) = found else { continue };
            let is_known = VersionVector::decode(known).is_ok_and(|known| {
                let mut is_included = known.includes(&vector);
                plant!(self.replica.faults, CompareActorsOnly, {
                    is_included |= vector.actors().all(|actor| known.counter(actor) > 0);
                });
                is_included
            });
            if is_known {
                // A row that is not sent no longer counts against the limit.
                self.release(row.len());
            } else {
                newer.push(key, &row);
            }
        }
        Ok(newer.into_body())
    }
}
