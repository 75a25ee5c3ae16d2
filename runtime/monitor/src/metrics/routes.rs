//! A monitor's side: `/metrics`, `/sd` and `/ready`, the local commands, and who may use each.

use super::gather::{Gatherer, Scope};
use super::liveness::Liveness;
use super::liveness_file;
use super::reports::{Reports, last_report};
use super::token::{self, Token};
use crate::web::MonHandle;
use bytes::Bytes;
use http::{HeaderValue, Method, StatusCode, header};
use nacre_http::{Request, Response, response, text};
use nacre_maps::Access;
use nacre_mon::Mon;
use nacre_runtime::tls::Credentials;
use nacre_telemetry::metrics::protocol::{Command, PeerReply};
use nacre_types::EntityName;
use nacre_wire::frame::BODY_BYTES_MAX;
use nacre_wire::messages::{self, CommandReply};
use nacre_wire::{ErrorCode, OpError};
use serde_json::{Value, json};
use std::cell::RefCell;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a scrape waits for other daemons, unless half of Prometheus's timeout is less.
const GATHER_TIMEOUT: Duration = Duration::from_secs(3);
const TIMEOUT_HEADER: &str = "x-prometheus-scrape-timeout-seconds";
const OUTPUT_BYTES_MAX: usize = BODY_BYTES_MAX - 1024;

pub struct Routes {
    mon: MonHandle,
    gatherer: Gatherer,
    reports: RefCell<Reports>,
    liveness: Rc<RefCell<Liveness>>,
}

impl Routes {
    /// `credentials` and `dir` are the monitor's.
    pub fn new(mon: MonHandle, credentials: Credentials, dir: &Path) -> Routes {
        let gatherer = Gatherer::new(mon.clone(), credentials);
        Routes { mon, gatherer, reports: RefCell::default(), liveness: liveness_file::open(dir) }
    }

    /// `None` for another path.
    pub async fn handle(&self, request: &Request) -> Option<Response> {
        let path = request.uri().path();
        if !["/metrics", "/sd", "/ready"].contains(&path) {
            return None;
        }
        Some(if ![Method::GET, Method::HEAD].contains(request.method()) {
            let mut response = text(StatusCode::METHOD_NOT_ALLOWED, "use GET");
            response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET, HEAD"));
            response
        } else if path == "/ready" {
            match self.mon.with(|mon, _| mon.leader_name().is_some()).await {
                true => text(StatusCode::OK, "ready"),
                false => text(StatusCode::SERVICE_UNAVAILABLE, "this monitor is not in a quorum"),
            }
        } else if !self.has_token(request).await {
            let line =
                "the bearer token is missing, wrong or revoked: see `nacre prometheus config`";
            let (mut response, scheme) = (text(StatusCode::UNAUTHORIZED, line), "Bearer");
            response
                .headers_mut()
                .insert(header::WWW_AUTHENTICATE, HeaderValue::from_static(scheme));
            response
        } else if path == "/sd" {
            let targets = self.mon.with(|mon, _| targets(mon)).await;
            response(StatusCode::OK, "application/json", targets.to_string())
        } else {
            let timeout = scrape_timeout(request).map_or(GATHER_TIMEOUT, |timeout| timeout / 2);
            match self.gather(Scope::Part, timeout.min(GATHER_TIMEOUT)).await {
                Ok(body) => response(StatusCode::OK, nacre_metrics::CONTENT_TYPE, body),
                Err(error) => text(StatusCode::INTERNAL_SERVER_ERROR, &error.message),
            }
        })
    }

    async fn has_token(&self, request: &Request) -> bool {
        let header = request.headers().get(header::AUTHORIZATION);
        match header.and_then(|header| Token::parse(header.to_str().ok()?)) {
            Some(token) => self.mon.with(move |mon, _| token.is_valid(mon)).await,
            None => false,
        }
    }

