//! A logged-in HTTPS client that keeps its connection open, as a browser does.

use anyhow::{Context as _, ensure};
use nacre_net::tls::Credentials;
use nacre_tests::cluster::Cluster;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

type Stream = BufReader<StreamOwned<ClientConnection, TcpStream>>;

pub struct Viewer {
    address: SocketAddr,
    tls: Arc<ClientConfig>,
    cookie: String,
    stream: Option<Stream>,
}

impl Viewer {
    pub fn login(cluster: &Cluster, admin: &Credentials) -> anyhow::Result<Viewer> {
        let link = cluster.nacre(&["dashboard"])?;
        let parts = link.trim().strip_prefix("https://").and_then(|rest| rest.split_once('/'));
        let (address, path) = parts.context("no login link")?;
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(admin.ca_pem.as_bytes())?)?;
        let mut tls =
            ClientConfig::builder_with_provider(nacre_http_client::crypto_provider().into())
                .with_safe_default_protocol_versions()?
                .with_root_certificates(roots)
                .with_no_client_auth();
        tls.alpn_protocols = vec![b"http/1.1".to_vec()];
        let mut viewer = Viewer {
            address: address.parse()?,
            tls: tls.into(),
            cookie: String::new(),
            stream: None,
        };
        viewer.get(path)?;
        Ok(viewer)
    }

    /// The compressed page.
    pub fn get(&mut self, path: &str) -> anyhow::Result<Vec<u8>> {
        // The server closes idle and old connections.
        if let Some(Ok(body)) = self.stream.take().map(|stream| self.exchange(stream, path)) {
            return Ok(body);
        }
        let socket = TcpStream::connect(self.address)?;
        socket.set_nodelay(true)?;
        let tls = ClientConnection::new(self.tls.clone(), self.address.ip().into())?;
        self.exchange(BufReader::new(StreamOwned::new(tls, socket)), path)
    }

    pub fn expect(&mut self, path: &str, text: &str) -> anyhow::Result<()> {
        let page = std::io::read_to_string(flate2::read::GzDecoder::new(&self.get(path)?[..]))?;
        ensure!(page.contains(text), "/{path} lacks '{text}':\n{page}");
        Ok(())
    }

    fn exchange(&mut self, mut stream: Stream, path: &str) -> anyhow::Result<Vec<u8>> {
        let Viewer { address, cookie, .. } = self;
        let headers = format!("host: {address}\r\ncookie: {cookie}\r\naccept-encoding: gzip");
        stream
            .get_mut()
            .write_all(format!("GET /{path} HTTP/1.1\r\n{headers}\r\n\r\n").as_bytes())?;
        let (mut lines, mut body) = (stream.by_ref().lines(), Vec::new());
        let status = lines.next().context("no response")??;
        ensure!(status.contains(" 200 ") || status.contains(" 303 "), "/{path}: {status}");
        while let Some(header) = lines.next().context("no end of headers")??.split_once(": ") {
            match header {
                ("content-length", length) => body.resize(length.parse()?, 0),
                ("set-cookie", value) => *cookie = value.split(';').take(1).collect(),
                _ => {}
            }
        }
        stream.read_exact(&mut body)?;
        self.stream = Some(stream);
        Ok(body)
    }
}
