//! How bodies are framed, and how large they may be.

use super::client::{read_answer, read_head};
use super::*;

/// As a stream of the JavaScript SDK: `aws-chunked` inside HTTP's chunks, without `Content-Length`.
fn streamed(path: &str, content: &str, encoding: &str) -> Ask {
    let sum = checksums::crc32(content.as_bytes());
    let chunk =
        |bytes: &[u8]| format!("{:x}\r\n{}\r\n", bytes.len(), str::from_utf8(bytes).unwrap());
    let inner = content.as_bytes().chunks(65_536).map(chunk).collect::<String>()
        + &format!("0\r\nx-amz-checksum-crc32:{sum}\r\n\r\n");
    put(path, inner.as_bytes().chunks(9000).map(chunk).collect::<String>() + "0\r\n\r\n")
        .hash("STREAMING-UNSIGNED-PAYLOAD-TRAILER")
        .header("transfer-encoding", "chunked")
        .header("content-encoding", encoding)
        .header("x-amz-decoded-content-length", &content.len().to_string())
        .header("x-amz-trailer", "x-amz-checksum-crc32")
}

#[test]
fn a_stream_needs_only_its_decoded_length() {
    served(Config::default(), async |alice, _| {
        for content in [String::new(), "nine byte".into(), "0123456789".repeat(30_000)] {
            for (sent, kept) in [("aws-chunked", None), ("gzip,aws-chunked", Some("gzip"))] {
                alice.ok(streamed("/bucket/k", &content, sent)).await;
                let got = alice.ok(get("/bucket/k")).await;
                assert!(got.text() == content, "{} bytes", content.len());
                assert_eq!(got.header("content-encoding"), kept);
            }
        }
        let upload = alice.begin(post("/bucket/parts?uploads", "")).await;
        let part =
            alice.ok(streamed(&format!("{upload}&partNumber=1"), "part", "aws-chunked")).await;
        alice.ok(client::completion(&upload, &part, "")).await;
        assert_eq!(alice.ok(get("/bucket/parts")).await.text(), "part");
        let unmeasured = put("/bucket/k", "1\r\nx\r\n0\r\n\r\n").hash("UNSIGNED-PAYLOAD");
        alice
            .refused(unmeasured.header("transfer-encoding", "chunked"), "MissingContentLength")
            .await;
    });
}

#[test]
fn an_empty_put_gets_the_continue_that_it_expects() {
    served(Config::default(), async |alice, _| {
        let mut stream = alice.start(put("/bucket/k", "").header("expect", "100-continue")).await;
        assert_eq!(read_head(&mut stream).await, "HTTP/1.1 100 Continue\r\n\r\n");
        let answer = read_answer(stream).await;
        assert_eq!(answer.header("etag"), Some("\"d41d8cd98f00b204e9800998ecf8427e\""));
    });
}

/// No byte of these bodies is sent, so a gateway that waited for one would answer `RequestTimeout`.
#[test]
fn an_oversized_body_is_refused_by_its_length() {
    served(Config::default(), async |alice, _| {
        let part = alice.begin(post("/bucket/k?uploads", "")).await + "&partNumber=1";
        let form = post("/bucket", "").header("content-type", "multipart/form-data; boundary=x");
        for (ask, length, code) in [
            (put("/bucket/k", ""), (5_u64 << 30) + 1, "EntityTooLarge"),
            (put(&part, ""), (5 << 30) + 1, "EntityTooLarge"),
            (form, 6 << 30, "EntityTooLarge"),
            (put("/bucket?policy", ""), (1 << 20) + 1, "MaxMessageLengthExceeded"),
            (put("/bucket/k?tagging", ""), 3 << 20, "MaxMessageLengthExceeded"),
            (post("/bucket?delete", ""), (8 << 20) + 1, "MaxMessageLengthExceeded"),
            (post("/", ""), 1 << 20, "MaxMessageLengthExceeded"),
        ] {
            let ask = ask.added("content-length", &length.to_string()).hash("UNSIGNED-PAYLOAD");
            alice.refused(ask.added("expect", "100-continue"), code).await;
        }
    });
}

#[test]
fn a_thousand_escaped_keys_are_deleted_at_once() {
    served(Config::default(), async |alice, _| {
        alice.ok(put(&format!("/bucket/7{}", "%26".repeat(500)), "x")).await;
        let object = |at| format!("<Object><Key>{at}{}</Key></Object>", "&amp;".repeat(500));
        let list = format!("<Delete>{}</Delete>", (0..1000).map(object).collect::<String>());
        assert!(list.len() > 2 << 20);
        assert_eq!(alice.ok(post("/bucket?delete", list)).await.elements("Deleted").len(), 1000);
        assert!(alice.ok(get("/bucket")).await.elements("Key").is_empty());
    });
}

#[test]
fn a_request_that_would_be_misread_deletes_nothing_else() {
    served(Config::default(), async |alice, _| {
        for key in ["/bucket/a", "/bucket/a%26b"] {
            alice.ok(put(key, "0123456789")).await;
        }
        let delete = |object: &str| {
            post("/bucket?delete", format!("<Delete><Object>{object}</Object></Delete>"))
        };
        alice.refused(delete("<Key>a</Key><Size>10GB</Size>"), "MalformedXML").await;
        alice.refused(Ask::new("DELETE", "/bucket/a?versionId="), "InvalidArgument").await;
        alice.ok(delete("<Key>a<![CDATA[&b]]></Key>")).await;
        assert_eq!(alice.ok(get("/bucket")).await.elements("Key"), ["a"]);
    });
}
