//! Who has no key may not take what others need.

use super::*;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

#[test]
fn forms_that_do_not_come_stop_nobody() {
    let config = Config {
        bodies_mib_max: 16,
        patience: Duration::from_millis(500),
        form_timeout: Duration::from_secs(3),
        ..Config::default()
    };
    served(config, async |alice, _| {
        let mut slow = Vec::new();
        for _ in 0..16 {
            let mut stream = TcpStream::connect(alice.address).await.unwrap();
            let head = "POST /bucket HTTP/1.1\r\nhost: h\r\ncontent-length: 60000000\r\n\
                        content-type: multipart/form-data; boundary=x\r\n\r\n--x";
            stream.write_all(head.as_bytes()).await.unwrap();
            slow.push(stream);
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
        let large = alice.ask(Ask::new("PUT", "/bucket/k").body(vec![0; 5 << 20])).await;
        assert_eq!(large.status, 200, "{}", large.text());
        let mut answer = [0; 12];
        slow[0].read_exact(&mut answer).await.unwrap();
        assert_eq!(&answer, b"HTTP/1.1 400");
    });
}

#[test]
fn bodies_of_strangers_are_small() {
    served(Config::default(), async |alice, _| {
        let ask = |kind: &str, length: usize| {
            let ask = Ask::new("POST", "/bucket?delete").added("content-type", kind);
            alice.ask_unsigned(ask.body(vec![b' '; length]))
        };
        assert_eq!(ask("text/xml", 33 << 10).await.code(), "MaxMessageLengthExceeded");
        assert_ne!(ask("text/xml", 32 << 10).await.code(), "MaxMessageLengthExceeded");
        assert_eq!(ask("multipart/form-data", 33 << 10).await.code(), "MaxMessageLengthExceeded");
        let form = post("/bucket", "x").added("content-type", "multipart/form-data");
        assert_eq!(alice.ask_unsigned(form).await.code(), "MalformedPOSTRequest");
    });
}
