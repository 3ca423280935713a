//! TLS, login and permissions.
