//! What an OSD asks of a call before its turn has come: which rows a read depends on, and whether a
//! change takes space.

use crate::call::{Ask, Call, NULL, Versioning};
use crate::keys::{self, Kind};
use bytes::Bytes;
use prost::Message as _;

/// A record that long may replace another one on a full cluster.
const NOTE_BYTES_MAX: usize = 1024;

impl Call {
    /// The rows whose writes this read waits for until they are on all copies; `None` for all rows.
    ///
    /// The header is none of them, though each change writes it. A read takes nothing from it but
    /// which range answers for a key, and that is a hint: who follows it asks there.
    pub fn rows_read(&self) -> Option<Vec<Bytes>> {
        let Some(Ask::Get(get)) = &self.ask else { return None };
        if get.key.is_empty() {
            return None;
        }
        // Its bytes are in a row that is written together with this one, and never again.
        let newest = keys::row(Kind::Object, &get.key).into();
        match get.version {
            None => Some(vec![newest]),
            Some(NULL) => None,
            Some(order) => Some(vec![newest, keys::version(&get.key, order).into()]),
        }
    }

    /// Of a small record, the row that it replaces: if that is there, the call takes no space worth
    /// mentioning. Whoever makes room on a full cluster has to note what it does.
    pub fn replaces(&self) -> Option<Bytes> {
        let Some(Ask::Put(put)) = &self.ask else { return None };
        let is_record = put.blob.is_none()
            && put.completes.is_none()
            && put.versioning != Versioning::Enabled as i32
            && put.encoded_len() <= NOTE_BYTES_MAX + put.key.len();
        is_record.then(|| keys::row(Kind::Object, &put.key).into())
    }
}
