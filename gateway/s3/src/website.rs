//! A bucket's website configuration. `front/website.rs` serves the site.

use crate::access::Asker;
use crate::gateway::Inner;
use crate::requests::settings::{get, set};
use s3s::dto::*;
use s3s::{S3Result, s3_error};

pub const WEBSITE: &str = "website";
/// As in S3.
const RULES_MAX: usize = 50;
const DOCUMENT_BYTES_MAX: usize = 64 << 10;

fn require(holds: bool, what: &str) -> S3Result<()> {
    if holds { Ok(()) } else { Err(s3_error!(InvalidArgument, "{what}")) }
}

fn check_target(host: Option<&String>, protocol: &Option<Protocol>) -> S3Result<()> {
    let is_host = |host: &String| {
        !host.is_empty()
            && !host.contains("://")
            && host.bytes().all(|byte| byte.is_ascii_graphic())
    };
    require(
        host.is_none_or(is_host),
        "HostName must be a host's name, without http:// or https://",
    )?;
    require(
        protocol.iter().all(|it| matches!(it.as_str(), "http" | "https")),
        "Protocol must be http or https",
    )
}

fn check(site: &WebsiteConfiguration) -> S3Result<()> {
    let rules = site.routing_rules.as_deref().unwrap_or_default();
    if let Some(all) = &site.redirect_all_requests_to {
        require(
            site.index_document.is_none() && site.error_document.is_none() && rules.is_empty(),
            "RedirectAllRequestsTo cannot be combined with other settings",
        )?;
        return check_target(Some(&all.host_name), &all.protocol);
    }
    let suffix = site.index_document.as_ref().map_or("", |index| &index.suffix);
    require(
        !suffix.is_empty() && !suffix.contains('/'),
        "IndexDocument needs a Suffix without a slash, such as index.html",
    )?;
    require(
        site.error_document.iter().all(|it| crate::describe::key(&it.key).is_ok()),
        "ErrorDocument needs a valid Key",
    )?;
    require(rules.len() <= RULES_MAX, "a website has at most 50 routing rules")?;
    for RoutingRule { condition, redirect } in rules {
        check_target(redirect.host_name.as_ref(), &redirect.protocol)?;
        require(*redirect != Redirect::default(), "a Redirect cannot be empty")?;
        require(
            redirect.replace_key_with.is_none() || redirect.replace_key_prefix_with.is_none(),
            "a Redirect cannot have both ReplaceKeyWith and ReplaceKeyPrefixWith",
        )?;
        require(
            redirect
                .http_redirect_code
                .iter()
                .all(|code| matches!(code.parse(), Ok(301..=305 | 307 | 308))),
            "HttpRedirectCode must be from 301 to 305, 307 or 308",
        )?;
        let mut codes = condition.iter().flat_map(|it| &it.http_error_code_returned_equals);
        require(
            codes.all(|code| matches!(code.parse(), Ok(400..600))),
            "HttpErrorCodeReturnedEquals must be from 400 to 599",
        )?;
    }
    Ok(())
}

/// A configuration as it is stored, if S3 allows it.
pub fn document(site: &WebsiteConfiguration) -> S3Result<String> {
    check(site)?;
    let document = crate::settings::write(site)?;
    require(document.len() <= DOCUMENT_BYTES_MAX, "the website configuration exceeds 64 KiB")?;
    Ok(document)
}

pub async fn put_bucket_website(
    gateway: &Inner,
    asker: &Asker,
    input: PutBucketWebsiteInput,
) -> S3Result<PutBucketWebsiteOutput> {
    let document = document(&input.website_configuration)?;
    crate::teams::require_level(&gateway.store).await.map_err(crate::error::to_s3)?;
    set(gateway, asker, WEBSITE, Some(document)).await.map(|()| Default::default())
}

pub async fn get_bucket_website(
    gateway: &Inner,
    asker: &Asker,
    _: GetBucketWebsiteInput,
) -> S3Result<GetBucketWebsiteOutput> {
    let WebsiteConfiguration {
        error_document,
        index_document,
        redirect_all_requests_to,
        routing_rules,
    } = get(gateway, asker, WEBSITE, "NoSuchWebsiteConfiguration").await?;
    Ok(GetBucketWebsiteOutput {
        error_document,
        index_document,
        redirect_all_requests_to,
        routing_rules,
    })
}

pub async fn delete_bucket_website(
    gateway: &Inner,
    asker: &Asker,
    _: DeleteBucketWebsiteInput,
) -> S3Result<DeleteBucketWebsiteOutput> {
    set(gateway, asker, WEBSITE, None).await.map(|()| Default::default())
}
