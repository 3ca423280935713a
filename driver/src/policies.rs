//! Connection, retry and load-balancing policies, which are passed to the `scylla` crate.
//!
//! By default a request goes to a replica of its key and is retried on another node only if that is
//! safe (see `retry`). The speculative execution of `scylla` is off, because it also repeats slow
//! statements on healthy nodes. See `stalls` for what replaces it.

use std::fmt;
use std::sync::Arc;

use scylla::client::execution_profile::ExecutionProfileBuilder;
use scylla::client::session::{Session, TlsContext};
use scylla::policies::address_translator::AddressTranslator;
use scylla::policies::load_balancing::{DefaultPolicy, LoadBalancingPolicy};
use scylla::policies::retry::RetryPolicy;
use scylla::policies::speculative_execution::SpeculativeExecutionPolicy;

use crate::Builder;
use crate::retry::Retry;
use crate::stalls::StallDetector;
#[cfg(feature = "tls")]
use crate::tls::Probe;

/// The policies that a session passes to the `scylla` crate.
#[derive(Clone, Default)]
pub(crate) struct Policies {
    pub(crate) tls: Option<TlsContext>,
    pub(crate) translator: Option<Arc<dyn AddressTranslator>>,
    retry: Option<Arc<dyn RetryPolicy>>,
    speculative: Option<Arc<dyn SpeculativeExecutionPolicy>>,
    load_balancing: Option<Arc<dyn LoadBalancingPolicy>>,
}

impl Policies {
    pub(crate) fn of_requests(&self, profile: ExecutionProfileBuilder) -> ExecutionProfileBuilder {
        let retry = self.retry.clone().unwrap_or_else(|| Arc::new(Retry));
        let profile =
            profile.retry_policy(retry).speculative_execution_policy(self.speculative.clone());
        let balanced = self.load_balancing.iter().cloned();
        balanced.fold(profile, ExecutionProfileBuilder::load_balancing_policy)
    }

    pub(crate) fn has_load_balancing(&self) -> bool {
        self.load_balancing.is_some()
    }

    pub(crate) fn has_retry(&self) -> bool {
        self.retry.is_some()
    }

    /// Returns `None` if avoiding a node would override a policy of the application. A
    /// `DefaultPolicy` only chooses a location, and picks a random replica there.
    pub(crate) fn stall_detector(&self, session: &Arc<Session>) -> Option<StallDetector> {
        let standard = DefaultPolicy::default().name();
        let is_standard =
            self.load_balancing.as_ref().is_none_or(|policy| policy.name() == standard);
        (is_standard && self.speculative.is_none())
            .then(|| StallDetector::new(Arc::clone(session), self.has_load_balancing()))
    }

    /// Returns the probe that bounds TLS handshakes to `limit`, if the session uses `rustls`.
    #[cfg(feature = "tls")]
    pub(crate) fn probe(&self, limit: std::time::Duration) -> Option<Probe> {
        let Some(TlsContext::Rustls023(config)) = &self.tls else { return None };
        Some(Probe { config: Arc::clone(config), translator: self.translator.clone(), limit })
    }

    /// Whether the session presents a client certificate.
    #[cfg(feature = "tls")]
    pub(crate) fn has_certificate(&self) -> bool {
        matches!(&self.tls, Some(TlsContext::Rustls023(config))
            if config.client_auth_cert_resolver.has_certs())
    }
}

impl fmt::Debug for Policies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Policies")
            .field("is_encrypted", &self.tls.is_some())
            .field("is_translated", &self.translator.is_some())
            .field("retry", &self.retry)
            .field("speculative", &self.speculative)
            .field("load_balancing", &self.load_balancing)
            .finish()
    }
}

/// Options that are passed to the `scylla` crate; see its documentation for the choices. The crate
/// is re-exported as `starling_driver::scylla`.
impl Builder {
    /// Encrypts connections. `context` is any TLS context of `scylla`. With the Cargo feature `tls`,
    /// that includes a `Tls` and an `Arc<rustls::ClientConfig>`.
    ///
    /// ```no_run
    /// use starling_driver::{Session, Tls, TlsError};
    ///
    /// fn example() -> Result<(), TlsError> {
    ///     let builder = Session::builder().contact("db1.example").tls(Tls::ca_file("ca.pem")?);
    ///     Ok(())
    /// }
    /// ```
    pub fn tls(mut self, context: impl Into<TlsContext>) -> Self {
        self.policies.tls = Some(context.into());
        self
    }

