//! TLS, login and permissions.

mod admin_port;
mod certificates;
mod driver;
mod drivers;
mod login;
mod manual;
mod nodes;
mod permissions;
mod shell;