    async fn gather(&self, scope: Scope, timeout: Duration) -> Result<Bytes, OpError> {
        let reports = || self.reports.borrow().list(Instant::now());
        let text = self.gatherer.text(scope, timeout, &self.liveness, reports).await;
        text.map_err(|error| OpError::new(ErrorCode::Io, error.to_string()))
    }

    /// `None` for a command that is not about metrics.
    pub async fn local_command(
        &self,
        entity: &EntityName,
        command: &messages::Command,
    ) -> Option<CommandReply> {
        if !command.json.contains("\"local metrics ") {
            return None;
        }
        let reply = CommandReply::default();
        Some(match self.run(entity, &command.json).await {
            Ok(output) => CommandReply { output, ..reply },
            Err(error) => CommandReply { code: error.code as i32, message: error.message, ..reply },
        })
    }

    async fn run(&self, sender: &EntityName, json: &str) -> Result<Bytes, OpError> {
        let invalid = |reason: String| OpError::new(ErrorCode::InvalidArgument, reason);
        self.require(sender, Access::READ, "allow r").await?;
        match serde_json::from_str(json).map_err(|error| invalid(error.to_string()))? {
            Command::Push(report) => {
                let (now, last) = (Instant::now(), last_report(sender.to_string(), &report));
                self.reports.borrow_mut().insert(now, sender, report).map_err(invalid)?;
                self.liveness.borrow_mut().record(now, last);
                Ok(Bytes::new())
            }
            Command::Peer { with_monitor, with_samples } => {
                self.require(sender, Access::ALL, "allow *").await?;
                let mut reply =
                    if with_monitor { self.gatherer.local().await } else { PeerReply::default() };
                reply.liveness = self.liveness.borrow_mut().list(Instant::now());
                if with_samples {
                    reply.reports = self.reports.borrow().list(Instant::now());
                }
                Ok(serde_json::to_vec(&reply).expect("it has no maps").into())
            }
            Command::Show => {
                let text = self.gather(Scope::All, GATHER_TIMEOUT).await?;
                if text.len() > OUTPUT_BYTES_MAX {
                    let reason = "the metrics exceed 16 MiB: read them from /metrics instead";
                    return Err(OpError::new(ErrorCode::TooLarge, reason));
                }
                Ok(text)
            }
            Command::Token { entity, created_ms } => {
                self.require(sender, Access::ALL, "allow *").await?;
                let issue = move |mon: &Mon, _| {
                    let is_current =
                        mon.authmap().entities.get(&entity.0)?.created_ms == created_ms;
                    token::issue(mon, &entity.0).filter(|_| is_current)
                };
                let behind = OpError::new(ErrorCode::TryAgain, "the entity is not known here yet");
                self.mon.with(issue).await.map(Bytes::from).ok_or(behind)
            }
        }
    }

    async fn require(&self, sender: &EntityName, access: Access, cap: &str) -> Result<(), OpError> {
        let entity = sender.clone();
        let allows = move |mon: &Mon, _| {
            mon.authmap().caps(&entity, "mon").is_some_and(|caps| caps.allow_anywhere(access))
        };
        if self.mon.with(allows).await {
            return Ok(());
        }
        let reason = format!("{sender} may not do that: it needs the capability 'mon={cap}'");
        Err(OpError::new(ErrorCode::NotPermitted, reason))
    }
}

fn scrape_timeout(request: &Request) -> Option<Duration> {
    let seconds = request.headers().get(TIMEOUT_HEADER)?.to_str().ok()?.parse().ok()?;
    Duration::try_from_secs_f64(seconds).ok()
}

/// The monitors, in the format of Prometheus's HTTP service discovery.
fn targets(mon: &Mon) -> Value {
    let addresses: Vec<_> = mon.monitors().into_iter().map(|(_, address)| address).collect();
    json!([{"targets": addresses, "labels": {"cluster": mon.osdmap().fsid()}}])
}
