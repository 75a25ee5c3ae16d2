//! Serves a bucket as a website. Each page is read by an unsigned `GetObject`, so a site shows only
//! what is public.

use super::{Front, typed};
use crate::describe::{REDIRECT, escape, text, value};
use crate::error::{custom, to_s3};
use crate::exchange::Exchange;
use crate::origin::Origin;
use crate::target::Target;
use crate::website::WEBSITE;
use http::request::Parts;
use http::{HeaderValue, Method, Response};
use s3s::dto::{RoutingRule, WebsiteConfiguration};
use s3s::{Body, S3Result, s3_error};
use std::rc::Rc;

/// The headers that policies can test, and those that apply only to the page that was asked for.
const OF_VISITOR: &[&str] = &["referer", "user-agent"];
const OF_PAGE: &[&str] =
    &["if-match", "if-modified-since", "if-none-match", "if-range", "if-unmodified-since", "range"];

pub struct Visit<'a> {
    pub front: &'a Front,
    pub parts: Parts,
    pub target: Target,
    pub origin: Origin,
    pub exchange: &'a Rc<Exchange>,
}

fn redirect(status: u16, location: &str) -> S3Result<Response<Body>> {
    let location = HeaderValue::from_bytes(location.as_bytes())
        .map_err(|_| s3_error!(InvalidArgument, "the redirect is not a valid URL"))?;
    let mut response = typed(status, "text/html", String::new());
    response.headers_mut().insert("location", location);
    Ok(response)
}

fn settled(result: S3Result<Response<Body>>) -> Response<Body> {
    result
        .or_else(|error| crate::error::printable(error).to_http_response())
        .unwrap_or_else(|_| typed(500, "text/plain", String::new()))
}

/// The code and message of an error, which its XML has escaped already.
fn details(response: &Response<Body>) -> String {
    let xml = text(&response.body().bytes().unwrap_or_default());
    let item = |name| {
        Some(format!(
            "<li>{name}: {}</li>",
            xml.split_once(&format!("<{name}>"))?.1.split('<').next()?
        ))
    };
    format!("<ul>{}</ul>", String::from_iter(["Code", "Message"].into_iter().filter_map(item)))
}

fn error_page(mut error: Response<Body>, more: &str) -> Response<Body> {
    let (status, details) = (error.status(), details(&error));
    *error.body_mut() =
        format!("<!DOCTYPE html><title>{status}</title><h1>{status}</h1>{details}{more}\n").into();
    error
        .headers_mut()
        .insert("content-type", HeaderValue::from_static("text/html; charset=utf-8"));
    error
}

impl Visit<'_> {
    pub async fn answer(self) -> Response<Body> {
        self.serve().await.unwrap_or_else(|error| error_page(settled(Err(error)), ""))
    }

    async fn read(&self, key: &str, method: &Method, headers: &[&'static str]) -> Response<Body> {
        let mut parts = http::Request::new(()).into_parts().0;
        parts.method = method.clone();
        for name in OF_VISITOR.iter().chain(headers) {
            self.parts
                .headers
                .get(*name)
                .and_then(|value| parts.headers.insert(*name, value.clone()));
        }
        let target = Target { key: key.into(), query: Vec::new(), ..self.target.clone() };
        settled(Box::pin(self.front.route(parts, target, self.origin, self.exchange)).await)
    }

    fn query(&self) -> String {
        self.parts
            .uri
            .query()
            .filter(|it| !it.is_empty())
            .map(|it| format!("?{it}"))
            .unwrap_or_default()
    }

    fn url(
        &self,
        protocol: &Option<s3s::dto::Protocol>,
        host: Option<&String>,
        path: &str,
    ) -> String {
        let scheme = protocol
            .as_ref()
            .map_or(if self.origin.is_secure { "https" } else { "http" }, |it| it.as_str());
        let host = host.cloned().or_else(|| value(&self.parts.headers, "host")).unwrap_or_default();
        let query = if path.contains('?') { String::new() } else { self.query() };
        format!("{scheme}://{host}/{path}{query}")
    }

    /// The redirect of the first rule for this error, or of one that waits for no error.
    fn routed(
        &self,
        site: &WebsiteConfiguration,
        error: Option<&str>,
    ) -> Option<S3Result<Response<Body>>> {
        site.routing_rules.iter().flatten().find_map(|RoutingRule { condition, redirect: to }| {
            let condition = Some(condition.clone().unwrap_or_default())
                .filter(|it| it.http_error_code_returned_equals.as_deref() == error)?;
            let rest =
                self.target.key.strip_prefix(&condition.key_prefix_equals.unwrap_or_default())?;
            let moved = to
                .replace_key_prefix_with
                .as_ref()
                .map(|prefix| format!("{prefix}{}", escape(rest)));
            let path =
                to.replace_key_with.clone().or(moved).unwrap_or_else(|| escape(&self.target.key));
            let status = to.http_redirect_code.as_ref().and_then(|code| code.parse().ok());
            Some(redirect(
                status.unwrap_or(301),
                &self.url(&to.protocol, to.host_name.as_ref(), &path),
            ))
        })
    }

    async fn serve(&self) -> S3Result<Response<Body>> {
        let (gateway, method, key) = (&self.front.inner, &self.parts.method, &self.target.key);
        if !matches!(*method, Method::GET | Method::HEAD) {
            return Err(s3_error!(MethodNotAllowed, "a website takes only GET and HEAD"));
        } else if !s3s::path::check_bucket_name(&self.target.bucket) {
            return Err(s3_error!(NoSuchBucket, "the host name of a website must name its bucket"));
        }
        let bucket = gateway.store.look_up(&self.target.bucket, None).await.map_err(to_s3)?.0;
        let absent =
            || custom("NoSuchWebsiteConfiguration", 404, "the bucket is not a website".into());
        let site: WebsiteConfiguration =
            gateway.setting(&bucket, WEBSITE).await?.ok_or_else(absent)?;
        if let Some(all) = &site.redirect_all_requests_to {
            return redirect(
                301,
                &self.url(&all.protocol, Some(&all.host_name), &self.parts.uri.path()[1..]),
            );
        } else if let Some(redirect) = self.routed(&site, None) {
            return redirect;
        }
        let index = &site.index_document.as_ref().ok_or_else(absent)?.suffix;
        let is_folder = key.is_empty() || key.ends_with('/');
        let page = self
            .read(&format!("{key}{}", if is_folder { index } else { "" }), method, OF_PAGE)
            .await;
        let (status, is_missing) = (page.status(), matches!(page.status().as_u16(), 403 | 404));
        if status.as_u16() < 400 {
            return value(page.headers(), REDIRECT)
                .filter(|to| !to.is_empty())
                .map_or(Ok(page), |to| redirect(301, &to));
        }
        // A location that begins with two slashes would name another host.
        if is_missing
            && !is_folder
            && !key.starts_with('/')
            && self.read(&format!("{key}/{index}"), &Method::HEAD, &[]).await.status().is_success()
        {
            return redirect(302, &format!("/{}/{}", escape(key), self.query()));
        } else if let Some(redirect) = self.routed(&site, Some(status.as_str())) {
            return redirect;
        }
        let Some(own) = site.error_document.filter(|_| is_missing) else {
            return Ok(error_page(page, ""));
        };
        let mut own = self.read(&own.key, method, &[]).await;
        Ok(match std::mem::replace(own.status_mut(), status).is_success() {
            true => own,
            false => error_page(
                page,
                &format!("<h2>The site's error page failed too</h2>{}", details(&own)),
            ),
        })
    }
}
