//! The parameters of a URL or a form.

use std::collections::BTreeMap;

#[derive(Clone, Default)]
pub struct Query(BTreeMap<String, String>);

impl Query {
    pub fn parse(encoded: &[u8]) -> Query {
        Query(form_urlencoded::parse(encoded).into_owned().collect())
    }

    /// Empty if it is absent.
    pub fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// A link to the same page with one parameter changed.
    pub fn link_with(&self, name: &str, value: &str) -> String {
        let others = self.iter().filter(|(other, _)| *other != name);
        link("", &others.chain([(name, value)]).collect::<Vec<_>>())
    }
}

/// Links are relative, so that a proxy can serve the dashboard under any path.
pub fn link(page: &str, parameters: &[(&str, &str)]) -> String {
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(parameters).finish();
    format!("{page}?{query}")
}
