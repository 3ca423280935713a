//! TLS, login and permissions.

mod admin_port;
mod certificates;
mod drivers;
mod login;
mod manual;
mod nodes;
mod permissions;
