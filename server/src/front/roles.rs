//! Executes the statements that change roles and grants.
//!
//! The coordinator hashes a new password, so no password travels between nodes. It does so only
//! after the permission check, so a role cannot use the hash queue without the right to.
//!
//! Invariant: only a connection that knows its role's password replaces it. One whose password was
//! replaced by another client changes no role and no grant, or it could create a role to return
//! with. It keeps its other rights, so an application works on while its password is rotated.

use std::net::IpAddr;

use async_trait::async_trait;
use plan::{PlanError, RolePlan};
use schema::MetadataChange;
use schema::access::{
    AccessError, Actor, Password, PasswordHash, Proof, Rights, RoleChange, RoleOptions,
};
use security::password::{self, PASSWORD_BYTES_MAX};
use serde::{Deserialize, Serialize};
use tokio::sync::SemaphorePermit;
use tokio::time::{Instant, timeout_at};
use wire::{ErrorKind, ErrorReply};

use super::Front;
use super::request::{Done, Outcome, RequestContext};
use crate::auth::HeldProof;
use crate::reports::{Report, Reporter};

/// The password that a client is about to set for its own role.
#[derive(Debug, Serialize, Deserialize)]
pub struct NextPassword {
    actor: Actor,
    address: IpAddr,
    current: Proof,
    next: Proof,
}

/// A node has passed a [`NextPassword`] on to that client's connections.
#[derive(Debug, Serialize, Deserialize)]
pub struct PasswordNoted;

impl Front {
    pub(super) async fn change_roles(
        &self,
        RolePlan { mut change, password, mut warnings }: RolePlan,
        context: &RequestContext,
    ) -> Result<Done, ErrorReply> {
        let deadline = || self.parts.clock.now() + self.parts.config.timeouts.metadata;
        let _turn = self.turn_to_change_roles(context, deadline()).await?;
        let (actor, snapshot) = (&context.actor, self.snapshot()?);
        let held = context.client.proofs.current(&snapshot.value.access, actor);
        let held = held.map_err(PlanError::from)?;
        let sets_own_login = match &change {
            RoleChange::Alter { name, .. } => password.is_some() && actor.role() == Some(name),
            RoleChange::AddIdentity { role, .. } => actor.role() == Some(role),
            _ => false,
        };
        if sets_own_login && held.as_ref().is_some_and(|it| it.is_inherited) {
            return Err(PlanError::from(AccessError::password_changed()).into());
        }
        let proof = held.map(|it| it.proof);
        if let (RoleChange::Create { options, .. } | RoleChange::Alter { options, .. }, Some(it)) =
            (&mut change, &password)
        {
            options.password = Some(self.hash(it, context).await?);
        }
        if let (true, Some(current @ Proof::Password(_))) = (sets_own_login, &proof)
            && let RoleChange::Alter { options: RoleOptions { password: Some(hash), .. }, .. } =
                &change
        {
            self.announce_password(current, hash, context).await;
        }
        self.propose(MetadataChange::Role(change), proof, context, deadline()).await?;
        warnings.extend(self.parts.proposals.unconfirmed_warning().await);
        Ok(Done { warnings, ..Outcome::Void.into() })
    }

    /// Gives the client's connections on all nodes the password that it is about to set for its own
    /// role. This comes first, so it also holds if the change is applied after a timeout.
    async fn announce_password(
        &self,
        current: &Proof,
        hash: &PasswordHash,
        RequestContext { actor, client, .. }: &RequestContext,
    ) {
        let (current, next) = (current.clone(), Proof::Password(Password::Hash(hash.clone())));
        let address = client.address.to_canonical();
        let news = NextPassword { actor: actor.clone(), address, current, next };
        // On a node that misses this, the client has to log in again.
        self.parts.reports.gather::<PasswordNoted>(&news).await;
        client.proofs.expect(&news.current, HeldProof { proof: news.next, is_inherited: false });
    }

    /// Every role may alter itself. Without turns, one could fill the register's queue, and so keep
    /// a superuser from dropping it.
    async fn turn_to_change_roles(
        &self,
        context: &RequestContext,
        deadline: Instant,
    ) -> Result<Option<SemaphorePermit<'_>>, ErrorReply> {
        if self.snapshot()?.rights.of(&context.actor).is_ok_and(Rights::is_superuser) {
            return Ok(None);
        }
        let why = "too many changes of roles are waiting (nothing was changed)";
        let turn = timeout_at(deadline, self.role_changes.acquire()).await;
        turn.map(Result::ok).map_err(|_| ErrorReply::new(ErrorKind::Overloaded, why))
    }

    async fn hash(
        &self,
        password: &sql::Password,
        context: &RequestContext,
    ) -> Result<PasswordHash, ErrorReply> {
        let (text, invalid) = (password.reveal(), |why| ErrorReply::new(ErrorKind::Invalid, why));
        // NUL separates the fields of a login message.
        if !(1..=PASSWORD_BYTES_MAX).contains(&text.len()) || text.contains('\0') {
            let why = format!("a password must have 1 to {PASSWORD_BYTES_MAX} bytes and no NUL");
            return Err(invalid(why));
        }
        if password.is_hashed() {
            password::check_imported(text).map_err(|error| invalid(error.to_string()))?;
            return Ok(PasswordHash(text.to_owned()));
        }
        self.parts.logins.hash(text.into(), context.client.address).await.map_err(Into::into)
    }
}

impl Report for PasswordNoted {
    const NAME: &'static str = "password/1";
    type Query = NextPassword;
}

#[async_trait]
impl Reporter<PasswordNoted> for Front {
    async fn report(&self, news: NextPassword) -> Result<PasswordNoted, String> {
        self.parts.clients.pass_on(&news.actor, news.address, &news.current, &news.next);
        Ok(PasswordNoted)
    }
}
