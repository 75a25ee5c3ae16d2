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
            delete("/spare?logging"),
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

#[test]
fn an_unknown_element_is_refused() {
    served(Config::default(), async |alice, _| {
        alice.ok(with_object_lock("/locked")).await;
        alice.ok(put("/locked/k", "x")).await;
        let set = |path: &str, root: &str, content: &str| {
            put(&format!("/locked{path}"), format!("<{root}>{content}</{root}>"))
        };
        let beside = "<Filter><Prefix>logs/</Prefix></Filter>\
                      <Rule><Status>Enabled</Status><Expiration><Days>1</Days></Expiration></Rule>";
        let misspelt = "<BlockPublicACLs>true</BlockPublicACLs>";
        for ask in [
            set("?lifecycle", "LifecycleConfiguration", beside),
            set("?publicAccessBlock", "PublicAccessBlockConfiguration", misspelt),
            set("/k?tagging", "Tagging", "<TagSet><Key>a</Key></TagSet>"),
            set("/k?tagging", "Tagging", "<TagSet><Tag><Key>a</Key><Val/></Tag></TagSet>"),
        ] {
            alice.refused(ask, "MalformedXML").await;
        }
        let hold = set("/k?retention", "Retention", "<EventHold>ON</EventHold>");
        alice.refused(hold, "NotImplemented").await;
        let mfa = |state: &str| {
            let content = format!("<Status>Enabled</Status><MFADelete>{state}</MFADelete>");
            set("?versioning", "VersioningConfiguration", &content)
        };
        alice.refused(mfa("Enabled"), "NotImplemented").await;
        alice.ok(mfa("Disabled")).await;
    });
}
