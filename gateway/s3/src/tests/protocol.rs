//! What clients may rely on, and what they cannot get away with.

use super::*;

#[test]
fn objects_come_back_with_what_was_said_of_them() {
    served(Config::default(), async |alice, _| {
        let large: Vec<u8> = (0..5_000_000_u32).map(|at| (at / 7) as u8).collect();
        for body in [b"hello".to_vec(), large] {
            let said = put("/bucket/a%20key", body.clone())
                .header("content-type", "text/x-test")
                .header("x-amz-meta-color", "blue")
                .header("x-amz-tagging", "a=1");
            let stored = alice.ask(said).await;
            assert_eq!(stored.status, 200, "{}", stored.text());
            let got = alice.ask(get("/bucket/a%20key")).await;
            assert!(got.body == body, "{} bytes: {}", got.body.len(), got.head);
            assert_eq!(got.header("content-type"), Some("text/x-test"));
            assert_eq!(got.header("x-amz-meta-color"), Some("blue"));
            assert_eq!(got.header("etag"), stored.header("etag"));
            assert_eq!(got.header("x-amz-tagging-count"), Some("1"));
            let part = alice.ask(get("/bucket/a%20key").header("range", "bytes=-3")).await;
            assert_eq!((part.status, &part.body[..]), (206, &body[body.len() - 3..]));
            let head = alice.ask(Ask::new("HEAD", "/bucket/a%20key")).await;
            let length = body.len().to_string();
            assert_eq!((head.status, head.header("content-length")), (200, Some(&length[..])));
            let tag = stored.header("etag").unwrap();
            let same = alice.ask(get("/bucket/a%20key").header("if-none-match", tag)).await;
            assert_eq!((same.status, same.body.len()), (304, 0));
        }
        let attributes = get("/bucket/a%20key?attributes");
        let attributes = attributes.header("x-amz-object-attributes", "ETag,ObjectSize");
        let attributes = alice.ask(attributes).await.text();
        assert!(attributes.contains("<ObjectSize>5000000</ObjectSize>"), "{attributes}");
        assert!(!attributes.contains('\'') && !attributes.contains("<ETag>\""), "{attributes}");
        let listed = alice.ask(get("/bucket?list-type=2&prefix=a&encoding-type=url")).await;
        assert!(listed.text().contains("<Key>a%20key</Key>"), "{}", listed.text());
        assert_eq!(alice.ask(get("/bucket/none")).await.code(), "NoSuchKey");
        assert_eq!(alice.ask(get("/nobodys/none")).await.code(), "NoSuchBucket");
        assert_eq!(alice.ask(Ask::new("DELETE", "/bucket")).await.code(), "BucketNotEmpty");
    });
}

#[test]
fn a_body_that_is_not_what_it_says_changes_nothing() {
    served(Config::default(), async |alice, _| {
        let key = "/bucket/k";
        assert_eq!(alice.ask(put(key, "old")).await.status, 200);
        let large = vec![7; 100_000];
        for body in [b"new".to_vec(), large] {
            let put = || put(key, body.clone());
            let wrong_md5 = put().header("content-md5", "AAAAAAAAAAAAAAAAAAAAAA==");
            assert_eq!(alice.ask(wrong_md5).await.code(), "BadDigest");
            assert_eq!(alice.ask(put().header("content-md5", "x")).await.code(), "InvalidDigest");
            let wrong_crc = put().header("x-amz-checksum-crc32", "AAAAAA==");
            assert_eq!(alice.ask(wrong_crc).await.code(), "BadDigest");
            let wrong_hash = put().hash(&client::sha256(b"other"));
            assert_eq!(alice.ask(wrong_hash).await.code(), "XAmzContentSHA256Mismatch");
            let half = body.len() / 2;
            let cut = alice.ask(put().hash("UNSIGNED-PAYLOAD").cut(half)).await;
            assert_ne!(cut.status, 200);
            assert_eq!(alice.ask(get(key)).await.text(), "old");
        }
    });
}

/// As SDKs send since 2025, unless told otherwise: in chunks, with a checksum behind them.
#[test]
fn checksums_may_come_behind_the_body() {
    served(Config::default(), async |alice, _| {
        let key = "/bucket/k";
        let send = |body: String, length: usize| {
            put(key, body)
                .hash("STREAMING-UNSIGNED-PAYLOAD-TRAILER")
                .header("content-encoding", "aws-chunked")
                .header("x-amz-decoded-content-length", &length.to_string())
                .header("x-amz-trailer", "x-amz-checksum-crc32")
        };
        // The CRC-32 of "hello" is 3610a686.
        let good = "5\r\nhello\r\n0\r\nx-amz-checksum-crc32:NhCmhg==\r\n\r\n";
        let stored = alice.ask(send(good.into(), 5)).await;
        assert_eq!(stored.status, 200, "{}", stored.text());
        assert_eq!(stored.header("x-amz-checksum-crc32"), Some("NhCmhg=="));
        let got = alice.ask(get(key).header("x-amz-checksum-mode", "ENABLED")).await;
        assert_eq!((&got.text()[..], got.header("content-encoding")), ("hello", None));
        assert_eq!(got.header("x-amz-checksum-crc32"), Some("NhCmhg=="));
        for (body, length, code) in [
            (good.replace("NhC", "NhD"), 5, "BadDigest"),
            ("5\r\nhello\r\n0\r\n\r\n".into(), 5, "InvalidRequest"),
            ("5\r\nhello\r\n".into(), 5, "IncompleteBody"),
            (good.into(), 6, "IncompleteBody"),
            (good.into(), 4, "IncompleteBody"),
        ] {
            assert_eq!(alice.ask(send(body.clone(), length)).await.code(), code, "{body}");
        }
        assert_eq!(alice.ask(get(key)).await.text(), "hello");
    });
}

