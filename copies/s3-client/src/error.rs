//! Why a request failed.

use crate::Element;

/// A store's own words are cut to this length.
const TEXT_CHARS_MAX: usize = 300;

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The settings or the request cannot be used.
    #[error("{0}")]
    Invalid(String),
    #[error("the connection to {endpoint} failed: {cause}")]
    Connection { endpoint: String, cause: String },
    #[error("the S3 store replied {status} {code}: {message}")]
    Refused { status: u16, code: String, message: String },
    #[error("the S3 store's reply is not valid: {0}")]
    Malformed(String),
}

impl Error {
    pub(crate) fn refused(status: http::StatusCode, body: &[u8]) -> Error {
        let document = Element::parse(body).unwrap_or_default();
        let text = |name| -> String {
            document
                .text_of(name)
                .chars()
                .filter(|c| !c.is_control())
                .take(TEXT_CHARS_MAX)
                .collect()
        };
        let message = match text("Message") {
            _ if status.is_redirection() => "use the endpoint of the bucket's region".into(),
            none if none.is_empty() => status.canonical_reason().unwrap_or_default().into(),
            message => message,
        };
        Error::Refused { status: status.as_u16(), code: text("Code"), message }
    }

    pub fn status(&self) -> Option<u16> {
        if let Error::Refused { status, .. } = self { Some(*status) } else { None }
    }

    /// S3's code, such as `NoSuchKey`. It is empty for a reply to `HEAD`.
    pub fn code(&self) -> &str {
        if let Error::Refused { code, .. } = self { code } else { "" }
    }

    pub fn is_not_found(&self) -> bool {
        self.status() == Some(404)
    }

    /// Whether the fault is in the store or the network, and not in this request.
    pub fn is_transient(&self) -> bool {
        matches!(self, Error::Connection { .. })
            || matches!(self.status(), Some(408 | 429 | 500 | 502..=504))
            || self.code() == "RequestTimeout"
    }
}
