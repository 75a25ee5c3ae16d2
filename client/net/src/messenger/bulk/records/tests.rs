//! rustls is the other end of each test.

use super::*;
use crate::tls::{self, ClusterCa, Credentials, Validity};
use rustls::crypto::ring::cipher_suite;
use rustls::{ClientConnection, Connection, ServerConnection, SupportedCipherSuite};
use std::io::{Read as _, Write as _};
use std::sync::Arc;

fn output(connection: &mut Connection) -> Vec<u8> {
    let mut bytes = Vec::new();
    while connection.write_tls(&mut bytes).unwrap() > 0 {}
    bytes
}

fn input(connection: &mut Connection, mut bytes: &[u8]) -> Vec<u8> {
    let mut content = Vec::new();
    while !bytes.is_empty() {
        connection.read_tls(&mut bytes).unwrap();
        connection.process_new_packets().unwrap();
        let _ = connection.reader().read_to_end(&mut content);
    }
    content
}

/// Returns our keys for sending and receiving, and the peer.
fn connected(suite: SupportedCipherSuite) -> (Keys, Keys, Connection) {
    let (ca, entity) = (ClusterCa::create("f").unwrap(), "osd.0".parse().unwrap());
    let (cert_pem, key_pem) = ca.issue(&entity, Validity::default()).unwrap();
    let ca_pem = ca.certificate_pem().into();
    let credentials =
        Credentials { fsid: "f".into(), entity, monitors: vec![], ca_pem, cert_pem, key_pem };
    let mut client = tls::client_config(&credentials).unwrap();
    client.enable_secret_extraction = true;
    let ours = tls::server_config(&credentials).unwrap();
    let mut provider = (**ours.crypto_provider()).clone();
    provider.cipher_suites = vec![suite];
    let server = rustls::ServerConfig::builder_with_provider(provider.into());
    let server = server.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let mut server = server.with_cert_resolver(ours.cert_resolver.clone());
    server.send_tls13_tickets = 0;
    let client = ClientConnection::new(Arc::new(client), "osd".try_into().unwrap());
    let mut client = Connection::from(client.unwrap());
    let mut server = Connection::from(ServerConnection::new(Arc::new(server)).unwrap());
    for _ in 0..2 {
        input(&mut server, &output(&mut client));
        input(&mut client, &output(&mut server));
    }
    assert_eq!(client.negotiated_cipher_suite(), Some(suite));
    server.set_buffer_limit(None);
    let secrets = client.dangerous_extract_secrets().unwrap();
    (Keys::new(secrets.tx).unwrap(), Keys::new(secrets.rx).unwrap(), server)
}

#[test]
fn records_of_every_cipher_pass_in_both_directions() {
    for suite in [
        cipher_suite::TLS13_AES_128_GCM_SHA256,
        cipher_suite::TLS13_AES_256_GCM_SHA384,
        cipher_suite::TLS13_CHACHA20_POLY1305_SHA256,
    ] {
        let (mut sending, mut receiving, mut peer) = connected(suite);
        for length in [1, 4096, 16_383, 16_384, 16_385, 100_000] {
            // Zeroes at the end must not be taken for padding.
            let content: Vec<u8> = (0..length).map(|at| ((length - at) / 3) as u8).collect();
            let mut chunks: Vec<Bytes> = content.chunks(5000).map(Bytes::copy_from_slice).collect();
            let (mut rest, mut sealed) = (&mut chunks[..], Vec::new());
            while !rest.is_empty() {
                sending.seal(&mut rest, &mut sealed);
            }
            assert!(input(&mut peer, &sealed) == content);

            peer.writer().write_all(&content).unwrap();
            let (mut opened, mut buffer) = (Vec::new(), Vec::new());
            for piece in output(&mut peer).chunks(if length < 5000 { 1 } else { 40_000 }) {
                buffer.extend_from_slice(piece);
                let (content, next) = receiving.open(&mut buffer).unwrap();
                opened.extend(buffer.drain(..next).take(content));
            }
            assert!(opened == content && buffer.is_empty());
        }
    }
}

#[test]
fn damaged_repeated_and_other_records_are_refused() {
    let refusal = |make: &dyn Fn(&mut Connection, Vec<u8>) -> Vec<u8>| {
        let (_, mut keys, mut peer) = connected(cipher_suite::TLS13_AES_128_GCM_SHA256);
        peer.writer().write_all(b"frame").unwrap();
        let record = output(&mut peer);
        keys.open(&mut make(&mut peer, record)).unwrap_err().to_string()
    };
    for at in [0, 2, 4, 5, 10, 26] {
        refusal(&|_, mut record| {
            record[at] ^= 2;
            record
        });
    }
    assert!(refusal(&|_, record| record.repeat(2)).contains("damaged"));
    assert!(refusal(&|_, _| vec![23, 3, 3, 0, 0]).contains("damaged"));
    assert!(refusal(&|_, _| vec![23, 3, 3, 0x40, 0x12]).contains("invalid header"));
    let key_update = refusal(&|peer, record| {
        peer.refresh_traffic_keys().unwrap();
        [record, output(peer)].concat()
    });
    assert!(key_update.contains("no application data"));
}
