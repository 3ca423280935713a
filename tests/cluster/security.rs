//! TLS, login and permissions.

mod admin_port;
mod audit;
mod backups;
mod certificates;
mod driver;
mod erase;
mod identities;
mod login;
mod nodes;
mod permissions;
mod rotation;
mod sessions;
mod shell;
