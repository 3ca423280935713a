//! Tests of the secret file, and of handshakes between in-memory peers.

use std::sync::Arc;
use std::time::Duration;

use rcgen::{CertificateParams, CertifiedIssuer, KeyPair, SanType, SigningKey as _};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection};

use super::*;
use crate::authority::{Purpose, provider, roots};
use crate::explain::explain_tls;
use crate::validity::elements;

const ONE: &str = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";
const TWO: &str = "202122232425262728292a2b2c2d2e2f303132333435363738393a3b3c3d3e3f";

fn file(lines: &[&str]) -> SecretFile {
    SecretFile::parse(lines.join("\n").as_bytes()).unwrap()
}

fn now() -> Duration {
    Duration::from_secs(rustls::pki_types::UnixTime::now().as_secs())
}

/// Runs a handshake, and returns the server's side of it or the first error.
fn shake(
    client: &Arc<ClientConfig>,
    name: &'static str,
    server: &Arc<ServerConfig>,
) -> Result<Connection, String> {
    let client = ClientConnection::new(Arc::clone(client), name.try_into().unwrap()).unwrap();
    let server = ServerConnection::new(Arc::clone(server)).unwrap();
    let (mut from, mut to) = (Connection::from(client), Connection::from(server));
    for _ in 0..5 {
        let mut bytes = Vec::new();
        while from.wants_write() {
            from.write_tls(&mut bytes).unwrap();
        }
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            to.read_tls(&mut rest).unwrap();
            to.process_new_packets().map_err(|error| explain_tls(&error))?;
        }
        std::mem::swap(&mut from, &mut to);
    }
    assert!(!from.is_handshaking() && !to.is_handshaking());
    Ok(from)
}

#[test]
fn what_is_derived_from_a_secret_never_changes() {
    let secrets = file(&[ONE]);
    let secret = secrets.current();
    let keys = [Purpose::Nodes, Purpose::Clients].map(|purpose| {
        let anchor = roots(secrets.all(), purpose).unwrap().roots.remove(0);
        let bytes = [&*anchor.subject, &*anchor.subject_public_key_info].concat();
        blake3::hash(&bytes).to_hex()[..16].to_owned()
    });
    let derived = [secret.id().to_string(), secret.admin_password(), secret.admin_token()];
    let token = "f4e62357462fdd5a62c76f71b494947506de168ec8f62c3999a63c3d099ac9b4";
    assert_eq!(derived, ["cd833300", "b06489e3d33a0e530e82edd677152f00d9cfbbfc", token]);
    assert_eq!(keys, ["67dc05a59a1dad30", "f43896ebf9454e82"]);
}

#[test]
fn a_file_is_read_as_editors_save_it() {
    let text = format!("\u{feff}# new\r\n {} \r\n\r\n{ONE}\r\n{TWO}", TWO.to_uppercase());
    assert_eq!(SecretFile::parse(text.as_bytes()), Ok(file(&[TWO, ONE, "# new"])));
    let secret = Secret::generate().unwrap();
    assert_eq!(file(&[&secret.to_line()]).current(), &secret);
    assert!(!format!("{secret:?}").contains(&secret.to_line()[..8]));
}

#[test]
fn a_rotation_marks_the_old_secret_and_keeps_comments() {
    let (mut secrets, new) = (file(&["# ours", ONE]), file(&[TWO]).current().clone());
    let (old_id, new_id) = (secrets.current().id(), new.id().to_string());
    assert!(matches!(secrets.switch_to(&new_id), Err(RotationError::Absent { .. })));
    for _ in 0..2 {
        secrets.add(&new).unwrap();
        assert_eq!(secrets.to_text(), format!("{ONE}\n{TWO}\n# new secret {new_id}\n# ours\n"));
        assert_eq!(SecretFile::parse(secrets.to_text().as_bytes()).as_ref(), Ok(&secrets));
    }
    assert_eq!(secrets.remove("cd833300"), Err(RotationError::InUse(old_id)));
    for _ in 0..2 {
        secrets.switch_to(&new_id).unwrap();
        assert_eq!(secrets.to_text(), format!("{TWO}\n{ONE}\n# old secret cd833300\n# ours\n"));
    }
    assert_eq!(SecretFile::parse(secrets.to_text().as_bytes()).unwrap().old(), [old_id]);
    secrets.remove("CD833300").unwrap();
    assert_eq!(secrets, file(&[TWO, "# ours"]));
    let added = (0..8).map(|_| secrets.add(&Secret::generate().unwrap()));
    assert_eq!(added.flatten().count(), 7);
}

