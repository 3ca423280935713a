//! All tests with an upper limit on the time that something takes. They run alone and last.
//!
//! The limits in other modules only end hangs, and must hold on a slow and busy machine.

mod containers;
mod kills;
mod locks;
mod proxy;
mod slow;
mod startup;
mod timeouts;