    /// Translates advertised node addresses that this client cannot reach directly.
    ///
    /// ```
    /// use std::sync::Arc;
    /// use starling_driver::scylla::policies::address_translator::AddressTranslator;
    ///
    /// fn behind_a_gateway(translator: Arc<dyn AddressTranslator>) -> starling_driver::Builder {
    ///     starling_driver::Session::builder().contact("gateway.example").address_translator(translator)
    /// }
    /// ```
    pub fn address_translator(mut self, translator: Arc<dyn AddressTranslator>) -> Self {
        self.policies.translator = Some(translator);
        self
    }

    /// Sets the retry policy. Writes are not marked idempotent, so the policies of `scylla` do not
    /// retry a write that may have been applied. A policy that did would create duplicate siblings,
    /// and count increments twice. Conditional statements ignore this setting. The session itself
    /// then sends no read of a stalled node to another one, and its
    /// [forming limit](crate::Session::set_forming_limit) begins as zero.
    ///
    /// ```
    /// use std::sync::Arc;
    /// use starling_driver::scylla::policies::retry::FallthroughRetryPolicy;
    ///
    /// // Return every error immediately, without a retry.
    /// let builder = starling_driver::Session::builder().retry(Arc::new(FallthroughRetryPolicy::new()));
    /// ```
    pub fn retry(mut self, policy: Arc<dyn RetryPolicy>) -> Self {
        self.policies.retry = Some(policy);
        self
    }

    /// Sets the speculative execution policy, which also sends a slow request to another node. It
    /// applies only to reads. The session then does not avoid stalled nodes.
    ///
    /// ```
    /// use std::sync::Arc;
    /// use std::time::Duration;
    /// use starling_driver::scylla::policies::speculative_execution::SimpleSpeculativeExecutionPolicy;
    ///
    /// let after_50_ms = SimpleSpeculativeExecutionPolicy {
    ///     max_retry_count: 1,
    ///     retry_interval: Duration::from_millis(50),
    /// };
    /// let builder = starling_driver::Session::builder().speculative(Arc::new(after_50_ms));
    /// ```
    pub fn speculative(mut self, policy: Arc<dyn SpeculativeExecutionPolicy>) -> Self {
        self.policies.speculative = Some(policy);
        self
    }

    /// Sets the load-balancing policy, for local consistency levels too. The default prefers the
    /// replicas of the key, and sends a prepared conditional statement to its proposer. The session
    /// avoids stalled nodes only with a `DefaultPolicy`, and within the data center that it picks.
    ///
    /// ```
    /// use starling_driver::scylla::policies::load_balancing::DefaultPolicy;
    ///
    /// let near = DefaultPolicy::builder().prefer_datacenter("west".to_owned()).build();
    /// let builder = starling_driver::Session::builder().load_balancing(near);
    /// ```
    pub fn load_balancing(mut self, policy: Arc<dyn LoadBalancingPolicy>) -> Self {
        self.policies.load_balancing = Some(policy);
        self
    }
}

#[cfg(test)]
mod tests {
    use scylla::client::execution_profile::ExecutionProfile;
    use scylla::policies::retry::FallthroughRetryPolicy;

    use super::*;
    use crate::Session;

    #[test]
    fn a_session_uses_its_own_retry_policy_by_default() {
        let shown = |builder: &Builder| {
            let profile = builder.policies.of_requests(ExecutionProfile::builder()).build();
            format!("{profile:?}")
        };
        let plain = Session::builder();
        assert!(shown(&plain).contains("Retry"), "{}", shown(&plain));
        let other = plain.retry(Arc::new(FallthroughRetryPolicy::new()));
        assert!(shown(&other).contains("FallthroughRetryPolicy"), "{}", shown(&other));
    }
}
