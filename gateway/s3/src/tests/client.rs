//! A client that signs what it sends, and may lie about it.
//!
//! It does not use `nacre_sigv4`, because it is the oracle for the gateway's use of that crate.

use crate::KeyPair;
use nacre_bucket::hex;
use ring::{digest, hmac};
use std::net::SocketAddr;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};

#[derive(Clone)]
pub struct Client {
    pub address: SocketAddr,
    pub pair: KeyPair,
}

#[derive(Clone, Default)]
pub struct Ask {
    method: String,
    path: String,
    headers: Vec<(String, String)>,
    /// Not part of the signature.
    added: Vec<(String, String)>,
    body: Vec<u8>,
    /// In place of the body's SHA-256.
    hash: Option<String>,
    /// Only so much of the body is sent.
    cut: Option<usize>,
    /// In place of `us-east-1`.
    region: Option<String>,
}

impl Ask {
    pub fn new(method: &str, path: &str) -> Ask {
        Ask { method: method.into(), path: path.into(), ..Ask::default() }
    }

    pub fn header(mut self, name: &str, value: &str) -> Ask {
        self.headers.push((name.into(), value.into()));
        self
    }

    pub fn added(mut self, name: &str, value: &str) -> Ask {
        self.added.push((name.into(), value.into()));
        self
    }

    pub fn body(mut self, body: impl Into<Vec<u8>>) -> Ask {
        self.body = body.into();
        self
    }

    pub fn hash(mut self, hash: &str) -> Ask {
        self.hash = Some(hash.into());
        self
    }

    pub fn region(mut self, region: &str) -> Ask {
        self.region = Some(region.into());
        self
    }

    /// A form with these fields and a file named `f`.
    pub fn form(bucket: &str, fields: &[(&str, String)], file: &str) -> Ask {
        let part = |head: &str, value: &str| {
            format!("--xx\r\nContent-Disposition: form-data; {head}\r\n\r\n{value}\r\n")
        };
        let fields = fields.iter().map(|(name, value)| part(&format!("name=\"{name}\""), value));
        let end = [part("name=\"file\"; filename=\"f\"", file), "--xx--\r\n".into()];
        Ask::new("POST", bucket)
            .added("content-type", "multipart/form-data; boundary=xx")
            .body(fields.chain(end).collect::<String>())
    }

    pub fn cut(mut self, sent: usize) -> Ask {
        self.cut = Some(sent);
        self
    }
}

#[derive(Debug)]
pub struct Answer {
    pub status: u16,
    pub head: String,
    pub body: Vec<u8>,
}

impl Answer {
    pub fn header(&self, name: &str) -> Option<&str> {
        let of = |line: &&str| line.to_ascii_lowercase().starts_with(&format!("{name}: "));
        Some(self.head.lines().find(of)?.split_once(": ")?.1)
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// The content of each XML element with that name.
    pub fn elements(&self, name: &str) -> Vec<String> {
        let (text, start, end) = (self.text(), format!("<{name}>"), format!("</{name}>"));
        let content = |rest: &str| rest.split_once(&end).unwrap().0.to_string();
        text.split(&start).skip(1).map(content).collect()
    }

    /// The code in an error's XML.
    pub fn code(&self) -> String {
        let text = self.text();
        let code = text.split_once("<Code>").and_then(|(_, rest)| rest.split_once("</Code>"));
        code.map_or_else(|| format!("no code: {} {text}", self.status), |(code, _)| code.into())
    }
}

pub fn sha256(bytes: &[u8]) -> String {
    hex(digest::digest(&digest::SHA256, bytes).as_ref())
}

fn sign(key: &[u8], text: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes()).as_ref().to_vec()
}

fn now() -> String {
    let now = time::OffsetDateTime::now_utc();
    let (date, time) = (now.date(), now.time());
    format!(
        "{:04}{:02}{:02}T{:02}{:02}{:02}Z",
        date.year(),
        u8::from(date.month()),
        date.day(),
        time.hour(),
        time.minute(),
        time.second()
    )
}

