//! Headers as programs and browsers write them.

use super::*;

#[test]
fn stored_headers_come_back_as_they_were_sent() {
    served(Config::default(), async |alice, _| {
        for expires in ["0", "-1", "2030-01-01T00:00:00Z", "Tue, 1 Jan 2030 00:00:00 +0000"] {
            alice.ok(put("/bucket/k", "x").header("expires", expires)).await;
            assert_eq!(alice.ok(get("/bucket/k")).await.header("expires"), Some(expires));
        }
        for kind in ["multipart/form-data", "multipart/form-data; boundary=x", "no type"] {
            let upload =
                alice.begin(post("/bucket/k?uploads", "").header("content-type", kind)).await;
            alice.ok(alice.only_part(&upload, "x").await).await;
            assert_eq!(alice.ok(get("/bucket/k")).await.header("content-type"), Some(kind));
        }
    });
}

#[test]
fn a_read_passes_over_conditions_and_ranges_that_do_not_parse() {
    served(Config::default(), async |alice, _| {
        let stored = alice.ok(put("/bucket/k", "0123456789")).await;
        let etag = stored.header("etag").unwrap();
        let list = format!("\"a\", {etag}");
        for (name, value, status, content) in [
            ("if-modified-since", "0", 200, "0123456789"),
            ("if-unmodified-since", "yesterday", 200, "0123456789"),
            ("if-match", &list, 200, "0123456789"),
            ("if-none-match", &list, 304, ""),
            ("if-none-match", &format!("W/{etag}"), 304, ""),
            ("range", "bytes=0-1,5-6", 200, "0123456789"),
            ("range", "bytes=7-2", 200, "0123456789"),
            ("range", "", 200, "0123456789"),
            ("range", "bytes=-2", 206, "89"),
            ("range", "bytes=7-200", 206, "789"),
            ("range", "bytes=0-", 206, "0123456789"),
        ] {
            let got = alice.ask(get("/bucket/k").header(name, value)).await;
            assert_eq!((got.status, &*got.text()), (status, content), "{name}: {value}");
        }
        let beyond = alice.ask(get("/bucket/k").header("range", "bytes=10-")).await;
        assert_eq!((beyond.status, beyond.header("content-range")), (416, Some("bytes */10")));
        let others = get("/bucket/k").header("if-match", "\"a\", \"b\"");
        alice.refused(others, "PreconditionFailed").await;
        // A write would become unconditional.
        let vague =
            copy("bucket/k", "/bucket/c").header("x-amz-copy-source-if-modified-since", "0");
        alice.refused(vague, "InvalidArgument").await;
    });
}

#[test]
fn a_resumed_download_of_a_replaced_object_starts_over() {
    served(Config::default(), async |alice, _| {
        let old = alice.ok(put("/bucket/k", "old old")).await;
        alice.ok(put("/bucket/k", "new one")).await;
        let new = alice.ok(get("/bucket/k")).await;
        for (validator, status, content) in [
            (old.header("etag"), 200, "new one"),
            (Some("Mon, 01 Jan 2001 00:00:00 GMT"), 200, "new one"),
            (new.header("etag"), 206, "one"),
            (new.header("last-modified"), 206, "one"),
        ] {
            let ask = get("/bucket/k").header("range", "bytes=4-");
            let got = alice.ask(ask.header("if-range", validator.unwrap())).await;
            assert_eq!((got.status, &*got.text()), (status, content), "{validator:?}");
        }
    });
}
