//! Where a row lives: its replicas and stand-ins, which of them count, and which are fast.

pub(super) mod availability;
pub(super) mod latency;

pub(super) mod drive {
    pub(in crate::coord) mod plan_cache;
    pub(in crate::coord) mod replica_plan;
}
