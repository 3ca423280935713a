//! TLS, login and permissions.

mod drivers;
mod manual;
mod permissions;
