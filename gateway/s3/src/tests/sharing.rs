//! Who gets at what: ACLs, policies, locks, pages of other sites, forms.

use super::*;

#[test]
fn acls_let_others_in_as_far_as_they_say() {
    served(Config::default(), async |alice, bob| {
        let public = put("/bucket/open", "all").header("x-amz-acl", "public-read");
        assert_eq!(alice.ask(public).await.status, 200);
        assert_eq!(alice.ask(put("/bucket/own", "mine")).await.status, 200);
        assert_eq!(alice.ask_unsigned(get("/bucket/open")).await.text(), "all");
        assert_eq!(bob.ask(get("/bucket/own")).await.code(), "AccessDenied");
        // Who may not list it does not learn what there is not.
        assert_eq!(bob.ask(get("/bucket/none")).await.code(), "AccessDenied");
        let acl = put("/bucket?acl", "").header("x-amz-grant-write", "id=bob");
        assert_eq!(alice.ask(acl.clone()).await.status, 200);
        assert_eq!(bob.ask(put("/bucket/bobs", "his")).await.status, 200);
        assert_eq!(bob.ask(get("/bucket?list-type=2")).await.code(), "AccessDenied");
        // What bob has put is bob's, and alice may remove it.
        assert_eq!(alice.ask(get("/bucket/bobs")).await.code(), "AccessDenied");
        assert!(bob.ask(get("/bucket/bobs?acl")).await.text().contains("<ID>bob</ID>"));
        assert_eq!(alice.ask(Ask::new("DELETE", "/bucket/bobs")).await.status, 204);
        let nobody = put("/bucket?acl", "").header("x-amz-grant-write", "id=nobody");
        assert_eq!(alice.ask(nobody).await.code(), "InvalidArgument");
        assert_eq!(bob.ask(acl).await.code(), "AccessDenied");
        let block = "<PublicAccessBlockConfiguration><IgnorePublicAcls>true</IgnorePublicAcls>\
                     </PublicAccessBlockConfiguration>";
        assert_eq!(alice.ask(put("/bucket?publicAccessBlock", block)).await.status, 200);
        assert_eq!(alice.ask_unsigned(get("/bucket/open")).await.code(), "AccessDenied");
    });
}

#[test]
fn a_policy_comes_before_ownership() {
    served(Config::default(), async |alice, bob| {
        for key in ["/bucket/a/1", "/bucket/b/1"] {
            assert_eq!(alice.ask(put(key, "x")).await.status, 200);
        }
        let policy = r#"{"Statement": [
            {"Effect": "Allow", "Principal": {"AWS": "bob"}, "Action": "s3:GetObject",
             "Resource": "arn:aws:s3:::bucket/a/*"},
            {"Effect": "Deny", "Principal": "*", "Action": "s3:DeleteObject", "Resource": "*"}]}"#;
        assert_eq!(alice.ask(put("/bucket?policy", policy)).await.status, 204);
        assert_eq!(alice.ask(get("/bucket?policy")).await.text(), policy);
        assert_eq!(bob.ask(get("/bucket/a/1")).await.text(), "x");
        assert_eq!(bob.ask(get("/bucket/b/1")).await.code(), "AccessDenied");
        assert_eq!(alice.ask(Ask::new("DELETE", "/bucket/a/1")).await.code(), "AccessDenied");
        let all = "<Delete><Object><Key>a/1</Key></Object></Delete>";
        let answer = alice.ask(Ask::new("POST", "/bucket?delete").body(all)).await;
        assert!(answer.text().contains("AccessDenied"), "{}", answer.text());
        assert_eq!(alice.ask(put("/bucket?policy", "{}")).await.code(), "MalformedPolicy");
        assert_eq!(alice.ask(Ask::new("DELETE", "/bucket?policy")).await.status, 204);
        assert_eq!(alice.ask(Ask::new("DELETE", "/bucket/a/1")).await.status, 204);
    });
}

