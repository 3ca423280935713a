//! The read-merge-write loop, which repeats while there are concurrent writes.

use super::place::RowAccess;
use super::{TableError, TypedRow};
use crate::pace::Backoff;
use crate::{Context, Versions};

/// Reads the row, retrying transient errors.
pub(super) async fn read<T: TypedRow>(
    place: &mut RowAccess<'_>,
) -> Result<Versions<T>, TableError> {
    let mut pace = Backoff::default();
    loop {
        match place.read().await {
            Err(error) if error.is_passing() && pace.wait().await => {}
            outcome => return outcome,
        }
    }
}

/// Writes a value with the context `seen`, then merges concurrent writes until one version is left.
pub(super) async fn settle<T: TypedRow>(
    place: &mut RowAccess<'_>,
    mut value: T,
    mut seen: Context,
    mut merge: impl FnMut(Versions<T>) -> T,
) -> Result<Versions<T>, TableError> {
    let mut pace = Backoff::default();
    let mut done = None;
    loop {
        let left = match (write(place, &value, &seen).await, done) {
            (Ok(left), _) => left,
            // The value is already stored, and an error would make the caller store it again. Only
            // the write that merges the siblings has failed.
            (Err(_), Some(left)) => return Ok(left),
            (Err(error), None) => return Err(error),
        };
        if !left.is_conflict() || !pace.wait().await {
            return Ok(left);
        }
        // The other writer may have resolved the conflict during the backoff. If this read fails,
        // the write has still succeeded.
        let context = left.context().clone();
        let now = match place.read_after(&context).await {
            Ok(now) if now.is_conflict() => now,
            Ok(now) => return Ok(now),
            Err(_) => return Ok(left),
        };
        seen = now.context().clone();
        value = merge(now);
        done = Some(left);
    }
}

/// Writes the row, retrying transient errors after which nothing was written.
async fn write<T: TypedRow>(
    place: &mut RowAccess<'_>,
    value: &T,
    seen: &Context,
) -> Result<Versions<T>, TableError> {
    let mut pace = Backoff::default();
    loop {
        match place.write(value, seen).await {
            Err(error) if error.is_passing() && error.is_retry_safe() && pace.wait().await => {}
            outcome => return outcome,
        }
    }
}
