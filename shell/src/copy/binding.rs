//! Collects the values of a statement's markers, some of which stay unset.

use bytes::Bytes;
use driver::{BindError, ExecuteError, Prepared, Request};

use super::writer::unsent;

/// The values of the markers so far, in the order of the statement.
#[derive(Debug, Default)]
pub(super) struct Binding {
    values: Vec<(usize, Option<Bytes>)>,
    markers: usize,
}

impl Binding {
    /// Binds the next markers. `None` binds null.
    pub(super) fn push(&mut self, values: impl IntoIterator<Item = Option<Bytes>>) {
        for value in values {
            self.values.push((self.markers, value));
            self.markers += 1;
        }
    }

    /// Binds the next markers. `None` leaves one unset.
    pub(super) fn push_present(&mut self, values: impl IntoIterator<Item = Option<Bytes>>) {
        for value in values {
            self.values.extend(value.map(|value| (self.markers, Some(value))));
            self.markers += 1;
        }
    }

    /// Returns the request, unless the statement has another number of markers.
    pub(super) fn bind(self, statement: &Prepared) -> Result<Request, ExecuteError> {
        let wanted = statement.markers().len();
        if wanted != self.markers {
            return Err(unsent(&BindError::Count { wanted, given: self.markers }));
        }
        statement.bind_sparse(self.values).map_err(|error| unsent(&error))
    }
}
