//! Tests the client against servers on loopback that are slow, stall, or respond unusually.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::thread;

use rustls::RootCertStore;
use rustls::crypto::aws_lc_rs::default_provider;

use super::*;

const LIMIT: Duration = Duration::from_secs(30);
const OK: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";
/// More than the buffers of a socket take.
const UPLOAD_MIB: usize = 24;

/// Starts a server that runs `serve` for one connection, and returns its address. It closes the
/// connection only after the client has, because unread bytes would reset it.
fn server(serve: impl FnOnce(&mut BufReader<TcpStream>) + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let run = move || {
        let mut stream = BufReader::new(listener.accept().unwrap().0);
        serve(&mut stream);
        let _ = io::copy(&mut stream, &mut io::sink());
    };
    thread::Builder::new().spawn(run).unwrap();
    address
}

fn read_head(stream: &mut BufReader<TcpStream>) {
    stream.lines().map(Result::unwrap).find(String::is_empty).unwrap();
}

/// Gets a path from a server that sends `response`.
fn get(response: Vec<u8>, limit: Duration) -> Result<Response, HttpError> {
    let address = server(move |stream| {
        read_head(stream);
        let _ = stream.get_mut().write_all(&response);
    });
    send(client(None, limit).get(format!("http://{address}/")))
}

fn upload(address: &str, limit: Duration) -> Result<Response, HttpError> {
    send(client(None, limit).post(format!("http://{address}/")).body(vec![0_u8; UPLOAD_MIB << 20]))
}

#[test]
fn a_slow_upload_succeeds() {
    let address = server(|stream| {
        read_head(stream);
        for _ in 0..UPLOAD_MIB {
            thread::sleep(Duration::from_millis(50));
            stream.read_exact(&mut vec![0; 1 << 20]).unwrap();
        }
        stream.get_mut().write_all(OK).unwrap();
    });
    assert_eq!(upload(&address, LIMIT).unwrap().body, b"ok");
}

#[test]
fn a_stalled_upload_or_response_fails() {
    let limit = Duration::from_millis(300);
    let never_accepts = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = never_accepts.local_addr().unwrap().to_string();
    for outcome in [upload(&address, limit), get(OK[..OK.len() - 1].to_vec(), limit)] {
        assert_eq!(outcome.unwrap_err().to_string(), "operation timed out");
    }
}

#[test]
fn a_redirect_is_not_followed() {
    let redirect = b"HTTP/1.1 307 Temporary Redirect\r\nlocation: /x\r\ncontent-length: 0\r\n\r\n";
    assert_eq!(get(redirect.to_vec(), LIMIT).unwrap().status, StatusCode::TEMPORARY_REDIRECT);
}

#[test]
fn a_body_is_limited() {
    let mut response = b"HTTP/1.1 200 OK\r\n\r\n".to_vec();
    response.resize(response.len() + BODY_BYTES_MAX + 1, 0);
    assert_eq!(get(response, LIMIT).unwrap_err().to_string(), "the response is too long");
}

#[test]
fn a_port_without_tls_is_recognized() {
    let tls = ClientConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth();
    let address = server(|stream| stream.get_mut().write_all(OK).unwrap());
    let error = send(client(Some(&tls), LIMIT).get(format!("https://{address}/"))).unwrap_err();
    assert!(matches!(error, HttpError::Tls(TlsFailure::NotOffered)), "{error}");
}

/// Tokio's own channels stop delivering to a task that has used them 128 times without yielding.
#[tokio::test]
async fn a_task_may_send_many_requests_without_yielding() {
    for _ in 0..200 {
        assert_eq!(get(OK.to_vec(), LIMIT).unwrap().body, b"ok");
    }
}
