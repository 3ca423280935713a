//! Acknowledged writes survive any number of SIGKILLs and power cuts, and are on disk before they
//! are acknowledged.

mod cells;
mod corruption;
mod disks;
mod kills;
mod load;
mod lone_damage;
mod power;
mod read_errors;
mod restored;
mod slow_disk;
mod stops;
mod syncs;
