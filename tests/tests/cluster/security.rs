//! TLS, login and permissions.

mod admin_port;
mod certificates;
mod driver;
mod login;
mod nodes;
mod permissions;
mod shell;
