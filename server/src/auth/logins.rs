//! Checks and hashes passwords, off the threads that serve requests.
//!
//! One password is hashed at a time. A role's last right password is remembered as a keyed hash, so
//! reconnecting clients cost no further hash.
//!
//! Invariant: a suspect attempt never uses that cache. Otherwise an instant answer would test a
//! guess without waiting for the queue, which bounds the rate of guesses.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use schema::access::{
    Actor, Password, PasswordHash, Proof, ROLE_NAME_BYTES_MAX, ROLES_MAX, RoleId,
};
use security::password::{self, Cost, PASSWORD_BYTES_MAX};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, sleep_until};
use wire::{ErrorKind, ErrorReply};

use super::audit::{Audit, Event};
use super::hash_queue::{HashQueue, Progress, Work};
use super::policy::Security;
use super::throttle::{Attempt, Source, Throttle, network_of};
use crate::clock::{Clock, Random};
use crate::cluster::Cluster;

/// After a wrong password, suspect attempts pause this many times as long as its hash took. A flood
/// thus takes a quarter of one core.
const SUSPECT_PAUSE_FACTOR: u32 = 3;

/// Why a client is not logged in.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the errors")]
pub enum LoginError {
    /// The role does not exist or has another password. The client does not learn which.
    #[error("Provided username {user} and/or password are incorrect")]
    Wrong { user: String },
    /// The password is right, but the role lacks LOGIN.
    #[error("{user} is not permitted to log in")]
    NoLogin { user: String },
    #[error("too many passwords are waiting to be checked on this node: try again")]
    Overloaded,
}

/// A client that has been admitted.
#[derive(Debug, Clone, Default)]
pub struct Login {
    /// Its role.
    pub actor: Actor,
    /// What it has logged in with.
    pub proof: Option<Proof>,
}

/// The password checks of a node.
pub struct Logins {
    cluster: Arc<Cluster>,
    security: Option<Arc<Security>>,
    audit: Arc<Audit>,
    clock: Arc<dyn Clock>,
    random: Random,
    cost: Cost,
    /// The key of the digests of attempts.
    key: OnceLock<[u8; 32]>,
    state: Mutex<State>,
    queued: Notify,
}

#[derive(Default)]
struct State {
    throttle: Throttle,
    queue: HashQueue,
    /// The digest of each role's last successful attempt.
    verified: BTreeMap<String, blake3::Hash>,
}

/// What a login needs of a role.
struct Account {
    id: RoleId,
    password: Password,
    can_login: bool,
}

impl Logins {
    /// Creates the checks. [`Self::hash_passwords`] must run for them to finish.
    pub fn new(
        cluster: Arc<Cluster>,
        security: Option<Arc<Security>>,
        audit: Arc<Audit>,
        clock: Arc<dyn Clock>,
        random: Random,
        cost: Cost,
    ) -> Self {
        Self {
            cluster,
            security,
            audit,
            clock,
            random,
            cost,
            key: OnceLock::default(),
            state: Mutex::default(),
            queued: Notify::default(),
        }
    }

    /// Checks a name and a password. A failure is written to the audit log.
    pub async fn log_in(
        &self,
        user: &str,
        password: &[u8],
        client: IpAddr,
    ) -> Result<Login, LoginError> {
        let user = &user[..user.floor_char_boundary(ROLE_NAME_BYTES_MAX + 4)];
        let role = self.account(user);
        let is_right = self.check(user, role.as_ref(), password, client).await;
        // The role may have changed while the hash was computed.
        let is_same = |now: &Account| role.as_ref().is_some_and(|it| it.password == now.password);
        let (error, why) = match (is_right, self.account(user).filter(is_same)) {
            (Ok(true), Some(role)) if role.can_login => {
                let actor = Actor::Role { id: role.id, name: user.into() };
                return Ok(Login { actor, proof: Some(Proof::Password(role.password)) });
            }
            (Ok(true), Some(_)) => (LoginError::NoLogin { user: user.into() }, "no LOGIN"),
            (Ok(_), Some(_)) => (LoginError::Wrong { user: user.into() }, "wrong password"),
            (Ok(_), None) => (LoginError::Wrong { user: user.into() }, "no such role"),
            (Err(error), _) => (error, "too many passwords are waiting"),
        };
        // An unknown name is not logged, because it may be a password in the wrong field.
        let actor = role.map(|role| Actor::Role { id: role.id, name: user.into() });
        self.audit.record(Event::LoginFailed, &actor.unwrap_or_default(), client, &why);
        Err(error)
    }

    /// Hashes a new password of at most [`PASSWORD_BYTES_MAX`] bytes.
    pub async fn hash(
        &self,
        password: Vec<u8>,
        client: IpAddr,
    ) -> Result<PasswordHash, LoginError> {
        if self.security.is_none() {
            // Only a node with a secret runs the queue. Another one belongs to no secured cluster.
            return Err(LoginError::Overloaded);
        }
        let (salt, cost) = (self.random.next_u128().to_be_bytes(), self.cost);
        let work = Box::new(move || Some(PasswordHash(password::hash(&password, salt, cost))));
        let source = Source::Known(network_of(client), [0; 16]);
        let progress = self.state.lock().queue.push(source, blake3::hash(&salt), false, work);
        self.outcome(progress).await?.ok_or(LoginError::Overloaded)
    }

