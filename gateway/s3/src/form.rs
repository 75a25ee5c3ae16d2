//! Files that browsers send with a form: `POST` of a bucket, with what is to be known of the object
//! in fields. Its signature covers a policy, which says what the fields may be.
//!
//! A form becomes the `PutObject` with the same headers, and is judged as one.

mod fields;
mod policy;

use crate::access::Asker;
use crate::describe::{STORED_HEADERS, escape};
use crate::digest::Expected;
use crate::gateway::Inner;
use crate::incoming::{BODY_BYTES_MAX, Incoming};
use crate::operations::screen;
use crate::requests::put::store;
use bytes::Bytes;
use fields::{FIELDS_BYTES_MAX, Fields, Reader, too_large};
use http::header::{CONTENT_TYPE, ETAG, LOCATION};
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};
use s3s::dto::*;
use s3s::xml::{Deserialize as _, Deserializer};
use s3s::{Body, S3Result, s3_error};

/// As RFC 2046 has it.
const BOUNDARY_BYTES_MAX: usize = 70;
/// Fields that, like conditions, ask for something other than replacing the whole object.
const UNSUPPORTED: [&str; 4] = ["content-range", "partnumber", "uploadid", "versionid"];

/// What lies between the parts of a form.
fn boundary(headers: &HeaderMap) -> Option<&str> {
    let mut parameters = headers.get(CONTENT_TYPE)?.to_str().ok()?.split(';');
    parameters.next().filter(|kind| kind.trim().eq_ignore_ascii_case("multipart/form-data"))?;
    let boundary = parameters.find_map(|parameter| {
        let (name, value) = parameter.split_once('=')?;
        let is_boundary = name.trim().eq_ignore_ascii_case("boundary");
        is_boundary.then(|| value.trim().trim_matches('"'))
    })?;
    (1..=BOUNDARY_BYTES_MAX).contains(&boundary.len()).then_some(boundary)
}

impl Inner {
    /// Puts a form's file as it arrives, and answers as the form wants it.
    pub async fn post_form(&self, mut asker: Asker) -> S3Result<Response<Body>> {
        let boundary = boundary(&asker.headers).ok_or_else(|| {
            s3_error!(
                MalformedPOSTRequest,
                "the Content-Type must be multipart/form-data with a boundary"
            )
        })?;
        let length = asker.payload().length().ok_or_else(|| {
            s3_error!(MissingContentLength, "the Content-Length header is required")
        })?;
        if length > BODY_BYTES_MAX + 2 * FIELDS_BYTES_MAX as u64 {
            return Err(too_large(BODY_BYTES_MAX));
        }
        let is_misplaced = |name: &&HeaderName| {
            asker
                .operation
                .headers
                .iter()
                .flat_map(|names| *names)
                .any(|known| name.as_str().starts_with(known))
        };
        if let Some(name) = asker.headers.keys().find(is_misplaced) {
            return Err(s3_error!(
                InvalidArgument,
                "{name} must be a field of the form, not a header"
            ));
        }
        let (mut reader, charge) = (Reader::new(asker.payload(), boundary), &mut asker.charge);
        let has_room = |bytes| {
            charge.try_hold(bytes) && charge.of_account() <= self.config.forms_mib_max << 20
        };
        let fields = tokio::time::timeout(self.config.form_timeout, reader.fields(has_room)).await;
        let fields =
            fields.map_err(|_| s3_error!(RequestTimeout, "timed out while reading the form"))??;
        let mut sizes = 0..=BODY_BYTES_MAX;
        if let Some(policy) = fields.get("policy") {
            (asker.identity, sizes) = self.signer(&fields, policy, &asker.target.bucket).await?;
        }
        let _fields_charge = asker.charge.split(usize::MAX);
        asker.charge = self.admit(&asker.identity, &asker.exchange).await?;
        let key = fields.get("key").filter(|key| !key.is_empty());
        let key =
            key.ok_or_else(|| s3_error!(InvalidArgument, "the form field 'key' is required"))?;
        crate::describe::key(key)?;
        (asker.target.key, asker.exchange.facts.borrow_mut().key) = (key.into(), key.into());
        let location = asker.location();
        asker.headers = headers(&fields, &asker.headers)?;
        screen(asker.operation, &mut asker.headers)?;
        let length = length.saturating_sub(reader.consumed as u64);
        if length > sizes.end() + FIELDS_BYTES_MAX as u64 {
            return Err(too_large(*sizes.end()));
        }
        let own = |(name, value): &(String, String)| {
            Some((name.strip_prefix("x-amz-meta-")?.to_string(), value.clone()))
        };
        let metadata = Some(fields.all().iter().filter_map(own).collect());
        let incoming = Incoming {
            length,
            may_be_shorter: true,
            expected: Expected::of(&asker.headers)?,
            ..Incoming::default()
        };
        let bucket = self.bucket(&asker).await?;
        let output =
            store(self, &asker, &bucket, metadata, incoming, Box::pin(reader.file(sizes))).await?;
        let mut response = answer(
            &fields,
            location,
            &bucket.name,
            key,
            output.e_tag.as_ref().map_or("", ETag::value),
        )?;
        asker.reply("x-amz-version-id", output.version_id);
        response.headers_mut().extend(asker.reply_headers.take());
        Ok(response)
    }
}

