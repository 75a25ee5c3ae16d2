//! Requests that the gateway does not serve are refused, and change nothing.

use super::*;

#[test]
fn an_unknown_operation_does_not_run_as_a_plain_one() {
    served(Config::default(), async |alice, _| {
        alice.ok(put("/spare", "")).await;
        alice.ok(put("/bucket/report", "work")).await;
        let delete = |path| Ask::new("DELETE", path);
        for ask in [
            put("/bucket/report?encryption", "<ObjectEncryption/>"),
            put("/bucket/report?renameObject", "").header("x-amz-rename-source", "bucket/draft"),
            put("/bucket/report?annotation&annotationName=note", "reviewed"),
            put("/bucket/report?notInventedYet", "x"),
            put("/bucket/report", "x").header("x-amz-write-offset-bytes", "4"),
            put("/bucket/report", "x").header("x-amz-not-invented-yet", "1"),
            put("/bucket/report", "x").header("content-range", "bytes 0-0/4"),
            get("/bucket/report?annotation&annotationName=note"),
            post("/bucket/report?restore", ""),
            delete("/bucket/report?annotation&annotationName=note"),
            delete("/spare?metadataConfiguration"),
            delete("/spare?website"),
            get("/spare?abac"),
        ] {
            alice.refused(ask, "NotImplemented").await;
        }
        alice.ok(delete("/spare?lifecycle")).await;
        alice.ok(delete("/spare?encryption")).await;
        assert_eq!(alice.ok(get("/bucket/report")).await.text(), "work");
        alice.ok(Ask::new("HEAD", "/spare")).await;
    });
}

#[test]
fn a_setting_that_was_never_made_is_not_found() {
    served(Config::default(), async |alice, _| {
        for (path, code) in [
            ("/bucket?lifecycle", "NoSuchLifecycleConfiguration"),
            ("/bucket?encryption", "ServerSideEncryptionConfigurationNotFoundError"),
        ] {
            let answer = alice.ask(get(path)).await;
            assert_eq!((answer.status, &*answer.code()), (404, code));
        }
    });
}