    /// Runs the queued hashes one at a time. Never returns.
    pub async fn hash_passwords(&self) {
        let mut suspects_from = self.clock.now();
        loop {
            let begun = self.clock.now();
            let is_paused = begun < suspects_from;
            let started = self.state.lock().queue.start(!is_paused);
            let Some((turn, work)) = started else {
                tokio::select! {
                    biased;
                    () = self.queued.notified() => {}
                    () = sleep_until(suspects_from), if is_paused => {}
                }
                continue;
            };
            let outcome = match self.cost {
                Cost::Standard => tokio::task::spawn_blocking(work).await.ok().flatten(),
                Cost::Negligible => work(),
            };
            if outcome.is_none() {
                let now = self.clock.now();
                suspects_from = now + now.saturating_duration_since(begun) * SUSPECT_PAUSE_FACTOR;
            }
            self.state.lock().queue.finish(turn, outcome);
        }
    }

    fn account(&self, name: &str) -> Option<Account> {
        let snapshot = self.cluster.snapshot()?;
        let role = snapshot.value.access.roles.get(name)?;
        Some(Account { id: role.id, password: role.password.clone(), can_login: role.can_login })
    }

    /// Returns whether `password` is that of `role`.
    async fn check(
        &self,
        user: &str,
        role: Option<&Account>,
        password: &[u8],
        client: IpAddr,
    ) -> Result<bool, LoginError> {
        let Some(security) = &self.security else { return Ok(false) };
        let stored = match role.map(|role| &role.password) {
            _ if password.len() > PASSWORD_BYTES_MAX => return Ok(false),
            // The derived password cannot be guessed, so `admin` gets in during any flood.
            Some(Password::Derived) if security.secrets().is_admin_password(password) => {
                return Ok(true);
            }
            Some(Password::Hash(hash)) => Some(hash.clone()),
            Some(Password::Derived | Password::None) | None => None,
        };
        let digest = self.digest(user, stored.as_ref(), password);
        let work = self.verification(stored, password);
        let attempt = self.state.lock().throttle.attempt(client, user);
        let (progress, is_counted) = 'queued: {
            let delay = {
                let (mut state, now) = (self.state.lock(), self.clock.now());
                match state.throttle.delay(attempt, now) {
                    Some(delay) => delay,
                    None if state.verified.get(user) == Some(&digest) => {
                        state.throttle.note_success(attempt, now);
                        return Ok(true);
                    }
                    // The attempt is counted under the same lock as its cache miss.
                    None => break 'queued self.enqueue(&mut state, attempt, digest, false, work),
                }
            };
            sleep(delay).await;
            self.enqueue(&mut self.state.lock(), attempt, digest, true, work)
        };
        let is_right = self.outcome(progress).await?.is_some();
        if is_right {
            self.state.lock().note_verified(user, digest, attempt, is_counted, self.clock.as_ref());
        }
        Ok(is_right)
    }

    /// Queues an attempt, unless an equal one is queued. Returns whether it was counted as failed.
    fn enqueue(
        &self,
        state: &mut State,
        attempt: Attempt,
        digest: blake3::Hash,
        is_suspect: bool,
        work: Work,
    ) -> (watch::Receiver<Progress>, bool) {
        if let Some(progress) = state.queue.join(digest) {
            return (progress, false);
        }
        state.throttle.note_failure(attempt, self.clock.now());
        (state.queue.push(attempt.source(), digest, is_suspect, work), true)
    }

    fn verification(&self, stored: Option<PasswordHash>, password: &[u8]) -> Work {
        let (password, cost) = (password.to_vec(), self.cost);
        Box::new(move || {
            if stored.is_none() {
                // Take as long as for a role that exists, so that the time reveals no names.
                std::hint::black_box(password::hash(&password, [0; 16], cost));
            }
            stored.filter(|hash| password::verify(&password, &hash.0))
        })
    }

    async fn outcome(
        &self,
        mut progress: watch::Receiver<Progress>,
    ) -> Result<Option<PasswordHash>, LoginError> {
        self.queued.notify_one();
        match progress.wait_for(|it| *it != Progress::Waiting).await.as_deref() {
            Ok(Progress::Done(outcome)) => Ok(outcome.clone()),
            Ok(Progress::Waiting) | Err(_) => Err(LoginError::Overloaded),
        }
    }

    /// Identifies an attempt. A new password changes the stored hash, and so the digest.
    fn digest(&self, user: &str, stored: Option<&PasswordHash>, password: &[u8]) -> blake3::Hash {
        let mut hasher = blake3::Hasher::new_keyed(self.key.get_or_init(|| self.random.next_key()));
        for part in [user.as_bytes(), stored.map_or(&[], |hash| hash.0.as_bytes()), password] {
            hasher.update(&(part.len() as u64).to_be_bytes()).update(part);
        }
        hasher.finalize()
    }
}

impl State {
    fn note_verified(
        &mut self,
        user: &str,
        digest: blake3::Hash,
        attempt: Attempt,
        is_counted: bool,
        clock: &dyn Clock,
    ) {
        if is_counted {
            self.throttle.take_back_failure(attempt);
        }
        self.throttle.note_success(attempt, clock.now());
        // Only the entries of dropped roles can exceed this.
        if self.verified.len() > 2 * ROLES_MAX {
            self.verified.clear();
        }
        self.verified.insert(user.to_owned(), digest);
    }
}

impl fmt::Debug for Logins {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Logins")
    }
}

impl From<LoginError> for ErrorReply {
    fn from(error: LoginError) -> Self {
        let kind = match error {
            LoginError::Wrong { .. } | LoginError::NoLogin { .. } => ErrorKind::BadCredentials,
            LoginError::Overloaded => ErrorKind::Overloaded,
        };
        Self::new(kind, error.to_string())
    }
}