#[test]
fn a_locked_version_stays() {
    served(Config::default(), async |alice, _| {
        let locked = put("/locked", "").header("x-amz-bucket-object-lock-enabled", "true");
        assert_eq!(alice.ask(locked).await.status, 200);
        let until = "2999-01-01T00:00:00Z";
        let kept = put("/locked/k", "x")
            .header("x-amz-object-lock-mode", "GOVERNANCE")
            .header("x-amz-object-lock-retain-until-date", until);
        let stored = alice.ask(kept.clone()).await;
        let version = stored.header("x-amz-version-id").unwrap().to_string();
        let delete = || Ask::new("DELETE", &format!("/locked/k?versionId={version}"));
        assert_eq!(alice.ask(delete()).await.code(), "AccessDenied");
        let head = alice.ask(Ask::new("HEAD", "/locked/k")).await;
        assert_eq!(head.header("x-amz-object-lock-mode"), Some("GOVERNANCE"));
        let hold = "<LegalHold><Status>ON</Status></LegalHold>";
        assert_eq!(alice.ask(put("/locked/k?legal-hold", hold)).await.status, 200);
        let bypass = || delete().header("x-amz-bypass-governance-retention", "true");
        assert_eq!(alice.ask(bypass()).await.code(), "AccessDenied");
        let hold = hold.replace("ON", "OFF");
        assert_eq!(alice.ask(put("/locked/k?legal-hold", hold)).await.status, 200);
        assert_eq!(alice.ask(bypass()).await.status, 204);
        let suspend =
            "<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>";
        assert_eq!(
            alice.ask(put("/locked?versioning", suspend)).await.code(),
            "InvalidBucketState"
        );
        let elsewhere =
            alice.ask(put("/bucket/k", "x").header("x-amz-object-lock-legal-hold", "ON"));
        assert_eq!(elsewhere.await.code(), "InvalidRequest");
    });
}

#[test]
fn pages_of_other_sites_ask_first() {
    served(Config::default(), async |alice, _| {
        let rules = "<CORSConfiguration><CORSRule><AllowedMethod>PUT</AllowedMethod>\
                     <AllowedOrigin>https://*.test</AllowedOrigin></CORSRule></CORSConfiguration>";
        assert_eq!(alice.ask(put("/bucket?cors", rules)).await.status, 200);
        let ask = |origin: &str, method: &str| {
            let ask = Ask::new("OPTIONS", "/bucket/k").added("origin", origin);
            alice.ask_unsigned(ask.added("access-control-request-method", method))
        };
        let allowed = ask("https://a.test", "PUT").await;
        assert_eq!(allowed.status, 200);
        assert_eq!(allowed.header("access-control-allow-origin"), Some("https://a.test"));
        assert_eq!(ask("https://a.test", "GET").await.status, 403);
        assert_eq!(ask("https://a.example", "PUT").await.status, 403);
        let put = alice.ask(put("/bucket/k", "x").added("origin", "https://a.test")).await;
        assert_eq!(put.header("access-control-allow-methods"), Some("PUT"));
    });
}

#[test]
fn browsers_send_files_with_signed_forms() {
    served(Config::default(), async |alice, _| {
        let form = |key: &str, signer: &Client| {
            let policy = r#"{"expiration": "2999-01-01T00:00:00Z", "conditions": [
                {"bucket": "bucket"}, ["starts-with", "$key", "up/"], {"acl": "public-read"},
                ["content-length-range", 1, 9]]}"#;
            let mut fields = signer.sign_form(policy);
            fields.extend([("key", key.into()), ("acl", "public-read".into())]);
            Ask::form("/bucket", &fields, "hello")
        };
        let posted = alice.ask_unsigned(form("up/${filename}", &alice)).await;
        assert_eq!(posted.status, 204, "{}", posted.text());
        assert_eq!(alice.ask_unsigned(get("/bucket/up/f")).await.text(), "hello");
        assert_eq!(alice.ask_unsigned(form("down", &alice)).await.code(), "AccessDenied");
        let mut thief = alice.clone();
        thief.pair.secret_key.push('x');
        let stolen = alice.ask_unsigned(form("up/k", &thief)).await;
        assert_eq!(stolen.code(), "SignatureDoesNotMatch");
    });
}