#[test]
fn only_the_owner_gets_in_and_only_with_his_key() {
    served(Config::default(), async |alice, bob| {
        let key = "/bucket/k";
        assert_eq!(alice.ask(put(key, "secret")).await.status, 200);
        assert_eq!(bob.ask(get(key)).await.code(), "AccessDenied");
        assert_eq!(bob.ask(Ask::new("PUT", "/bucket")).await.code(), "BucketAlreadyExists");
        assert_eq!(alice.ask(Ask::new("PUT", "/bucket")).await.status, 200, "it is hers");
        assert_eq!(alice.ask_unsigned(get(key)).await.code(), "AccessDenied");
        let mixed = |access_key: &str, secret_key: &str| Client {
            pair: KeyPair { access_key: access_key.into(), secret_key: secret_key.into() },
            ..alice.clone()
        };
        let wrong = mixed(&alice.pair.access_key, &bob.pair.secret_key).ask(get(key)).await;
        assert_eq!(wrong.code(), "SignatureDoesNotMatch");
        let unknown = mixed("NOBODY", &alice.pair.secret_key).ask(get(key)).await;
        assert_eq!(unknown.code(), "InvalidAccessKeyId");
        // A link lets whoever has it read one object, and nothing else.
        let link = alice.link("GET", key);
        assert_eq!(bob.ask_unsigned(get(&link)).await.text(), "secret");
        let other = link.replace("/k?", "/l?");
        assert_eq!(bob.ask_unsigned(get(&other)).await.code(), "SignatureDoesNotMatch");
        let upload = alice.link("PUT", "/bucket/upload");
        let steered = put(&upload, "").added("x-amz-copy-source", "/bucket/k");
        assert_eq!(bob.ask_unsigned(steered).await.code(), "AccessDenied");
        let steered = get(key).added("x-amz-expected-bucket-owner", "alice");
        assert_eq!(alice.ask(steered).await.code(), "AccessDenied");
    });
}

/// Its sender may be slow to listen: the answer comes all the same.
#[test]
fn whoever_sends_much_for_nothing_hears_why() {
    served(Config::default(), async |alice, _| {
        let stranger = Client {
            pair: KeyPair { access_key: "NOBODY".into(), secret_key: "x".into() },
            ..alice
        };
        let refused = stranger.ask(put("/bucket/k", vec![0; 900_000])).await;
        assert_eq!(refused.code(), "InvalidAccessKeyId");
    });
}

#[test]
fn a_body_that_stands_still_is_given_up() {
    let config = Config { body_timeout: Duration::from_millis(50), ..Config::default() };
    served(config, async |alice, _| {
        use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
        let link = alice.link("PUT", "/bucket/k");
        let head = format!(
            "PUT {link} HTTP/1.1\r\nhost: {}\r\ncontent-length: 9\r\n\r\nhalf",
            alice.address
        );
        let mut stream = tokio::net::TcpStream::connect(alice.address).await.unwrap();
        stream.write_all(head.as_bytes()).await.unwrap();
        let mut answer = [0; 12];
        stream.read_exact(&mut answer).await.unwrap();
        assert_eq!(&answer, b"HTTP/1.1 400");
    });
}

#[test]
fn a_weak_etag_satisfies_only_if_none_match() {
    served(Config::default(), async |alice, _| {
        let weak = format!("W/{}", alice.ok(put("/bucket/k", "x")).await.header("etag").unwrap());
        alice.refused(put("/bucket/k", "y").header("if-match", &weak), "PreconditionFailed").await;
        assert_eq!(alice.ask(get("/bucket/k").header("if-none-match", &weak)).await.status, 304);
    });
}

#[test]
fn a_repeated_completion_checks_the_size() {
    served(Config::default(), async |alice, _| {
        let upload = alice.begin(post("/bucket/k?uploads", "")).await;
        let complete = alice.only_part(&upload, "xy").await;
        alice.ok(complete.clone()).await;
        let sized = |size| complete.clone().header("x-amz-mp-object-size", size);
        alice.refused(sized("9"), "InvalidRequest").await;
        alice.ok(sized("2")).await;
    });
}

#[test]
fn a_bucket_is_created_with_its_tags() {
    served(Config::default(), async |alice, _| {
        let create = |path: &str, count: usize, value: &str| {
            let tag = |at| format!("<Tag><Key>{at}</Key><Value>{value}</Value></Tag>");
            let tags: String = (0..count).map(tag).collect();
            let body = format!(
                "<CreateBucketConfiguration><Tags>{tags}</Tags></CreateBucketConfiguration>"
            );
            put(path, body)
        };
        let value = "v".repeat(100);
        for (path, count) in [("/few", 1), ("/many", 50)] {
            alice.refused(create(path, 51, "v"), "InvalidTag").await;
            alice.refused(get(path), "NoSuchBucket").await;
            for _ in ["first", "repeated"] {
                alice.ok(create(path, count, &value)).await;
            }
            alice.refused(create(path, count, "other"), "BucketAlreadyOwnedByYou").await;
            let tags = alice.ok(get(&format!("{path}?tagging"))).await;
            assert_eq!(tags.elements("Value"), vec![value.clone(); count]);
        }
        alice.ok(create("/none", 0, "")).await;
        alice.refused(get("/none?tagging"), "NoSuchTagSet").await;
        let enforced = put("/none", "").header("x-amz-object-ownership", "BucketOwnerEnforced");
        alice.refused(enforced, "BucketAlreadyOwnedByYou").await;
    });
}