impl Client {
    /// Of a request, by the rules of version 4.
    fn signature(&self, request: &str, time: &str, region: &str) -> String {
        let scope = format!("{}/{region}/s3/aws4_request", &time[..8]);
        let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", sha256(request.as_bytes()));
        let secret = format!("AWS4{}", self.pair.secret_key).into_bytes();
        let steps = [&time[..8], region, "s3", "aws4_request", &text];
        hex(&steps.into_iter().fold(secret, |key, step| sign(&key, step)))
    }

    /// Sends a request that must succeed.
    pub async fn ok(&self, ask: Ask) -> Answer {
        let name = format!("{} {} {:?}", ask.method, ask.path, ask.headers);
        let answer = self.ask(ask).await;
        assert!((200..300).contains(&answer.status), "{name}: {} {}", answer.head, answer.text());
        answer
    }

    /// Sends a request that must fail with that code.
    pub async fn refused(&self, ask: Ask, code: &str) {
        let name = format!("{} {} {:?}", ask.method, ask.path, ask.headers);
        let answer = self.ask(ask).await;
        assert_eq!(answer.code(), code, "{name}: {}", answer.text());
    }

    /// Sends a `CreateMultipartUpload`, and returns the upload's path with its ID.
    pub async fn begin(&self, ask: Ask) -> String {
        let path = ask.path.replace("?uploads", "?uploadId=");
        path + &self.ok(ask).await.elements("UploadId")[0]
    }

    /// Sends an upload's only part, and returns the request that completes the upload.
    pub async fn only_part(&self, upload: &str, content: &str) -> Ask {
        let part = self.ok(Ask::new("PUT", &format!("{upload}&partNumber=1")).body(content)).await;
        completion(upload, &part, "")
    }

    pub async fn ask(&self, ask: Ask) -> Answer {
        read_answer(self.start(ask).await).await
    }

    /// Signs and sends a request, and reads nothing.
    pub async fn start(&self, ask: Ask) -> TcpStream {
        let (time, region) = (now(), ask.region.as_deref().unwrap_or("us-east-1"));
        let (path, query) = ask.path.split_once('?').unwrap_or((&ask.path, ""));
        let mut pairs: Vec<String> = query
            .split('&')
            .filter(|pair| !pair.is_empty())
            .map(|pair| if pair.contains('=') { pair.into() } else { format!("{pair}=") })
            .collect();
        pairs.sort();
        let hash = ask.hash.clone().unwrap_or_else(|| sha256(&ask.body));
        let mut headers = ask.headers.clone();
        if !has(&headers, "host") {
            headers.push(("host".into(), self.address.to_string()));
        }
        headers.push(("x-amz-date".into(), time.clone()));
        headers.push(("x-amz-content-sha256".into(), hash.clone()));
        headers.sort();
        let names: Vec<&str> = headers.iter().map(|(name, _)| &name[..]).collect();
        let lines: String =
            headers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
        let signed = names.join(";");
        let request =
            format!("{}\n{path}\n{}\n{lines}\n{signed}\n{hash}", ask.method, pairs.join("&"));
        let authorization = format!(
            "AWS4-HMAC-SHA256 Credential={}/{}/{region}/s3/aws4_request, SignedHeaders={signed}, \
             Signature={}",
            self.pair.access_key,
            &time[..8],
            self.signature(&request, &time, region)
        );
        headers.push(("authorization".into(), authorization));
        headers.extend(ask.added.clone());
        self.send(&ask, &headers).await
    }

    /// As somebody who has no key.
    pub async fn ask_unsigned(&self, ask: Ask) -> Answer {
        let host = ("host".to_string(), self.address.to_string());
        let headers: Vec<_> = [host].into_iter().chain(ask.added.clone()).collect();
        read_answer(self.send(&ask, &headers).await).await
    }

