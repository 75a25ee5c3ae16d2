//! An S3 endpoint, and a client for it that costs little.

use anyhow::{Context as _, bail, ensure};
use nacre_sigv4::{CanonicalRequest, Credential, UNSIGNED, sha256};
use nacre_tests::cluster::{Cluster, wait_for};
use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Child, Stdio};
use std::time::Duration;

/// Where to ask, and as whom: `http://ACCESS_KEY:SECRET_KEY@HOST:PORT`.
pub struct Endpoint {
    pub name: &'static str,
    pub address: String,
    access: String,
    secret: String,
}

impl Endpoint {
    pub fn parse(name: &'static str, url: &str) -> anyhow::Result<Endpoint> {
        let rest = url.strip_prefix("http://").and_then(|rest| rest.split_once('@'));
        let parts = rest.and_then(|(key, address)| Some((key.split_once(':')?, address)));
        let Some(((access, secret), address)) = parts else {
            bail!("'{url}' is not http://ACCESS_KEY:SECRET_KEY@HOST:PORT")
        };
        let (access, secret, address) = (access.into(), secret.into(), address.into());
        Ok(Endpoint { name, address, access, secret })
    }

    /// The head of a request, signed by the rules of version 4 but for its body.
    fn head(&self, method: &str, path: &str, query: &str, length: usize) -> String {
        let time = nacre_sigv4::now();
        // IAM's parameters are in the query, and it requires the hash of the empty body.
        let is_iam = path == "/" && method == "POST";
        let request = CanonicalRequest {
            time: &time,
            method,
            path,
            query,
            headers: &[
                ("host", self.address.as_bytes()),
                ("x-amz-content-sha256", UNSIGNED.as_bytes()),
                ("x-amz-date", time.as_bytes()),
            ],
            body_hash: &if is_iam { sha256(b"") } else { UNSIGNED.into() },
        };
        let credential = Credential {
            access_key: &self.access,
            day: &time[..8],
            region: "us-east-1",
            service: if is_iam { "iam" } else { "s3" },
        };

        let mark = if query.is_empty() { "" } else { "?" };
        format!(
            "{method} {path}{mark}{query} HTTP/1.1\r\nhost: {}\r\nx-amz-date: {time}\r\n\
             x-amz-content-sha256: {UNSIGNED}\r\ncontent-length: {length}\r\n\
             authorization: {}\r\n\r\n",
            self.address,
            request.authorization(&credential, &self.secret)
        )
    }
}

pub struct Connection<'a> {
    endpoint: &'a Endpoint,
    stream: BufReader<TcpStream>,
}

impl Connection<'_> {
    pub fn open(endpoint: &Endpoint) -> anyhow::Result<Connection<'_>> {
        let stream = TcpStream::connect(&endpoint.address).context(endpoint.address.clone())?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(Duration::from_secs(60)))?;
        Ok(Connection { endpoint, stream: BufReader::new(stream) })
    }

    /// Sends a request and answers its status and its body.
    pub fn ask(
        &mut self,
        method: &str,
        path: &str,
        query: &str,
        body: &[u8],
    ) -> anyhow::Result<(u16, Vec<u8>)> {
        let (status, length) = self.send(method, path, query, body)?;
        Ok((status, self.body(length)?))
    }

    /// Reads an object that must be exactly as long as `buffer`.
    pub fn get_into(&mut self, path: &str, buffer: &mut [u8]) -> anyhow::Result<()> {
        let (status, length) = self.send("GET", path, "", &[])?;
        ensure!(
            (status, length) == (200, Some(buffer.len())),
            "GET {path}: status {status}, length {length:?}"
        );
        Ok(self.stream.read_exact(buffer)?)
    }

    /// Sends a request. Returns the reply's status, and its length unless it is chunked.
    fn send(
        &mut self,
        method: &str,
        path: &str,
        query: &str,
        body: &[u8],
    ) -> anyhow::Result<(u16, Option<usize>)> {
        let head = self.endpoint.head(method, path, query, body.len());
        // A small body shares the head's packet, and a large one is not copied.
        let (first, rest) = body.split_at(body.len().min(16 << 10));
        self.stream.get_mut().write_all(&[head.as_bytes(), first].concat())?;
        self.stream.get_mut().write_all(rest)?;
        let (mut line, mut status, mut length) = (String::new(), 0, Some(0));
        loop {
            line.clear();
            ensure!(self.stream.read_line(&mut line)? > 0, "the connection was closed");
            let line = line.trim_end().to_ascii_lowercase();
            if line.is_empty() {
                break;
            }
            if let Some(rest) = line.strip_prefix("http/1.1 ") {
                status = rest.split(' ').next().unwrap_or_default().parse()?;
            } else if let Some(value) = line.strip_prefix("content-length: ") {
                length = Some(value.parse()?);
            } else if line.strip_prefix("transfer-encoding: ").is_some() {
                length = None;
            }
        }
        Ok((status, length))
    }

    /// Reads a body of that length, or of chunks.
    fn body(&mut self, length: Option<usize>) -> anyhow::Result<Vec<u8>> {
        let mut read = |length: usize| {
            let mut body = vec![0; length];
            self.stream.read_exact(&mut body).map(|()| body)
        };
        if let Some(length) = length {
            return Ok(read(length)?);
        }
        let mut all = Vec::new();
        loop {
            let mut line = String::new();
            self.stream.read_line(&mut line)?;
            let length = usize::from_str_radix(line.trim_end(), 16)?;
            let mut chunk = vec![0; length + 2];
            self.stream.read_exact(&mut chunk)?;
            all.extend(&chunk[..length]);
            if length == 0 {
                return Ok(all);
            }
        }
    }
}

pub struct Gateway(pub Child);

impl Drop for Gateway {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub fn serve(cluster: &Cluster) -> anyhow::Result<(Gateway, Endpoint)> {
    serve_with(cluster, &[])
}

/// The same with more options for `nacre s3 serve`.
pub fn serve_with(cluster: &Cluster, options: &[&str]) -> anyhow::Result<(Gateway, Endpoint)> {
    let made = cluster.json(&["s3", "user", "create", "perf"])?;
    let field = |name: &str| made[name].as_str().map(String::from).context("no such field");
    let (access, secret) = (field("access_key")?, field("secret_key")?);
    let path = cluster.path("s3.log");
    let log = fs::File::create(&path)?;
    let mut command = cluster.command(&["s3", "serve", "--listen", "127.0.0.1:0"]);
    command.args(options).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    let gateway = Gateway(command.spawn()?);
    let mut address = String::new();
    wait_for("the gateway", Duration::from_secs(20), || {
        let log = fs::read_to_string(&path)?;
        let said = log.split_once("http://").and_then(|(_, rest)| rest.split_once('\n'));
        address = said.context("it says no address yet")?.0.trim().into();
        Ok(true)
    })?;
    Ok((gateway, Endpoint { name: "Nacre", address, access, secret }))
}
