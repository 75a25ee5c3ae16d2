//! The record of one request and its reply. When the last handle is dropped, which is after the last
//! byte of the reply, it goes to the traffic counters and the access log.

use crate::memory::Charge;
use crate::payload::Payload;
use crate::shared::SharedState;
use nacre_bucket::{ANONYMOUS, Traffic};
use serde_json::json;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// As in nginx: the client went away before the reply.
const ABANDONED: u16 = 499;

/// What the log says about a request. It has no query and no headers, which can hold secrets.
#[derive(Default)]
pub struct Facts {
    pub method: String,
    pub address: Option<IpAddr>,
    pub user_agent: Option<String>,
    pub operation: Option<&'static str>,
    pub bucket: String,
    pub key: String,
    /// The bucket exists. Traffic is not counted for names that clients make up.
    pub has_bucket: bool,
    pub account: Option<String>,
    pub access_key: Option<String>,
    pub member: Option<std::rc::Rc<crate::auth::Member>>,
    pub tls_version: Option<&'static str>,
    pub status: Option<u16>,
    pub error: Option<String>,
    pub sent_bytes: u64,
    /// Counts the request towards its account's limit.
    pub admission: Option<Charge>,
}

pub struct Exchange {
    pub id: String,
    pub facts: std::cell::RefCell<Facts>,
    pub payload: Payload,
    /// The wall time at which the request arrived.
    pub now_ms: u64,
    shared: Arc<SharedState>,
    began: Instant,
}

impl Exchange {
    pub fn new(shared: &Arc<SharedState>, facts: Facts, payload: Payload, now_ms: u64) -> Exchange {
        let (id, shared) = (shared.next_request_id(), shared.clone());
        Exchange { id, facts: facts.into(), payload, now_ms, shared, began: Instant::now() }
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        let (facts, now) = (self.facts.get_mut(), OffsetDateTime::now_utc());
        let (status, received_bytes) = (facts.status.unwrap_or(ABANDONED), self.payload.received());
        self.shared.metrics.record(facts, status, received_bytes, self.began.elapsed());
        let traffic = Traffic {
            requests: 1,
            errors: u64::from(status >= 400),
            received_bytes,
            sent_bytes: facts.sent_bytes,
        };
        let day = now.unix_timestamp().unsigned_abs() / nacre_bucket::DAY.as_secs();
        let bucket = if facts.has_bucket { facts.bucket.clone() } else { String::new() };
        self.shared
            .count((day, facts.account.clone().unwrap_or(ANONYMOUS.into()), bucket), traffic);
        let Some(log) = &self.shared.access_log else { return };
        let line = json!({
            "time": now.format(&Rfc3339).ok(),
            "request_id": self.id,
            "client": facts.address,
            "account": facts.account,
            "access_key": facts.access_key,
            "principal": facts.member.as_ref().and_then(|member| member.arns.last()),
            "subject": facts.member.as_ref().and_then(|member| member.facts.get("jwt:sub")?.first()),
            "method": facts.method,
            "operation": facts.operation,
            "bucket": facts.bucket,
            "key": facts.key,
            "status": status,
            "error": facts.error,
            "received_bytes": received_bytes,
            "sent_bytes": facts.sent_bytes,
            "duration_ms": self.began.elapsed().as_micros() as f64 / 1000.0,
            "user_agent": facts.user_agent,
        });
        log.write(line.to_string());
    }
}
