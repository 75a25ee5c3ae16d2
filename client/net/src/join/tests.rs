//! A machine and a monitor on loopback; whoever is not who he should be is told so.

use super::*;
use crate::tls::{ClusterCa, Validity};

fn credentials(ca: &ClusterCa, entity: &str) -> Credentials {
    let entity: EntityName = entity.parse().unwrap();
    let (cert_pem, key_pem) = ca.issue(&entity, Validity::default()).unwrap();
    let ca_pem = ca.certificate_pem().into();
    Credentials { fsid: ca.fsid().into(), entity, monitors: vec![], ca_pem, cert_pem, key_pem }
}

/// Tries to join at somebody with a certificate of `server`, with a token of the cluster `token`.
fn try_to_join(server: &ClusterCa, who: &str, token: &ClusterCa) -> Result<Credentials, JoinError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    tokio::task::LocalSet::new().block_on(&runtime, async {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut token = JoinToken::new(token.certificate_pem()).unwrap();
        token.monitors = vec!["127.0.0.1:1".into(), listener.local_addr().unwrap().to_string()];
        assert_eq!(token.to_string().parse::<JoinToken>().unwrap(), token);
        let (known, ca) =
            (token.proof(), (server.certificate_pem().to_string(), server.key_pem().to_string()));
        let answer = move |request: JoinRequest| {
            let ca = ClusterCa::from_pem(&ca.0, &ca.1).unwrap();
            let known = known.clone();
            async move {
                assert_eq!((request.proof(), request.host.as_str()), (known, "h2"));
                let entity = request.entity.parse().unwrap();
                JoinAnswer {
                    error: None,
                    fsid: ca.fsid().into(),
                    ca: ca.certificate_pem().into(),
                    cert: ca.sign(&request.csr, &entity, Validity::default()).unwrap(),
                    mons: vec![],
                }
            }
        };
        let credentials = credentials(server, who);
        tokio::task::spawn_local(async move { serve(listener, &credentials, answer).await });
        join(&token, "h2", "client.host-h2".parse().unwrap()).await
    })
}

#[test]
fn a_machine_gets_a_certificate_of_the_tokens_cluster_alone() {
    let (ours, theirs) = (ClusterCa::create("ours").unwrap(), ClusterCa::create("ours").unwrap());
    let joined = try_to_join(&ours, "mon.a", &ours).unwrap();
    assert_eq!(joined.entity.to_string(), "client.host-h2");
    let refused = |server, who| try_to_join(server, who, &ours).unwrap_err().to_string();
    assert!(refused(&theirs, "mon.a").contains("not a monitor of the token's cluster"));
    let impostor = refused(&ours, "client.x");
    assert!(impostor.contains("client.x answers there"), "{impostor}");
}

#[test]
fn damaged_tokens_say_what_to_do() {
    let ca = ClusterCa::create("ours").unwrap();
    let token = JoinToken {
        monitors: vec!["[::1]:5".into()],
        ..JoinToken::new(ca.certificate_pem()).unwrap()
    };
    let text = token.to_string();
    assert_eq!(text.parse(), Ok(token));
    for damaged in
        ["", "nacre1.", &text[..text.len() - 1], &text[1..], &text.replace("[::1]:5", "here")]
    {
        assert!(
            damaged.parse::<JoinToken>().unwrap_err().contains("copy the whole line"),
            "{damaged}"
        );
    }
}
