//! A request's way from the HTTP server to its handler: the signature, the table of operations, the
//! account's limits. s3s then gets a request in path style without credentials, from which it reads
//! the operation's XML and typed parameters.

mod document;
mod health;
mod reply;
mod website;

pub use document::read_up_to;

use crate::Endpoint;
use crate::access::Asker;
use crate::auth::Identity;
use crate::config::Config;
use crate::describe::{escape, value};
use crate::exchange::{Exchange, Facts};
use crate::gateway::{Gateway, Inner};
use crate::memory::Charge;
use crate::operations::{self, Body as BodyKind, OVERRIDES};
use crate::origin::Origin;
use crate::payload::Payload;
use crate::prefetch::Prefetch;
use crate::seal::Seal;
use crate::shared::SharedState;
use crate::socket::Interim;
use crate::target::Target;
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, Request, Response, Version, header};
use hyper::body::Incoming;
use nacre_bucket::Store;
use reply::Metered;
pub use reply::typed;
use s3s::service::{S3Service, S3ServiceBuilder};
use s3s::{Body, S3Result, s3_error};
use send_wrapper::SendWrapper;
use std::rc::Rc;
use std::sync::Arc;

/// Of names and values together.
const HEADERS_BYTES_MAX: usize = 16 << 10;
/// In place of an account, for forms whose signer is not known yet.
const FORMS: &str = "*forms";
/// Signing in has its own share, which the visitors of a busy website cannot use up.
const SIGN_INS: &str = "*sign-ins";

/// Answers the requests of one worker.
pub struct Front {
    service: S3Service,
    inner: Rc<Inner>,
    health: health::Probe,
}

impl Front {
    // The caller builds the table of handlers, and so compiles those that are `#[inline]`.
    #[inline]
    pub fn new(store: Store, seal: Seal, config: &Config, state: Arc<SharedState>) -> Front {
        let gateway = Gateway::new(store, seal, config, state);
        let inner = gateway.inner();
        Front {
            service: S3ServiceBuilder::new(gateway).build(),
            inner,
            health: health::Probe::default(),
        }
    }

