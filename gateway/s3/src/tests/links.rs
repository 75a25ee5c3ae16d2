//! Presigned URLs, host names and regions.

use super::*;

#[test]
fn the_query_of_a_link_counts_as_headers() {
    served(Config::default(), async |alice, _| {
        // The JavaScript SDK adds the checksum of an empty body to every link.
        let link = alice.link(
            "PUT",
            "/bucket/k?x-amz-acl=public-read&x-amz-checksum-crc32=AAAAAA%3D%3D&x-amz-meta-user=7\
             &x-amz-sdk-checksum-algorithm=CRC32&x-amz-storage-class=STANDARD_IA\
             &x-amz-tagging=a%3D1&x-id=PutObject",
        );
        let stored = alice.ask_unsigned(put(&link, "picture")).await;
        assert_eq!(stored.status, 200, "{}", stored.text());
        let got = alice.ask_unsigned(get("/bucket/k")).await;
        assert_eq!((&*got.text(), got.header("x-amz-meta-user")), ("picture", Some("7")));
        assert_eq!(got.header("x-amz-storage-class"), Some("STANDARD_IA"));
        assert_eq!(alice.ok(get("/bucket/k?tagging")).await.elements("Value"), ["1"]);
        let summed = alice.link("PUT", "/bucket/k?x-amz-checksum-crc32=NhCmhg%3D%3D");
        for (ask, code) in [
            (put(&link, "x").added("x-amz-meta-user", "8"), "SignatureDoesNotMatch"),
            (put(&format!("{link}&x-amz-meta-more=1"), "x"), "SignatureDoesNotMatch"),
            (put(&summed, "not hello"), "BadDigest"),
            (put(&alice.link("PUT", "/bucket/k?x-amz-not-invented-yet=1"), "x"), "NotImplemented"),
        ] {
            assert_eq!(alice.ask_unsigned(ask).await.code(), code);
        }
        assert_eq!(alice.ok(get("/bucket/k")).await.text(), "picture");
    });
}

#[test]
fn a_link_that_the_gateway_signs_opens_only_its_object() {
    served(Config::default(), async |alice, _| {
        alice.ok(put("/bucket/a%20b", "picture")).await;
        let host = alice.address.to_string();
        let keys = [&*alice.pair.access_key, &*alice.pair.secret_key];
        let extra = vec![("response-content-type", "image/png".into())];
        let query = crate::signature::v4::presign([&host, "/bucket/a b"], keys, 60, extra).unwrap();

        let got = alice.ask_unsigned(get(&format!("/bucket/a%20b?{query}"))).await;
        assert_eq!(got.text(), "picture");
        let other = alice.ask_unsigned(get(&format!("/bucket/other?{query}"))).await;
        assert_eq!(other.code(), "SignatureDoesNotMatch");
    });
}

#[test]
fn a_link_locks_what_it_says_to_lock() {
    served(Config::default(), async |alice, _| {
        alice.ok(with_object_lock("/locked")).await;
        let link = alice.link(
            "PUT",
            "/locked/k?x-amz-object-lock-mode=COMPLIANCE\
             &x-amz-object-lock-retain-until-date=2999-01-01T00%3A00%3A00Z",
        );
        let stored = alice.ask_unsigned(put(&link, "x")).await;
        let version = format!("/locked/k?versionId={}", stored.header("x-amz-version-id").unwrap());
        alice.refused(Ask::new("DELETE", &version), "AccessDenied").await;
    });
}

#[test]
fn only_a_signed_request_chooses_the_headers_of_its_reply() {
    served(Config::default(), async |alice, _| {
        alice.ok(put("/bucket/k", "<script>").header("x-amz-acl", "public-read")).await;
        let path = "/bucket/k?response-content-type=text%2Fhtml";
        assert_eq!(alice.ask_unsigned(get(path)).await.code(), "InvalidRequest");
        let signed = alice.ask_unsigned(get(&alice.link("GET", path))).await;
        assert_eq!(signed.header("content-type"), Some("text/html"));
        let split = get("/bucket/k?response-content-type=a%0D%0Aset-cookie%3Ab");
        alice.refused(split, "InvalidArgument").await;
    });
}

#[test]
fn all_host_names_lead_to_the_same_bucket() {
    let domains = vec!["example.test".into(), "s3.example.test".into()];
    served(Config { domains, ..Config::default() }, async |alice, _| {
        alice.ok(put("/storage", "")).await;
        for (host, path) in [
            ("s3.example.test", "/bucket/k"),
            ("s3.example.test:7481", "/bucket/k"),
            ("bucket.s3.example.test", "/k"),
            ("bucket.s3.example.test:7481", "/k"),
            ("bucket.example.test", "/k"),
            ("localhost:7481", "/bucket/k"),
            ("gateway.lan", "/bucket/k"),
            ("storage", "/bucket/k"),
        ] {
            alice.ok(put(path, host).header("host", host)).await;
            assert_eq!(alice.ok(get("/bucket/k")).await.text(), host);
        }
        assert!(alice.ok(get("/storage")).await.elements("Key").is_empty());
    });
}

#[test]
fn any_region_is_accepted_and_a_bucket_tells_its_own() {
    served(Config::default(), async |alice, _| {
        for region in ["US", "EU", "RegionOne", "auto", ""] {
            alice.ok(get("/bucket").region(region)).await;
        }
        let located = "<CreateBucketConfiguration><LocationConstraint>RegionOne\
                       </LocationConstraint></CreateBucketConfiguration>";
        alice.ok(put("/located", located)).await;
        for (path, region) in [("/bucket", "us-east-1"), ("/located", "RegionOne")] {
            let head = alice.ok(Ask::new("HEAD", path)).await;
            assert_eq!(head.header("x-amz-bucket-region"), Some(region));
        }
    });
}
