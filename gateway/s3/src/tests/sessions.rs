//! Session tokens of temporary credentials.

use super::fake::Fake;
use crate::Seal;
use crate::auth::Session;

#[test]
fn a_token_is_valid_with_its_own_key_until_it_expires() {
    let mut fake = Fake::new(1);
    let cluster = fake.cluster();
    let seal = fake.run(async { Seal::open(&cluster.pool("rbd").await.unwrap()).await.unwrap() });
    let session = Session {
        parent_key: "PARENT".into(),
        parent_created_ms: 1,
        secret_key: "secret".into(),
        until_ms: 1000,
        policy: Some("{ }".into()),
        ..Session::default()
    };
    let token = session.token(&seal, "TEMPORARY").unwrap();
    let opened = |key, now_ms| match Session::open(&seal, key, &token, now_ms) {
        Ok(session) => Ok(session.policy),
        Err(error) => Err(error.code().as_str().to_string()),
    };
    assert_eq!(opened("TEMPORARY", 999), Ok(session.policy.clone()));
    assert_eq!(opened("TEMPORARY", 1000), Err("ExpiredToken".into()));
    assert_eq!(opened("OTHER", 999), Err("InvalidToken".into()));
}