#[test]
fn a_wrong_file_is_refused_without_being_quoted() {
    let many: Vec<_> = (0..9).map(|_| Secret::generate().unwrap().to_line()).collect();
    for (text, why) in [
        (String::new(), "is empty"),
        (ONE[..63].to_owned(), "is invalid: line 1 has 63 digits instead of 64"),
        (
            format!("{ONE}\ncorrect horse"),
            "is invalid: line 2 is not hexadecimal (a passphrase could be guessed)",
        ),
        ("0123456789abcdef".repeat(4), "is invalid: line 1 is not random"),
        (many.join("\n"), "has more than 8 secrets"),
    ] {
        assert_eq!(SecretFile::parse(text.as_bytes()), Err(why.to_owned()));
    }
    let endless = SecretFile::read("/dev/zero".as_ref()).unwrap_err().to_string();
    assert!(endless.contains("/dev/zero is longer than"), "{endless}");
}

#[test]
fn the_password_and_the_token_of_every_line_are_accepted() {
    let (both, one, two) = (file(&[ONE, TWO]), file(&[ONE]), file(&[TWO]));
    let (password, token) = (two.current().admin_password(), two.current().admin_token());
    assert!(both.is_admin_password(password.as_bytes()) && both.is_admin_token(token.as_bytes()));
    assert!(!one.is_admin_password(password.as_bytes()) && !one.is_admin_token(token.as_bytes()));
    assert!(!both.is_admin_token(password.as_bytes()) && !both.is_admin_password(b""));
}

#[test]
fn nodes_one_step_apart_in_a_rotation_connect_and_others_do_not() {
    let steps = [&[ONE][..], &[ONE, TWO], &[TWO, ONE], &[TWO]].map(file);
    let nodes = steps.each_ref().map(|secrets| NodeTls::new(secrets).unwrap());
    for (from, to) in (0..4_usize).flat_map(|from| (0..4).map(move |to| (from, to))) {
        let shaken = shake(&nodes[from].client, NODE_NAME, &nodes[to].server);
        let issuer = shaken.map(|it| nodes[to].issuer_of(&it.peer_certificates().unwrap()[0]));
        match from.abs_diff(to) {
            0 | 1 => assert_eq!(issuer, Ok(Some(steps[from].current().id()))),
            _ => assert_eq!(issuer, Err("its certificate is from an unknown CA".to_owned())),
        }
    }
}

#[test]
fn a_peer_without_a_node_certificate_is_refused() {
    let secrets = file(&[ONE]);
    let node = NodeTls::new(&secrets).unwrap();
    let trusting = || {
        let builder = ClientConfig::builder_with_provider(provider());
        let builder = builder.with_safe_default_protocol_versions().unwrap();
        builder.with_root_certificates(roots(secrets.all(), Purpose::Nodes).unwrap())
    };
    let anonymous = Arc::new(trusting().with_no_client_auth());
    assert_eq!(
        shake(&anonymous, NODE_NAME, &node.server).unwrap_err(),
        "it has sent no certificate"
    );
    let for_clients = ClientTls::new(secrets.current(), &[], None, None, now()).unwrap();
    let refused = shake(&node.client, NODE_NAME, &for_clients.0).unwrap_err();
    assert_eq!(refused, "its certificate is from an unknown CA");
}

#[test]
fn a_client_verifies_the_ca_the_name_and_the_dates() {
    let (names, day) = (["db1".to_owned(), "10.0.0.1".to_owned()], Duration::from_hours(24));
    let server =
        |line, now| ClientTls::new(file(&[line]).current(), &names, None, None, now).unwrap().0;
    let client = Arc::new(trust_cluster(&file(&[ONE])).unwrap());
    for name in ["db1", "10.0.0.1", NODE_NAME] {
        shake(&client, name, &server(ONE, now().saturating_sub(29 * day))).unwrap();
    }
    let refusal = |name, server| shake(&client, name, &server).unwrap_err();
    assert!(refusal("db2", server(ONE, now())).contains("not valid for name \"db2\""));
    assert_eq!(refusal("db1", server(TWO, now())), "its certificate is from an unknown CA");
    let old = server(ONE, now().saturating_sub(31 * day));
    assert_eq!(refusal("db1", old), "its certificate has expired");
}

#[test]
fn the_operators_certificate_is_checked_and_served_except_under_the_node_name() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name| directory.path().join(name);
    let mut params = CertificateParams::new(["db1".to_owned()]).unwrap();
    params.not_after = rcgen::date_time_ymd(2001, 1, 1);
    let key = KeyPair::generate().unwrap();
    std::fs::write(path("cert"), params.self_signed(&key).unwrap().pem()).unwrap();
    std::fs::write(path("key"), key.serialize_pem()).unwrap();
    std::fs::write(path("other"), KeyPair::generate().unwrap().serialize_pem()).unwrap();
    for (cert, key, why) in [
        ("cert", "other", "other: the key does not belong to the first certificate"),
        ("key", "key", "key: no certificate in PEM format"),
        ("cert", "cert", "cert: no unencrypted private key in PEM format"),
        ("cert", "missing", "missing: cannot read it"),
    ] {
        let error = OwnCertificate::read(&path(cert), &path(key)).unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    }
    let own = OwnCertificate::read(&path("cert"), &path("key")).unwrap();
    assert_eq!(own.validity().unwrap().warning(now()).unwrap(), "has expired on 2001-01-01");
    let server = ClientTls::new(file(&[ONE]).current(), &[], Some(&own), None, now()).unwrap().0;
    let client = Arc::new(trust_cluster(&file(&[ONE])).unwrap());
    assert_eq!(shake(&client, "db1", &server).unwrap_err(), "its certificate has expired");
    shake(&client, NODE_NAME, &server).unwrap();
}

