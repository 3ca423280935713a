//! The metrics of conditional statements.

use prometheus_client::registry::Registry;

use super::counter;
use crate::serial::SerialCounters;

/// Registers the outcomes of this node's clients, and its work as a proposer.
pub(super) fn register(registry: &mut Registry, done: &SerialCounters) {
    let all = [
        ("applied", "Conditional statements that were applied", &done.applied),
        ("not_applied", "Conditional statements whose condition was false", &done.not_applied),
        ("unknown", "Conditional statements whose outcome is unknown", &done.unknown),
        ("refused", "Conditional statements that failed without writing", &done.refused),
        ("contended", "Statements that waited here for another on the same key", &done.contended),
        ("terms", "Paxos terms that this node has established", &done.terms),
        ("preempted", "Paxos terms that another proposer ended or prevented", &done.preempted),
        ("recovered", "Proposals of earlier terms that this node has finished", &done.recovered),
    ];
    for (name, help, value) in all {
        counter(registry, &format!("conditional_{name}"), help, value);
    }
    let of_transactions = [
        ("committed", "Transactions that this node has committed", &done.transactions_committed),
        (
            "restarted",
            "Attempts that this node has repeated after a conflict or a failure",
            &done.transactions_restarted,
        ),
        (
            "recovered",
            "Locks and decisions that this node has ended because their leader did not",
            &done.transactions_recovered,
        ),
    ];
    for (name, help, value) in of_transactions {
        counter(registry, &format!("transactions_{name}"), help, value);
    }
}