/// The fields that are headers elsewhere: conditions of policies and ACLs see them there.
fn headers(fields: &Fields, sent: &HeaderMap) -> S3Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    for name in ["referer", "user-agent", "x-amz-expected-bucket-owner"] {
        headers.extend(sent.get(name).map(|value| (HeaderName::from_static(name), value.clone())));
    }
    let mut add = |name: &str, value: &str| -> S3Result<()> {
        let header =
            HeaderName::try_from(name).ok().zip(HeaderValue::from_bytes(value.as_bytes()).ok());
        let (name, value) = header.ok_or_else(|| {
            s3_error!(InvalidArgument, "form field '{name}' is not valid as an HTTP header")
        })?;
        headers.insert(name, value);
        Ok(())
    };
    for (name, value) in fields.all() {
        if name.starts_with("if-") || UNSUPPORTED.contains(&name.as_str()) {
            return Err(s3_error!(
                NotImplemented,
                "the form field '{name}' is not supported; nothing was changed"
            ));
        }
        let is_signature = ["x-amz-signature", "x-amz-credential", "x-amz-date", "x-amz-algorithm"]
            .contains(&name.as_str());
        if name.starts_with("x-amz-") && !is_signature
            || name == "content-md5"
            || STORED_HEADERS.contains(&name.as_str())
        {
            add(name, value)?;
        }
    }
    if let Some(acl) = fields.get("acl") {
        add("x-amz-acl", acl)?;
    }
    if let Some(tagging) = fields.get("tagging") {
        let tagging =
            Tagging::deserialize(&mut Deserializer::new(&crate::xml::strict(tagging.as_bytes())?));
        let tagging = tagging
            .map_err(|_| s3_error!(MalformedXML, "form field 'tagging' is not valid XML"))?;
        let pair = |tag: Tag| {
            let (key, value) = (tag.key.unwrap_or_default(), tag.value.unwrap_or_default());
            format!("{}={}", escape(&key), escape(&value))
        };
        let pairs: Vec<String> = tagging.tag_set.into_iter().map(pair).collect();
        add("x-amz-tagging", &pairs.join("&"))?;
    }
    Ok(headers)
}

/// The page that the form names, or the status.
fn answer(
    fields: &Fields,
    mut location: String,
    bucket: &str,
    key: &str,
    etag: &str,
) -> S3Result<Response<Body>> {
    let mut response = Response::new(Body::empty());
    let etag = format!("\"{etag}\"");

    let page = fields.get("success_action_redirect").or_else(|| fields.get("redirect"));
    *response.status_mut() = match (page, fields.get("success_action_status")) {
        (Some(page), _) => {
            let mark = if page.contains('?') { '&' } else { '?' };
            let (bucket, key, etag) = (escape(bucket), escape(key), escape(&etag));
            location = format!("{page}{mark}bucket={bucket}&key={key}&etag={etag}");
            StatusCode::SEE_OTHER
        }
        (None, Some("200")) => StatusCode::OK,
        (None, Some("201")) => {
            let (location, etag) = (&location, &etag);
            let document = PostResponse { location, bucket, key, etag };
            *response.body_mut() = Body::from(Bytes::from(crate::settings::write(&document)?));
            let kind = HeaderValue::from_static("application/xml");
            response.headers_mut().insert(CONTENT_TYPE, kind);
            StatusCode::CREATED
        }
        _ => StatusCode::NO_CONTENT,
    };
    for (name, value) in [(LOCATION, &location), (ETAG, &etag)] {
        let value = HeaderValue::from_str(value);
        let value = value.map_err(|_| {
            s3_error!(
                InvalidArgument,
                "the response header {name} would contain invalid characters"
            )
        })?;
        response.headers_mut().insert(name, value);
    }
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forms_are_known_however_they_are_written() {
        let of = |kind: &str| {
            let headers = HeaderMap::from_iter([(CONTENT_TYPE, kind.parse().unwrap())]);
            boundary(&headers).map(String::from)
        };
        let known = Some("x".to_string());
        assert_eq!(of("multipart/form-data; boundary=x"), known);
        assert_eq!(of("Multipart/Form-Data;charset=utf-8; Boundary=\"x\""), known);
        assert_eq!(of("multipart/form-data"), None);
        assert_eq!(of(&format!("multipart/form-data; boundary={}", "-".repeat(71))), None);
        assert_eq!(of("text/plain; boundary=x"), None);
    }
}