/// Removes the field `version` from a certificate, and signs it again. Its names remain.
fn as_version_1(certificate: &[u8], issuer: &KeyPair) -> Vec<u8> {
    let sequence = |parts: &[Vec<u8>]| {
        yasna::construct_der(|it| it.write_sequence(|it| it.next().write_der(&parts.concat())))
    };
    let mut parts = elements(certificate).unwrap();
    parts[0] = sequence(&elements(&parts[0]).unwrap()[1..]);
    let signature = issuer.sign(&parts[0]).unwrap();
    parts[2] = yasna::construct_der(|it| it.write_bitvec_bytes(&signature, 8 * signature.len()));
    sequence(&parts)
}

#[test]
fn an_identity_needs_its_key_and_other_certificates_connect_without_one() {
    let [ca_key, key, other_key] = [(); 3].map(|()| KeyPair::generate().unwrap());
    let mut params = CertificateParams::default();
    let issuer = CertifiedIssuer::self_signed(params.clone(), &ca_key).unwrap();
    let nameless = params.signed_by(&key, &issuer).unwrap().der().to_vec();
    params.subject_alt_names.push(SanType::URI("spiffe://test/app".try_into().unwrap()));
    let named = params.signed_by(&key, &issuer).unwrap().der().to_vec();
    let (old, garbage) = (as_version_1(&named, &ca_key), vec![0x30, 0]);

    let (secrets, pem) = (file(&[ONE]), tempfile::NamedTempFile::new().unwrap());
    std::fs::write(&pem, issuer.pem()).unwrap();
    let ca = ClientCa::read(pem.path()).unwrap();
    let server = ClientTls::new(secrets.current(), &[], None, Some(&ca), now()).unwrap().0;
    for version in rustls::ALL_VERSIONS {
        let present = |chain: &[&Vec<u8>], key: &KeyPair| {
            let key = key.serialize_der().try_into().unwrap();
            let key = provider().key_provider.load_private_key(key).unwrap();
            let own = CertifiedKey::new(chain.iter().map(|it| (*it).clone().into()).collect(), key);
            let client = ClientConfig::builder_with_provider(provider())
                .with_protocol_versions(&[version])
                .unwrap()
                .with_root_certificates(roots(secrets.all(), Purpose::Clients).unwrap())
                .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
            let shaken = shake(&Arc::new(client), NODE_NAME, &server).ok()?;
            Some(ca.verify(shaken.peer_certificates().unwrap(), now()).map(|it| it.identity))
        };
        assert_eq!(present(&[&named], &key), Some(Ok("spiffe://test/app".to_owned())));
        assert_eq!(present(&[&named], &other_key), None, "the handshake fails");
        assert_eq!(present(&[&named, &old], &other_key), None);
        for (own, why) in [(&old, "version 1"), (&nameless, "no spiffe"), (&garbage, "malformed")] {
            for outcome in [present(&[own], &key), present(&[own, &named], &other_key)] {
                let refusal = outcome.expect("the handshake succeeds").unwrap_err();
                assert!(refusal.contains(why), "{refusal}");
            }
        }
    }
}

#[test]
fn a_command_trusts_the_secrets_that_its_file_has_now() {
    let path = tempfile::NamedTempFile::new().unwrap();
    let followed = Arc::new(FollowedSecrets::new(path.path(), file(&[ONE])));
    let client = Arc::new(followed.client_config().unwrap());
    let server = |line| ClientTls::new(file(&[line]).current(), &[], None, None, now()).unwrap().0;
    let servers = [ONE, TWO].map(server);
    for (lines, current, trusted) in [
        (&[ONE][..], ONE, [true, false]),
        (&[TWO, ONE], TWO, [true, true]),
        (&[TWO], TWO, [false, true]),
        (&["half written"], TWO, [false, true]),
    ] {
        std::fs::write(&path, lines.join("\n")).unwrap();
        assert_eq!(servers.each_ref().map(|it| shake(&client, "db1", it).is_ok()), trusted);
        assert_eq!(followed.latest().current().to_line(), current);
    }
}

#[test]
fn fuzz_the_secret_file_and_imported_hashes() {
    bolero::check!().for_each(|bytes: &[u8]| {
        if let Ok(secrets) = SecretFile::parse(bytes) {
            assert!(bytes.len() >= 64 * secrets.all().len());
        }
        for prefix in ["", "$2a$", "$argon2id$v=19$"] {
            let hash = format!("{prefix}{}", String::from_utf8_lossy(bytes));
            assert!(password::check_imported(&hash).is_ok() || !password::verify(b"", &hash));
        }
    });
}
