//! Stores that fail or lie. `tests/copies` has the real ones.

use crate::*;
use std::io::{BufRead as _, BufReader, Write as _};

/// A client of a server that sends these replies, one for each connection.
fn scripted(replies: &'static [(&str, &str)]) -> Client {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for (head, body) in replies {
            let (mut socket, _) = listener.accept().unwrap();
            BufReader::new(&socket).lines().map(|line| line.unwrap()).find(String::is_empty);
            let reply = format!("HTTP/1.1 {head}\r\nconnection: close\r\n\r\n{body}");
            socket.write_all(reply.as_bytes()).unwrap();
        }
    });
    Client::new(&Config { endpoint, ..Config::default() }).unwrap()
}

#[tokio::test]
async fn a_download_continues_after_a_cut_and_an_overload() {
    let client = scripted(&[
        ("200 OK\r\ncontent-length: 6", "abc"),
        ("503 Slow Down", ""),
        ("206 Partial\r\ncontent-range: bytes 3-5/6", "def"),
    ]);
    let (mut download, mut all) = (client.download(Request::new("GET", "b", "k"), "e"), Vec::new());
    while let Some(bytes) = download.next().await.unwrap() {
        all.extend(bytes);
    }
    assert_eq!(all, b"abcdef");
}

#[tokio::test]
async fn wrong_replies_are_errors() {
    let client = scripted(&[
        ("200 OK", "abc"),
        ("200 OK", "too long"),
        ("200 OK", "<html></html>"),
        ("200 OK", "<ListBucketResult><Contents>"),
        ("200 OK", "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>"),
        ("307 Moved\r\nlocation: /elsewhere", ""),
    ]);
    for range in [Some(3..6), None] {
        assert!(matches!(client.get("b", "k", range, 3).await, Err(Error::Malformed(_))));
    }
    for _ in 0..3 {
        assert!(matches!(client.list("b", "", None).await, Err(Error::Malformed(_))));
    }
    let redirected = tokio::spawn(async move { client.size("b", "k").await });
    assert_eq!(redirected.await.unwrap().unwrap_err().status(), Some(307));
}

#[test]
fn a_url_has_an_endpoint_a_bucket_and_no_password() {
    let parts = split_url("https://[::1]:9000/b/x/y/").unwrap();
    assert_eq!(parts, ("https://[::1]:9000".into(), "b".into(), "x/y".into()));
    for bad in ["host/b", "s3://b/x", "http://host", "http://me:secret@host/b", "http://h:1e9/b"] {
        assert!(!split_url(bad).unwrap_err().to_string().contains("secret"), "{bad}");
    }
}