    pub async fn answer(
        &self,
        peer: Origin,
        interim: &Interim,
        request: Request<Incoming>,
    ) -> Response<Metered> {
        let ((mut parts, body), config) = (request.into_parts(), &self.inner.config);
        let payload =
            Payload::new(Some(body), &parts.headers, config.body_timeout, interim.begin_request());
        if parts.headers.contains_key(header::EXPECT)
            && payload.length() == Some(0)
            && parts.version == Version::HTTP_11
        {
            interim.send_continue();
        }
        let is_console = interim.endpoint == Endpoint::Console;
        let domains = &self.inner.state.transport.website_domains;
        let site = crate::target::website(&parts, domains, interim.endpoint == Endpoint::Website)
            .filter(|_| !is_console);
        let is_site = site.is_some() && parts.method != Method::OPTIONS;
        let target = match is_console || site.is_some() {
            true => Target::in_bucket(&parts, site, is_site),
            false => Target::parse(&parts, &config.domains),
        };
        if is_console {
            parts.extensions.insert(Endpoint::Console);
        }
        let page = crate::console::route(&parts).filter(|_| is_console).map(String::from);
        if target.as_ref().is_ok_and(|target| health::is_asked(&parts, target, interim.endpoint)) {
            return self
                .health
                .answer(&self.inner.store)
                .await
                .map(|body| Metered::new(body, None));
        }
        let origin = peer.behind(&parts.headers, &self.inner.state.transport.trusted_proxies);
        let (bucket, key) = target
            .as_ref()
            .map(|target| (target.bucket.clone(), target.key.clone()))
            .unwrap_or_default();
        let (method, user_agent) = (parts.method.to_string(), value(&parts.headers, "user-agent"));
        // A proxy's version says nothing about its client's.
        let tls_version = interim.tls_version.filter(|_| origin == peer);
        let facts = Facts {
            method,
            tls_version,
            address: origin.address,
            user_agent,
            bucket,
            key,
            ..Facts::default()
        };
        let exchange =
            Rc::new(Exchange::new(&self.inner.state, facts, payload, self.inner.now_ms()));
        // hyper has dropped the length that came beside it: the next request may begin anywhere.
        let is_chunked = parts.headers.contains_key(header::TRANSFER_ENCODING);
        let has_origin = !is_console
            && parts.method != Method::OPTIONS
            && parts.headers.contains_key(header::ORIGIN);
        let asked = target
            .as_ref()
            .ok()
            .filter(|_| has_origin)
            .map(|target| Box::new((parts.clone(), target.bucket.clone())));
        let cors = async {
            match asked {
                Some(asked) => Box::pin(self.inner.cors(&asked.0, &asked.1)).await,
                None => HeaderMap::new(),
            }
        };
        // Boxed, so that an idle connection does not hold the memory of the largest request.
        let result = Box::pin(async {
            let (target, exchange) = (target?, &exchange);
            match &page {
                Some(page) => Box::pin(self.inner.console(page, &parts, origin, exchange)).await,
                None if is_site => Ok(Box::pin(
                    website::Visit { front: self, parts, target, origin, exchange }.answer(),
                )
                .await),
                None => self.route(parts, target, origin, exchange).await,
            }
        });
        let (cors, result) = futures_util::future::join(cors, result).await;
        let mut response = reply::finish(result, &exchange, is_site);
        response.headers_mut().extend(cors);
        // A cache must not give a reply without CORS headers to a site that gets them.
        response.headers_mut().entry(header::VARY).or_insert(HeaderValue::from_static("Origin"));
        if is_console {
            crate::console::protect(response.headers_mut(), page.is_some());
        }
        if !exchange.payload.discard() || is_chunked {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        response.map(|body| Metered::new(body, Some(exchange)))
    }

    /// Rare paths are boxed here and in the handlers: every request copies the whole future.
    async fn route(
        &self,
        mut parts: Parts,
        mut target: Target,
        origin: Origin,
        exchange: &Rc<Exchange>,
    ) -> S3Result<Response<Body>> {
        let inner = &*self.inner;
        let bytes = parts.headers.iter().map(|(name, value)| name.as_str().len() + value.len());
        if bytes.sum::<usize>() > HEADERS_BYTES_MAX {
            return Err(s3_error!(InvalidRequest, "the request headers exceed 16 KiB"));
        }
        if parts.method == Method::OPTIONS {
            return Box::pin(inner.preflight(&parts, &target.bucket)).await;
        }
        target.check()?;
        if parts.method == Method::POST && target.bucket.is_empty() {
            return Ok(Box::pin(inner.query(parts, target, origin, exchange)).await);
        }
        let prefetch = Prefetch::new(&inner.store, &parts, &target);
        let has_body = exchange.payload.length() != Some(0);
        let (identity, signer) =
            prefetch.during(inner.authenticate(&mut parts, &mut target, None)).await?;
        let operation = operations::find(parts.method.as_str(), &target, &parts.headers);
        let charge = match operation {
            // Its fields say whose rate it counts towards.
            Ok(operation) if operation.body == BodyKind::Form => inner.state.budget.admit(FORMS)?,
            _ => inner.admit(&identity, exchange).await?,
        };
        let operation = operation?;
        exchange.facts.borrow_mut().operation = Some(operation.name);
        operations::screen(operation, &mut parts.headers)?;
        exchange.payload.expect(&parts.headers, signer)?;
        let mut asker = Asker::new(
            identity,
            operation,
            target,
            parts.headers,
            origin,
            exchange.clone(),
            charge,
        );
        // A client can delay its document, so the bucket is read again after it.
        if !has_body || operation.body == BodyKind::Content {
            asker.prefetch = prefetch;
        }
        let (document, _charge) = match operation.body {
            BodyKind::Form => return Box::pin(inner.post_form(asker)).await,
            BodyKind::Content => (Bytes::new(), asker.charge.empty()),
            _ => document::read(&asker, inner.config.patience).await?,
        };
        asker.document = document;
        let asker = Rc::new(asker);
        let response = self.service.call(for_s3s(&asker)?).await;
        let response = response.map_err(|error| {
            // s3s cannot write its own error about a parameter if that would quote such a character.
            match asker.target.query.iter().find(|(_, value)| value.contains(char::is_control)) {
                Some((name, _)) => s3_error!(InvalidArgument, "'{name}' has a control character"),
                None => crate::error::internal(&format!("{error:?}")),
            }
        })?;
        Ok(reply::complete(response, &asker))
    }
}

impl Inner {
    /// Counts a request towards its account's limits, and returns its share of the memory.
    pub async fn admit(&self, identity: &Identity, exchange: &Exchange) -> S3Result<Charge> {
        self.admit_to(identity.account(), identity, exchange).await
    }