    /// A link with which anybody may do that for an hour. A query in `path` must be escaped.
    pub fn link(&self, method: &str, path: &str) -> String {
        let (time, (path, given)) = (now(), path.split_once('?').unwrap_or((path, "")));
        let query = format!(
            "X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential={}%2F{}%2Fus-east-1%2Fs3%2Faws4_request\
             &X-Amz-Date={time}&X-Amz-Expires=3600&X-Amz-SignedHeaders=host",
            self.pair.access_key,
            &time[..8]
        );
        let mut pairs: Vec<&str> = query.split('&').chain(given.split_terminator('&')).collect();
        pairs.sort_by_key(|pair| pair.split('=').next());
        let query = pairs.join("&");
        let request =
            format!("{method}\n{path}\n{query}\nhost:{}\n\nhost\nUNSIGNED-PAYLOAD", self.address);
        format!("{path}?{query}&X-Amz-Signature={}", self.signature(&request, &time, "us-east-1"))
    }

    /// The fields that sign a form with that policy, which they become part of.
    pub fn sign_form(&self, policy: &str) -> Vec<(&'static str, String)> {
        let time = now();
        let scope = format!("{}/us-east-1/s3/aws4_request", &time[..8]);
        let policy = base64_simd::STANDARD.encode_to_string(policy);
        let secret = format!("AWS4{}", self.pair.secret_key).into_bytes();
        let steps = [&time[..8], "us-east-1", "s3", "aws4_request", &policy];
        let signature = hex(&steps.into_iter().fold(secret, |key, step| sign(&key, step)));
        vec![
            ("x-amz-credential", format!("{}/{scope}", self.pair.access_key)),
            ("x-amz-date", time),
            ("x-amz-algorithm", "AWS4-HMAC-SHA256".into()),
            ("x-amz-signature", signature),
            ("policy", policy),
        ]
    }

    async fn send(&self, ask: &Ask, headers: &[(String, String)]) -> TcpStream {
        let mut head = format!("{} {} HTTP/1.1\r\nconnection: close\r\n", ask.method, ask.path);
        if !has(headers, "content-length") && !has(headers, "transfer-encoding") {
            head += &format!("content-length: {}\r\n", ask.body.len());
        }
        for (name, value) in headers {
            head += &format!("{name}: {value}\r\n");
        }
        let socket = TcpSocket::new_v4().unwrap();
        // The kernel must not take a whole download that the test does not read.
        socket.set_recv_buffer_size(128 << 10).unwrap();
        let mut stream = socket.connect(self.address).await.unwrap();
        stream.write_all(format!("{head}\r\n").as_bytes()).await.unwrap();
        // A server that has heard enough may close before it has all.
        let _ = stream.write_all(&ask.body[..ask.cut.unwrap_or(ask.body.len())]).await;
        if ask.cut.is_some() {
            stream.shutdown().await.unwrap();
        }
        stream
    }
}

fn has(headers: &[(String, String)], name: &str) -> bool {
    headers.iter().any(|(known, _)| known == name)
}

/// Completes an upload with one part, about which `more` says more in XML.
pub fn completion(upload: &str, part: &Answer, more: &str) -> Ask {
    let etag = part.header("etag").unwrap();
    Ask::new("POST", upload).body(format!(
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag>{more}</Part>\
         </CompleteMultipartUpload>"
    ))
}

/// Reads up to the end of a reply's headers.
pub async fn read_head(stream: &mut TcpStream) -> String {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap());
    }
    String::from_utf8(head).unwrap()
}

/// Reads until the server closes the connection.
pub async fn read_answer(mut stream: TcpStream) -> Answer {
    let mut all = Vec::new();
    let _ = stream.read_to_end(&mut all).await;
    let end = all.windows(4).position(|four| four == b"\r\n\r\n").unwrap_or(all.len());
    let head = String::from_utf8_lossy(&all[..end]).into_owned();
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok()).unwrap_or(0);
    Answer { status, head, body: all.get(end + 4..).unwrap_or_default().to_vec() }
}
