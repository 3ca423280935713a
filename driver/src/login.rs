//! A session's user name and password.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use scylla::authentication::{
    AuthError, AuthenticatorProvider, AuthenticatorSession, PlainTextAuthenticator,
};

/// Returns the password for a new connection.
type PasswordSource = Arc<dyn Fn() -> String + Send + Sync>;

/// The credentials, and whether a node has asked for them. `Debug` omits the password.
pub(crate) struct Login {
    name: String,
    password: PasswordSource,
    is_used: AtomicBool,
}

impl Login {
    pub(crate) fn new(name: String, password: PasswordSource) -> Self {
        Self { name, password, is_used: AtomicBool::new(false) }
    }

    /// Returns the user name if a node has asked for a login.
    pub(crate) fn used_name(&self) -> Option<&str> {
        self.is_used.load(Ordering::Relaxed).then_some(&self.name)
    }
}

/// A clone is for another session, so it is unused.
impl Clone for Login {
    fn clone(&self) -> Self {
        Self::new(self.name.clone(), Arc::clone(&self.password))
    }
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").field("name", &self.name).finish_non_exhaustive()
    }
}

#[async_trait]
impl AuthenticatorProvider for Login {
    async fn start_authentication_session(
        &self,
        authenticator: &str,
    ) -> Result<(Option<Vec<u8>>, Box<dyn AuthenticatorSession>), AuthError> {
        self.is_used.store(true, Ordering::Relaxed);
        let plain = PlainTextAuthenticator::new(self.name.clone(), (self.password)());
        plain.start_authentication_session(authenticator).await
    }
}
