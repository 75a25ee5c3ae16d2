//! Prepares a client's XML for s3s, which drops CDATA and stray text, and reads `10GB` as 10. Each of
//! these could turn a lifecycle rule or a delete into one that removes more.

use bytes::Bytes;
use quick_xml::events::{BytesText, Event};
use quick_xml::{Reader, Writer};
use s3s::{S3Error, S3Result, s3_error};

const INTEGERS: [&str; 10] = [
    "Days",
    "DaysAfterInitiation",
    "MaxAgeSeconds",
    "NewerNoncurrentVersions",
    "NoncurrentDays",
    "ObjectSizeGreaterThan",
    "ObjectSizeLessThan",
    "PartNumber",
    "Size",
    "Years",
];
/// Elements that mean something when they are empty, and never hold text.
const CONTAINERS: [&str; 10] = [
    "AccessControlList",
    "And",
    "CreateBucketConfiguration",
    "Filter",
    "PublicAccessBlockConfiguration",
    "Retention",
    "Rule",
    "Tag",
    "TagSet",
    "Expiration",
];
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

impl Element {
    fn check(&self) -> S3Result<()> {
        let name = self.name.as_str();
        if (self.has_children || CONTAINERS.contains(&name)) && !self.text.trim_ascii().is_empty() {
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
    loop {
        let event = match reader.read_event().map_err(malformed)? {
            Event::Eof => return Ok(writer.into_inner().into()),
            Event::DocType(_) => return Err(malformed("a DOCTYPE is not allowed")),
            Event::CData(data) => {
                Event::Text(BytesText::new(&data.decode().map_err(malformed)?).into_owned())
            }
            event => event,
        };
        match (&event, open.last_mut()) {
            (Event::Start(start), parent) => {
                parent.into_iter().for_each(|parent| parent.has_children = true);
                open.push(Element {
                    name: crate::describe::text(start.name().as_ref()),
                    ..Element::default()
                });
            }
            (Event::End(_), _) => open.pop().unwrap_or_default().check()?,
            (Event::Text(text), Some(element)) => element.text.extend_from_slice(text),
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
            "<!DOCTYPE a><A/>",
        ] {
            assert!(strict(bad.as_bytes()).is_err(), "{bad}");
        }
    }
}
