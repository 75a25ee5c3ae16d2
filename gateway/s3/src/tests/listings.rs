//! The order of listings, and keys in their XML.

use super::*;

/// `KEY+` for a version and `KEY-` for a delete marker, in the order of the document.
fn entries(answer: &client::Answer) -> Vec<String> {
    let text = answer.text().replace("<Version>", "\0+").replace("<DeleteMarker>", "\0-");
    let signs = text.split('\0').skip(1).map(|entry| &entry[..1]);
    answer.elements("Key").into_iter().zip(signs).map(|(key, sign)| key + sign).collect()
}

#[test]
fn versions_and_delete_markers_are_one_sequence() {
    served(Config::default(), async |alice, _| {
        let enable = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
        alice.ok(put("/bucket?versioning", enable)).await;
        for (method, key) in [
            ("PUT", "a"),
            ("PUT", "b"),
            ("PUT", "c"),
            ("DELETE", "a"),
            ("DELETE", "b"),
            ("PUT", "b"),
        ] {
            alice.ok(Ask::new(method, &format!("/bucket/{key}"))).await;
        }
        let all = alice.ok(get("/bucket?versions")).await;
        assert_eq!(entries(&all), ["a-", "a+", "b+", "b-", "b+", "c+"]);
        assert_eq!(all.elements("IsLatest"), ["true", "false", "true", "false", "false", "true"]);
        let first = alice.ok(get("/bucket?versions&max-keys=3")).await;
        let [key, version] =
            ["NextKeyMarker", "NextVersionIdMarker"].map(|name| first.elements(name).remove(0));
        let rest = format!("/bucket?versions&key-marker={key}&version-id-marker={version}");
        assert_eq!([entries(&first), entries(&alice.ok(get(&rest)).await)].concat(), entries(&all));
    });
}

#[test]
fn markup_in_a_key_stays_text() {
    served(Config::default(), async |alice, _| {
        alice.ok(put("/bucket/%3CKey%3E%26%0D", "")).await;
        for path in ["/bucket", "/bucket?list-type=2", "/bucket?versions"] {
            let keys = alice.ok(get(path)).await.elements("Key");
            assert_eq!(keys, ["&lt;Key&gt;&amp;&#13;"], "{path}");
        }
        let error = alice.ask(put("/bucket/k?%3CCode%3E%01", "")).await;
        assert_eq!(error.elements("Code"), ["NotImplemented"]);
        assert!(!error.body.contains(&1));
    });
}

#[test]
fn every_reply_can_quote_a_control_character() {
    served(Config::default(), async |alice, _| {
        let upload = alice.begin(Ask::new("POST", "/bucket/a%01b?uploads")).await;
        let completion = alice.only_part(&upload, "x").await;
        for ask in [get("/bucket?uploads"), get(&upload), completion]
            .into_iter()
            .chain(["/bucket", "/bucket?list-type=2", "/bucket?versions&prefix=a%01"].map(get))
        {
            assert_eq!(alice.ok(ask).await.elements("Key"), ["a&#x1;b"]);
        }

        alice.ok(put("/bucket/t", "").header("x-amz-tagging", "k=%01")).await;
        assert_eq!(alice.ok(get("/bucket/t?tagging")).await.elements("Value"), ["&#x1;"]);
        alice.refused(get("/bucket?max-keys=%01"), "InvalidArgument").await;
    });
}

#[test]
fn elements_of_missing_features_are_refused() {
    served(Config::default(), async |alice, _| {
        let upload = alice.begin(Ask::new("POST", "/bucket/k?uploads")).await;
        let part = alice.ok(put(&format!("{upload}&partNumber=1"), "x")).await;
        let checksum = "<ChecksumSHA512>AAAA</ChecksumSHA512>";
        alice.refused(client::completion(&upload, &part, checksum), "MalformedXML").await;

        let blocking = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>\
            <SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault>\
            <BlockedEncryptionTypes><EncryptionType>SSE-C</EncryptionType></BlockedEncryptionTypes>\
            </Rule></ServerSideEncryptionConfiguration>";
        alice.refused(put("/bucket?encryption", blocking), "MalformedXML").await;

        let tags = "<Tagging><TagSet><Tag><Colour/></Tag></TagSet></Tagging>";
        let error = alice.ask(put("/bucket?tagging", tags)).await;
        assert!(error.text().contains("does not support"), "{}", error.text());
    });
}

#[test]
fn deleting_each_page_of_versions_empties_the_bucket() {
    served(Config::default(), async |alice, _| {
        let enable = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
        alice.ok(put("/bucket?versioning", enable)).await;
        for most in [1, 2, 4] {
            for key in ["a", "a", "a", "b", "b", "b"] {
                alice.ok(put(&format!("/bucket/{key}"), "x")).await;
            }
            let (mut markers, mut deleted) = (Some(String::new()), 0);
            while let Some(after) = markers {
                let page = alice.ok(get(&format!("/bucket?versions&max-keys={most}{after}"))).await;
                for (key, id) in page.elements("Key").iter().zip(page.elements("VersionId")) {
                    alice.ok(Ask::new("DELETE", &format!("/bucket/{key}?versionId={id}"))).await;
                    deleted += 1;
                }
                let [key, id] =
                    ["NextKeyMarker", "NextVersionIdMarker"].map(|name| page.elements(name).pop());
                markers = key
                    .zip(id)
                    .map(|(key, id)| format!("&key-marker={key}&version-id-marker={id}"));
            }
            assert_eq!(deleted, 6, "pages of {most}");
        }
    });
}

#[test]
fn a_listing_continues_within_the_versions_of_a_key() {
    served(Config::default(), async |alice, _| {
        for (status, method) in [("Enabled", "PUT"), ("Enabled", "DELETE"), ("Suspended", "PUT")] {
            let root = "VersioningConfiguration";
            let body = format!("<{root}><Status>{status}</Status></{root}>");
            alice.ok(put("/bucket?versioning", body)).await;
            alice.ok(Ask::new(method, "/bucket/k")).await;
        }
        let after =
            |id: &str| get(&format!("/bucket?versions&key-marker=k&version-id-marker={id}"));
        let rest = alice.ok(after("null")).await;
        assert_eq!(entries(&rest), ["k-", "k+"]);
        assert_eq!(rest.elements("IsLatest"), ["false", "false"]);
        alice.refused(get("/bucket?versions&version-id-marker=null"), "InvalidArgument").await;

        let first = alice.ok(get("/bucket?versions&max-keys=1")).await;
        alice.ok(Ask::new("DELETE", "/bucket/k?versionId=null")).await;
        let rest = alice.ok(after(&first.elements("NextVersionIdMarker")[0])).await;
        assert_eq!(entries(&rest), ["k-", "k+"]);
        assert_eq!(rest.elements("IsLatest"), ["true", "false"]);
    });
}
