//! Range reads: `page` merges the pages of one replica set, and `scan` crosses the ring.

pub(super) mod drive;
pub(super) mod evaluate;
pub(super) mod page;
pub(super) mod scan;
