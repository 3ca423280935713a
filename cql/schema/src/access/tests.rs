//! Tests of the stages.

use ring::register::ChangeId;

use super::*;
use crate::testing::{after, formed, host};
use crate::{ChangeDeclined, ClusterMetadata, MetadataChange};

fn step(value: &ClusterMetadata, step: SecureStep) -> Result<ClusterMetadata, ChangeDeclined> {
    MetadataChange::Secure(step).apply(value, ChangeId(value.epoch.into()))
}

fn nodes() -> SecureStep {
    SecureStep::Nodes { members: [1, 2, 3].map(host).into() }
}

fn refusal(error: AccessError) -> Result<ClusterMetadata, ChangeDeclined> {
    Err(ChangeDeclined::Refused(error.into()))
}

#[test]
fn every_step_can_be_repeated_and_every_node_can_verify_what_another_seals() {
    let mut value = formed();
    let public_key = value.secrets.current.clone();
    for next in [nodes(), SecureStep::OfferKey([1; 32]), SecureStep::UseKey, SecureStep::Clients] {
        let before = value.secrets.clone();
        value = step(&value, next.clone()).unwrap();
        assert_eq!(step(&value, next), Err(ChangeDeclined::Nothing));
        for (sealing, verifying) in [(&before, &value.secrets), (&value.secrets, &before)] {
            let known = [Some(&verifying.current), verifying.previous.as_ref()];
            assert!(known.contains(&Some(&sealing.current)));
        }
    }
    assert_eq!(*value.access, Access::secured());
    assert_ne!(value.secrets.current.id, public_key.id);
    assert_eq!((value.secrets.current.key, &value.secrets.previous), ([1; 32], &None));
    assert_eq!(step(&value, nodes()), Err(ChangeDeclined::Nothing), "no step lowers the stage");
}

#[test]
fn steps_out_of_order_are_refused() {
    let unchecked = SecureStep::Nodes { members: vec![host(1), host(2)] };
    assert_eq!(step(&formed(), unchecked), refusal(AccessError::MembersChanged));
    for early in [SecureStep::OfferKey([1; 32]), SecureStep::Clients, SecureStep::ResetAdmin] {
        assert_eq!(step(&formed(), early), refusal(AccessError::NotSecured));
    }
    let value = after(formed(), &[MetadataChange::Secure(nodes())]);
    for early in [SecureStep::UseKey, SecureStep::Clients] {
        assert_eq!(step(&value, early), refusal(AccessError::NotSecured));
    }
}
