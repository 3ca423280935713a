//! Tests the client against servers on loopback that are slow, stall, or have unusual certificates.

use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::PrivatePkcs8KeyDer;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::advance;
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::Settings;

const HEAD: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 20\r\n\r\n";

/// Sends `bytes` to a server that runs `serve`. Returns the response's length, or the error.
async fn exchange(
    scheme: &str,
    options: ClientOptions,
    bytes: usize,
    serve: impl AsyncFnOnce(TcpStream),
) -> Result<usize, String> {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(1 << 17).unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let listener: TcpListener = socket.listen(1).unwrap();
    let address = listener.local_addr().unwrap();
    let mut request = HttpRequest::new(vec![0_u8; bytes].into());
    *request.method_mut() = reqwest::Method::PUT;
    *request.uri_mut() = format!("{scheme}://{address}").parse().unwrap();
    // An explicit proxy that is never used keeps the client from using that of the environment.
    let options = options.with_proxy_url(format!("http://{address}"));
    let options = options.with_proxy_excludes("127.0.0.1").with_no_system_certificates(true);
    let client = WatchedClient::new(&options.with_allow_http(true).with_timeout_disabled());
    let client = client.unwrap();
    let server = async { serve(listener.accept().await.unwrap().0).await };
    let (response, ()) = tokio::join!(client.call(request), server);
    let response = response.map_err(|error| Settings::default().describe(&error))?;
    Ok(response.into_body().bytes().await.unwrap().len())
}

/// Skips time. The clock runs otherwise, because a paused one would jump during socket I/O.
async fn skip(duration: Duration) {
    for _ in 0..5 {
        sleep(Duration::from_millis(1)).await;
    }
    tokio::time::pause();
    advance(duration).await;
    tokio::time::resume();
}

#[tokio::test]
async fn a_request_may_take_minutes_while_it_makes_progress() {
    let slow = async |mut client: TcpStream| {
        client.set_nodelay(true).unwrap();
        while client.read_u8().await.unwrap() != 0 {}
        for _ in 0..24 {
            client.read_exact(&mut vec![0; 1 << 20]).await.unwrap();
            skip(STALL_MAX / 2).await;
        }
        client.write_all(HEAD).await.unwrap();
        for _ in 0..20 {
            client.write_u8(0).await.unwrap();
            skip(STALL_MAX / 6).await;
        }
    };
    assert_eq!(exchange("http", ClientOptions::new(), (24 << 20) + 1, slow).await, Ok(20));
}

#[tokio::test]
async fn a_request_that_stalls_ends() {
    for (bytes, response) in [(24 << 20, &b""[..]), (1, b""), (1, HEAD)] {
        let mut open = None;
        let stall = async |mut client: TcpStream| {
            client.read_u8().await.unwrap();
            client.write_all(response).await.unwrap();
            for _ in 0..20 {
                skip(STALL_MAX).await;
            }
            open = Some(client);
        };
        let error = exchange("http", ClientOptions::new(), bytes, stall).await.unwrap_err();
        assert!(error.contains("no progress for"), "{error}");
    }
}

#[tokio::test]
async fn a_self_signed_certificate_must_be_trusted_current_and_for_the_store() {
    for (name, until, is_trusted, refusal) in [
        ("127.0.0.1", 4000, true, None),
        ("127.0.0.1", 4000, false, Some("SSL_CERT_FILE")),
        ("127.0.0.1", 2001, true, Some("expired")),
        ("other", 4000, true, Some("not valid for name")),
    ] {
        let mut params = CertificateParams::new([name.to_owned()]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = date_time_ymd(until, 1, 1);
        let keys = [(); 2].map(|()| KeyPair::generate().unwrap());
        let [own, other] = keys.each_ref().map(|key| params.self_signed(key).unwrap());
        let trusted = if is_trusted { own.pem() } else { other.pem() };
        let key = PrivatePkcs8KeyDer::from(keys[0].serialize_der()).into();
        let config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![own.into()], key);
        let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
        let serve = async |client: TcpStream| {
            let Ok(mut client) = acceptor.accept(client).await else { return };
            while client.read_u8().await.unwrap() != 0 {}
            client.write_all(&[HEAD, &[0; 20]].concat()).await.unwrap();
            client.flush().await.unwrap();
        };
        let options = ClientOptions::new().with_proxy_ca_certificate(trusted);
        match (exchange("https", options, 1, serve).await, refusal) {
            (Ok(20), None) => {}
            (Err(error), Some(refusal)) if error.contains(refusal) => {}
            unexpected => panic!("{unexpected:?}"),
        }
    }
}
