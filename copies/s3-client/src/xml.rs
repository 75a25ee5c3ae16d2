//! The XML of S3, as a tree without attributes.

use crate::{Error, Result};
use quick_xml::escape::{escape, unescape};
use quick_xml::events::Event;

const DEPTH_MAX: usize = 16;
/// A listing of 1,000 versions has about 15,000.
const ELEMENTS_MAX: usize = 100_000;

#[derive(Debug, Default)]
pub struct Element {
    pub name: String,
    pub text: String,
    pub children: Vec<Element>,
}

/// Writes an element that contains text.
pub fn element(name: &str, text: &str) -> String {
    format!("<{name}>{}</{name}>", escape(text))
}

fn malformed(why: impl std::fmt::Display) -> Error {
    Error::Malformed(format!("its XML cannot be read: {why}"))
}

impl Element {
    pub fn parse(document: &[u8]) -> Result<Element> {
        let mut reader = quick_xml::Reader::from_reader(document);
        reader.config_mut().expand_empty_elements = true;
        let (mut parents, mut open, mut count) = (Vec::new(), Element::default(), 0);
        while parents.len() <= DEPTH_MAX && count <= ELEMENTS_MAX {
            match reader.read_event().map_err(malformed)? {
                Event::Start(start) => {
                    parents.push(std::mem::take(&mut open));
                    open.name = start.local_name().as_ref().into();
                    count += 1;
                }
                Event::End(_) if parents.len() == 1 => return Ok(open),
                Event::End(_) => {
                    let child = std::mem::replace(&mut open, parents.pop().unwrap_or_default());
                    open.children.push(child);
                }
                Event::Text(text) => open.text += &text,
                Event::CData(text) => open.text += &text,
                Event::GeneralRef(name) => {
                    let reference = format!("&{};", &*name);
                    open.text += &unescape(&reference).map_err(malformed)?;
                }
                Event::Eof => return Err(malformed("it ends early")),
                _ => {}
            }
        }
        Err(malformed("it is too large or too deep"))
    }

    /// The children of that name.
    pub fn all(&self, name: &'static str) -> impl Iterator<Item = &Element> {
        self.children.iter().filter(move |child| child.name == name)
    }

    /// The text at a path such as `Owner/ID`, or nothing.
    pub fn text_of(&self, path: &'static str) -> &str {
        let found = path.split('/').try_fold(self, |parent, name| parent.all(name).next());
        found.map_or("", |found| &found.text)
    }
}
