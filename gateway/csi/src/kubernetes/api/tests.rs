//! Tests of the client against a mock API server on loopback.

use super::*;
use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::json;
use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};

/// Starts a server that replies with the status that ends a request's path. It reads only one
/// request from each connection, but keeps it open. The receiver gets the text of each request.
fn server(folder: &Path) -> (Account, Receiver<String>) {
    let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    fs::write(folder.join("ca.crt"), identity.cert.pem()).unwrap();
    fs::write(folder.join("token"), "first\n").unwrap();
    let key = PrivateKeyDer::Pkcs8(identity.signing_key.serialize_der().into());
    let config = ServerConfig::builder_with_provider(nacre_http_client::crypto_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth();
    let config = Arc::new(config.with_single_cert(vec![identity.cert.der().clone()], key).unwrap());
    let (listener, (sender, requests)) = (TcpListener::bind("127.0.0.1:0").unwrap(), channel());
    let url = format!("https://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        let mut open = Vec::new();
        for stream in listener.incoming().flatten() {
            let connection = ServerConnection::new(config.clone()).unwrap();
            let mut tls = BufReader::new(StreamOwned::new(connection, stream));
            let lines = (&mut tls).lines();
            let head: Vec<String> =
                lines.map_while(|line| line.ok().filter(|line| !line.is_empty())).collect();
            let Some(path) = head.first().and_then(|line| line.split(' ').nth(1)) else { continue };
            let length = head.iter().find_map(|line| line.strip_prefix("content-length: "));
            let (length, mut text) = (length.unwrap_or("0").parse().unwrap(), head.join("\n"));
            (&mut tls).take(length).read_to_string(&mut text).unwrap();
            sender.send(text).unwrap();
            let (status, body) = (path.rsplit('/').next().unwrap(), r#"{"message":"why"}"#);
            let reply = format!("HTTP/1.1 {status} -\r\ncontent-length: 17\r\n\r\n{body}");
            tls.get_mut().write_all(reply.as_bytes()).unwrap();
            open.push(tls);
        }
    });
    (Account { url, folder: folder.into() }, requests)
}

#[test]
fn names_lead_nowhere_else() {
    assert_eq!(path(&["api", "v1", "nodes", "a.b-1"]).unwrap(), "/api/v1/nodes/a.b-1");
    for bad in ["", "..", "a/b", "a?b", "a%2f", "ü"] {
        assert_eq!(path(&["api", bad]).unwrap_err().kind, Kind::NotFound, "{bad}");
    }
}

#[tokio::test]
async fn the_http_status_decides_and_no_request_is_repeated() {
    let folder = tempfile::tempdir().unwrap();
    let (account, requests) = server(folder.path());
    let api = Api::open(&account).unwrap();
    for (status, kind) in [
        ("404", Kind::NotFound),
        ("409", Kind::Exists),
        ("403", Kind::Unavailable),
        ("429", Kind::Unavailable),
        ("503", Kind::Unavailable),
    ] {
        let refusal = api.get(&[status]).await.unwrap_err();
        assert_eq!(refusal.kind, kind, "{refusal}");
        assert!(refusal.to_string().contains("): why"), "{refusal}");
        assert_eq!(requests.try_iter().count(), 1);
    }
}

#[tokio::test]
async fn each_request_has_the_current_token() {
    let folder = tempfile::tempdir().unwrap();
    let (account, requests) = server(folder.path());
    let api = Api::open(&account).unwrap();
    assert_eq!(api.get(&["200"]).await.unwrap(), json!({"message": "why"}));
    assert!(requests.recv().unwrap().contains("Bearer first"));
    fs::write(folder.path().join("token"), "second").unwrap();
    api.patch(&["200"], &json!({"a": 1})).await.unwrap();
    let request = requests.recv().unwrap();
    for part in ["PATCH /200 ", "Bearer second", "application/merge-patch+json", r#"{"a":1}"#] {
        assert!(request.contains(part), "{request}");
    }
}

#[tokio::test]
async fn a_server_with_another_ca_gets_no_request() {
    let (folder, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let ((account, requests), _) = (server(folder.path()), server(other.path()));
    let api = Api::open(&Account { folder: other.path().into(), ..account }).unwrap();
    let refusal = api.get(&["404"]).await.unwrap_err();
    assert_eq!(refusal.kind, Kind::Unavailable);
    assert!(refusal.to_string().contains("certificate"), "{refusal}");
    assert_eq!(requests.try_iter().count(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_silent_server_is_unavailable_after_the_timeout() {
    let (folder, silent) =
        (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let url = format!("https://{}", silent.local_addr().unwrap());
    let api = Api::open(&Account { url, ..server(folder.path()).0 }).unwrap();
    let start = tokio::time::Instant::now();
    assert_eq!(api.get(&["404"]).await.unwrap_err().kind, Kind::Unavailable);
    assert_eq!(start.elapsed().as_secs(), ANSWER_MAX.as_secs());
}

/// The driver opens its account before it starts a runtime.
#[test]
fn an_account_is_checked_without_a_runtime() {
    let folder = tempfile::tempdir().unwrap();
    server(folder.path());
    let open = |url: &str| {
        let account = Account { url: url.into(), folder: folder.path().into() };
        Api::open(&account).err().map(|refusal| refusal.kind)
    };
    assert_eq!(open("https://[::1]:6443"), None);
    assert_eq!(open("http://127.0.0.1"), Some(Kind::Invalid));
    let damaged = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    fs::write(folder.path().join("ca.crt"), damaged).unwrap();
    assert_eq!(open("https://127.0.0.1"), Some(Kind::Invalid));
}
