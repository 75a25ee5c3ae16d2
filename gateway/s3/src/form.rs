//! Files that browsers send with a form: `POST` of a bucket, with what is to be known of the object
//! in fields. Its signature covers a policy, which says what the fields may be.
//!
//! A form becomes the `PutObject` with the same headers, and is judged as one.

mod fields;
mod policy;

use crate::access::Peer;
use crate::cors::bucket_of;
use crate::describe::escape;
use crate::error::of_body;
use crate::gateway::Inner;
use crate::guard::Guarded;
use crate::requests::put::put;
use bytes::{Bytes, BytesMut};
use fields::Fields;
use http::header::{CONTENT_TYPE, ETAG, LOCATION};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode};
use http_body_util::BodyExt as _;
use s3s::dto::*;
use s3s::xml::{Deserialize as _, Deserializer};
use s3s::{Body, S3Error, S3Request, S3Result, s3_error};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The whole form is held in memory.
const FORM_BYTES_MAX: usize = 64 << 20;

/// As RFC 2046 has it.
const BOUNDARY_BYTES_MAX: usize = 70;

/// Whether a request brings a form: whatever s3s would take for one does.
pub fn is_form(parts: &Parts) -> bool {
    let kind = parts.headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
    let name = kind.and_then(|kind| kind.split([';', '+']).next()).unwrap_or_default();
    parts.method == Method::POST && name.trim().eq_ignore_ascii_case("multipart/form-data")
}

/// What lies between the parts of a form.
fn boundary(headers: &HeaderMap) -> Option<&str> {
    let mut parameters = headers.get(CONTENT_TYPE)?.to_str().ok()?.split(';').skip(1);
    let boundary = parameters.find_map(|parameter| {
        let (name, value) = parameter.split_once('=')?;
        let is_boundary = name.trim().eq_ignore_ascii_case("boundary");
        is_boundary.then(|| value.trim().trim_matches('"'))
    })?;
    (1..=BOUNDARY_BYTES_MAX).contains(&boundary.len()).then_some(boundary)
}

impl Inner {
    /// Puts a form's file, and answers as the form wants it.
    pub async fn post_form(
        &self,
        parts: &Parts,
        body: Guarded,
        forms: &Arc<Semaphore>,
    ) -> S3Result<Response<Body>> {
        let boundary = boundary(&parts.headers);
        let boundary = boundary.ok_or_else(|| {
            s3_error!(MalformedPOSTRequest, "the Content-Type header has no multipart boundary")
        })?;
        let length = parts.headers.get("content-length").and_then(|value| value.to_str().ok());
        let length = length.and_then(|length| length.parse::<usize>().ok());
        let length = length.ok_or_else(|| {
            s3_error!(MissingContentLength, "the Content-Length header is required")
        })?;
        if length > FORM_BYTES_MAX {
            return Err(too_large());
        }
        let gathered = gather(body, forms, self.config.patience);
        let gathered = tokio::time::timeout(self.config.form_timeout, gathered).await;
        let gathered =
            gathered.map_err(|_| s3_error!(RequestTimeout, "timed out while reading the form"))?;
        let (form, _room) = gathered?;
        let fields = Fields::parse(form, boundary);
        let fields = fields.ok_or_else(|| {
            s3_error!(MalformedPOSTRequest, "the request body is not valid multipart/form-data")
        })?;
        let bucket = bucket_of(parts, &self.config.domains).unwrap_or_default();
        let signer = match fields.get("policy") {
            Some(policy) => Some(self.signer(&fields, policy, &bucket).await?),
            None => None,
        };
        let key = fields.get("key").filter(|key| !key.is_empty());
        let key =
            key.ok_or_else(|| s3_error!(InvalidArgument, "the form field 'key' is required"))?;
        let headers = headers(&fields, &parts.headers)?;
        let mut extensions = http::Extensions::new();
        if let Some(peer) = parts.extensions.get::<Peer>() {
            extensions.insert(*peer);
        }
        let request = S3Request {
            input: input(&fields, &headers, &bucket, key)?,
            method: Method::PUT,
            uri: parts.uri.clone(),
            headers,
            extensions,
            credentials: None,
            region: None,
            service: None,
            trailing_headers: None,
        };
        let (input, mut asker) = self.open(request).await?;
        asker.user = signer;
        let etag = put(self, input, asker).await?.output.e_tag;
        answer(&fields, &bucket, key, etag.as_ref().map_or("", ETag::value))
    }
}

/// Takes memory for what has come, and not for what is announced.
async fn gather(
    mut body: Guarded,
    forms: &Arc<Semaphore>,
    patience: Duration,
) -> S3Result<(Bytes, Vec<OwnedSemaphorePermit>)> {
    let (mut all, mut room) = (BytesMut::new(), Vec::new());
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|error| of_body(&Box::new(error).into()))?;
        let bytes = frame.into_data().unwrap_or_default();
        let length = all.len() + bytes.len();
        if length > FORM_BYTES_MAX {
            return Err(too_large());
        }
        while room.len() << 20 < length {
            match tokio::time::timeout(patience, forms.clone().acquire_owned()).await {
                Ok(Ok(mib)) => room.push(mib),
                _ => {
                    return Err(s3_error!(
                        SlowDown,
                        "too many concurrent form uploads; retry later"
                    ));
                }
            }
        }
        all.extend_from_slice(&bytes);
    }
    Ok((all.freeze(), room))
}

