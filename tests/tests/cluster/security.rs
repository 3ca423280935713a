//! TLS, login and permissions.

mod permissions;
