//! Prepares a client's XML for s3s, which drops CDATA, stray text and some unknown elements, and
//! reads `10GB` as 10. Each of these could turn a lifecycle rule or a delete into one that removes
//! more.

use bytes::Bytes;
use quick_xml::events::{BytesEnd, BytesStart, BytesText, Event};
use quick_xml::{Reader, Writer};
use s3s::{S3Error, S3Result, s3_error};

const INTEGERS: [&str; 11] = [
    "Days",
    "DaysAfterInitiation",
    "MaxAgeSeconds",
    "NewerNoncurrentVersions",
    "NoncurrentDays",
    "ObjectSizeGreaterThan",
    "ObjectSizeLessThan",
    "PartNumber",
    "Priority",
    "Size",
    "Years",
];
/// Other elements than those of `children` that mean something when empty, and never hold text.
const CONTAINERS: [&str; 5] = ["And", "Expiration", "Filter", "Rule", "Tag"];
/// Elements of S3 features that the gateway does not have.
const UNSUPPORTED: [&str; 3] = ["DefaultEventHold", "EventHold", "EventHoldDuration"];
const DEPTH_MAX: usize = 16;

#[derive(Default)]
struct Element {
    name: String,
    text: Vec<u8>,
    has_children: bool,
}

fn malformed(why: impl std::fmt::Display) -> S3Error {
    s3_error!(MalformedXML, "the XML body is not valid: {why}")
}

/// What a root element or a list may contain. s3s skips unknown children of these, and refuses them
/// everywhere else.
fn children(parent: &str) -> Option<&'static [&'static str]> {
    Some(match parent {
        "AccessControlList" => &["Grant"],
        "AccessControlPolicy" => &["AccessControlList", "Owner"],
        "CORSConfiguration" => &["CORSRule"],
        "CompleteMultipartUpload" => &["Part"],
        "CreateBucketConfiguration" => &["Bucket", "Location", "LocationConstraint", "Tags"],
        "Delete" => &["Object", "Quiet"],
        "LegalHold" => &["Status"],
        "LifecycleConfiguration" | "OwnershipControls" | "ServerSideEncryptionConfiguration" => {
            &["Rule"]
        }
        "NotificationConfiguration" => &[
            "CloudFunctionConfiguration",
            "EventBridgeConfiguration",
            "QueueConfiguration",
            "TopicConfiguration",
        ],
        "RoutingRules" => &["RoutingRule"],
        "WebsiteConfiguration" => {
            &["ErrorDocument", "IndexDocument", "RedirectAllRequestsTo", "RoutingRules"]
        }
        "ObjectLockConfiguration" => &["ObjectLockEnabled", "Rule"],
        "PublicAccessBlockConfiguration" => {
            &["BlockPublicAcls", "BlockPublicPolicy", "IgnorePublicAcls", "RestrictPublicBuckets"]
        }
        "ReplicationConfiguration" => &["Role", "Rule"],
        "Retention" => &["Mode", "RetainUntilDate"],
        "TagSet" | "Tags" => &["Tag"],
        "Tagging" => &["TagSet"],
        "VersioningConfiguration" => &["MfaDelete", "Status"],
        _ => return None,
    })
}

impl Element {
    fn add_child(&mut self, name: &str) -> S3Result<()> {
        self.has_children = true;
        if UNSUPPORTED.contains(&name) {
            return Err(s3_error!(
                NotImplemented,
                "<{name}> is not supported; nothing was changed"
            ));
        }
        match children(&self.name) {
            Some(known) if !known.contains(&name) => Err(malformed(format!(
                "<{}> cannot contain <{name}>, only {}",
                self.name,
                known.join(", ")
            ))),
            _ => Ok(()),
        }
    }

    fn check(&self) -> S3Result<()> {
        let name = self.name.as_str();
        let is_container = CONTAINERS.contains(&name) || children(name).is_some();
        if (self.has_children || is_container) && !self.text.trim_ascii().is_empty() {
            return Err(malformed(format!("<{name}> must hold elements, not text")));
        }
        if INTEGERS.contains(&name) && String::from_utf8_lossy(&self.text).parse::<i64>().is_err() {
            return Err(malformed(format!("<{name}> must be an integer, without a unit")));
        }
        Ok(())
    }
}

/// The same document with CDATA as text, or an error if s3s would misread it.
pub fn strict(document: &[u8]) -> S3Result<Bytes> {
    let (mut reader, mut writer) = (Reader::from_reader(document), Writer::new(Vec::new()));
    reader.config_mut().expand_empty_elements = true;
    let mut open: Vec<Element> = Vec::new();
    let mut has_root = false;
    loop {
        let event = match reader.read_event().map_err(malformed)? {
            Event::Eof => return Ok(writer.into_inner().into()),
            Event::DocType(_) => return Err(malformed("a DOCTYPE is not allowed")),
            Event::CData(data) => Event::Text(BytesText::new(&data).into_owned()),
            // minio-py spells it so.
            Event::Start(start) if start.name().as_ref() == "MFADelete" => {
                Event::Start(BytesStart::new("MfaDelete"))
            }
            Event::End(end) if end.name().as_ref() == "MFADelete" => {
                Event::End(BytesEnd::new("MfaDelete"))
            }
            event => event,
        };
        match (&event, open.last_mut()) {
            (Event::Start(start), parent) => {
                let name = start.name().as_ref().to_owned();
                match parent {
                    Some(parent) => parent.add_child(&name)?,
                    None if has_root => return Err(malformed("it has a second root element")),
                    None => has_root = true,
                }
                open.push(Element { name, ..Element::default() });
            }
            (Event::End(_), _) => open.pop().unwrap_or_default().check()?,
            (Event::Text(text), Some(element)) => element.text.extend_from_slice(text.as_bytes()),
            (Event::GeneralRef(_), Some(element)) => element.text.push(b'&'),
            _ => {}
        }
        if open.len() > DEPTH_MAX {
            return Err(malformed("its elements are nested too deeply"));
        }
        writer.write_event(event).map_err(malformed)?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cdata_is_text() {
        let read = strict(b"<A> <Key>x<![CDATA[<y&]]>&#13;</Key><Filter/></A>").unwrap();
        assert_eq!(read, "<A> <Key>x&lt;y&amp;&#13;</Key><Filter></Filter></A>");
    }

    #[test]
    fn what_would_be_misread_is_refused() {
        for bad in [
            "<Days>1e3</Days>",
            "<Size>10GB</Size>",
            "<Filter>logs/</Filter>",
            "<A>x<B/></A>",
            "<A/><A/>",
            "<!DOCTYPE a><A/>",
        ] {
            assert!(strict(bad.as_bytes()).is_err(), "{bad}");
        }
    }
}