    /// The same for a request without credentials that asks for some. It has the anonymous limit.
    pub async fn admit_sign_in(&self, exchange: &Exchange) -> S3Result<Charge> {
        self.admit_to(SIGN_INS, &Identity::default(), exchange).await
    }

    async fn admit_to(
        &self,
        account: &str,
        identity: &Identity,
        exchange: &Exchange,
    ) -> S3Result<Charge> {
        let limit = self.accounts.rate_limit(&self.store, identity.account()).await?;
        let facts = &mut *exchange.facts.borrow_mut();
        facts.account = identity.user.clone();
        facts.access_key = Some(identity.access_key.clone()).filter(|key| !key.is_empty());
        facts.member = identity.member.clone();
        self.note_key_use(&identity.access_key);
        if let Some(limit) = limit
            .filter(|limit| !self.state.rates.admit(account, *limit, std::time::Instant::now()))
        {
            return Err(s3_error!(
                SlowDown,
                "the limit of {limit} requests per second is exceeded"
            ));
        }
        Ok(facts.admission.insert(self.state.budget.admit(account)?).empty())
    }
}

/// Whether s3s gets to see a header. Handlers read the others themselves, because s3s refuses values
/// that S3 accepts.
fn is_for_s3s(name: &str) -> bool {
    let own = ["x-amz-decoded-content-length", "x-amz-tagging", "x-amz-website-redirect-location"];
    name.starts_with("x-amz-") && !name.starts_with("x-amz-copy-source-if-") && !own.contains(&name)
}

fn for_s3s(asker: &Rc<Asker>) -> S3Result<Request<Body>> {
    let Target { bucket, key, query, .. } = &asker.target;
    let is_passed = |name: &str| asker.operation.takes_query(name) && !OVERRIDES.contains(&name);
    let mut pairs = form_urlencoded::Serializer::new(String::new());
    pairs.extend_pairs(query.iter().filter(|(name, _)| is_passed(name)));
    let path = if key.is_empty() { bucket.clone() } else { format!("{bucket}/{}", escape(key)) };
    let mut request = Request::builder()
        .method(asker.operation.method)
        .uri(format!("/{path}?{}", pairs.finish()));
    for (name, value) in asker.headers.iter().filter(|(name, _)| is_for_s3s(name.as_str())) {
        request = match std::str::from_utf8(value.as_bytes()) {
            Ok(_) => request.header(name, value),
            // Older HTTP libraries send ISO 8859-1.
            Err(_) => request
                .header(name, value.as_bytes().iter().copied().map(char::from).collect::<String>()),
        };
    }
    let request =
        request.extension(SendWrapper::new(asker.clone())).body(Body::from(asker.document.clone()));
    request.map_err(|error| s3_error!(InvalidURI, "the request is malformed: {error}"))
}