fn too_large() -> S3Error {
    s3_error!(EntityTooLarge, "the form exceeds 64 MiB: use PUT or a multipart upload")
}

/// The fields that are headers elsewhere: conditions of policies and ACLs see them there.
fn headers(fields: &Fields, sent: &HeaderMap) -> S3Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    for name in ["referer", "user-agent"] {
        headers.extend(sent.get(name).map(|value| (HeaderName::from_static(name), value.clone())));
    }
    let mut add = |name: &str, value: &str| -> S3Result<()> {
        let header = HeaderName::try_from(name).ok().zip(HeaderValue::try_from(value).ok());
        let (name, value) = header.ok_or_else(|| {
            s3_error!(InvalidArgument, "form field '{name}' is not valid as an HTTP header")
        })?;
        headers.insert(name, value);
        Ok(())
    };
    for (name, value) in fields.all() {
        let is_signature = ["x-amz-signature", "x-amz-credential", "x-amz-date", "x-amz-algorithm"]
            .contains(&name.as_str());
        let names = ["content-md5", "content-type"];
        if name.starts_with("x-amz-") && !is_signature || names.contains(&name.as_str()) {
            add(name, value)?;
        }
    }
    if let Some(acl) = fields.get("acl") {
        add("x-amz-acl", acl)?;
    }
    if let Some(tagging) = fields.get("tagging") {
        let tagging = Tagging::deserialize(&mut Deserializer::new(tagging.as_bytes()));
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

fn input(
    fields: &Fields,
    headers: &HeaderMap,
    bucket: &str,
    key: &str,
) -> S3Result<PutObjectInput> {
    let text = |name: &str| fields.get(name).map(String::from);
    let time = |name: &str, format| {
        let parsed = fields.get(name).map(|text| Timestamp::parse(format, text));
        parsed
            .transpose()
            .map_err(|_| s3_error!(InvalidArgument, "form field '{name}' is not a valid date"))
    };
    let own = |(name, value): &(String, String)| {
        Some((name.strip_prefix("x-amz-meta-")?.to_string(), value.clone()))
    };
    let content = fields.file.clone();
    let mut input = PutObjectInput::builder();
    input.set_bucket(bucket.into());
    input.set_key(key.into());
    input.set_content_length(i64::try_from(content.len()).ok());
    input.set_body(Some(StreamingBlob::from(Body::from(content))));
    input.set_acl(text("acl").or_else(|| text("x-amz-acl")).map(ObjectCannedACL::from));
    input.set_cache_control(text("cache-control"));
    input.set_content_disposition(text("content-disposition"));
    input.set_content_encoding(text("content-encoding"));
    input.set_content_language(text("content-language"));
    input.set_content_type(text("content-type"));
    input.set_expires(time("expires", TimestampFormat::HttpDate)?);
    input.set_metadata(Some(fields.all().iter().filter_map(own).collect()));
    input.set_storage_class(text("x-amz-storage-class").map(StorageClass::from));
    let tagging = headers.get("x-amz-tagging").and_then(|value| value.to_str().ok());
    input.set_tagging(tagging.map(String::from));
    input.set_website_redirect_location(text("x-amz-website-redirect-location"));
    let encryption = text("x-amz-server-side-encryption");
    input.set_server_side_encryption(encryption.map(ServerSideEncryption::from));
    input.set_sse_customer_algorithm(text("x-amz-server-side-encryption-customer-algorithm"));
    input.set_sse_customer_key(text("x-amz-server-side-encryption-customer-key"));
    input.set_sse_customer_key_md5(text("x-amz-server-side-encryption-customer-key-md5"));
    input.set_ssekms_key_id(text("x-amz-server-side-encryption-aws-kms-key-id"));
    input.set_object_lock_mode(text("x-amz-object-lock-mode").map(ObjectLockMode::from));
    let until = time("x-amz-object-lock-retain-until-date", TimestampFormat::DateTime)?;
    input.set_object_lock_retain_until_date(until);
    let hold = text("x-amz-object-lock-legal-hold").map(ObjectLockLegalHoldStatus::from);
    input.set_object_lock_legal_hold_status(hold);
    input.build().map_err(|_| s3_error!(MalformedPOSTRequest, "a required form field is missing"))
}

/// The page that the form names, or the status.
fn answer(fields: &Fields, bucket: &str, key: &str, etag: &str) -> S3Result<Response<Body>> {
    let mut response = Response::new(Body::empty());
    let etag = format!("\"{etag}\"");
    let mut location = format!("/{bucket}/{}", escape(key));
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
            let request = http::Request::post("/b").header("content-type", kind).body(()).unwrap();
            let (parts, ()) = request.into_parts();
            (is_form(&parts), boundary(&parts.headers).map(String::from))
        };
        let known = (true, Some("x".to_string()));
        assert_eq!(of("multipart/form-data; boundary=x"), known);
        assert_eq!(of("Multipart/Form-Data;charset=utf-8; Boundary=\"x\""), known);
        assert_eq!(of("multipart/form-data+xml; boundary=x"), known);
        assert_eq!(of("multipart/form-data"), (true, None));
        assert_eq!(of(&format!("multipart/form-data; boundary={}", "-".repeat(71))), (true, None));
        assert_eq!(of("text/plain"), (false, None));
    }
}
