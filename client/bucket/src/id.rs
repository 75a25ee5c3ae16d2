//! Ids of buckets, blobs and uploads: 16 bytes that were never used before, and their text.

use bytes::Bytes;
use data_encoding::HEXLOWER;
use nacre_client::Cluster;
use nacre_index::ID_BYTES;

pub(crate) fn fresh(cluster: &Cluster) -> Bytes {
    Bytes::copy_from_slice(&cluster.unique_id())
}

/// For what is told apart by a number: never 0.
pub(crate) fn fresh_number(cluster: &Cluster) -> u64 {
    let id = cluster.unique_id();
    id.iter().skip(8).fold(0, |number, byte| number << 8 | u64::from(*byte)).max(1)
}

/// An id as text, two lower-case digits for each byte, as it stands in names of objects.
pub fn hex(id: &[u8]) -> String {
    HEXLOWER.encode(id)
}

/// An id from its text, if it is one.
pub fn unhex(text: &str) -> Option<Bytes> {
    HEXLOWER.decode(text.as_bytes()).ok().filter(|id| id.len() == ID_BYTES).map(Bytes::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ids_are_read_as_such() {
        let id = [0, 1, 0xab, 0xff, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15];
        assert_eq!(unhex(&hex(&id)).unwrap(), id[..]);
        for bad in ["", "00", &hex(&id).to_uppercase(), &"é".repeat(16), &"+1".repeat(16)] {
            assert_eq!(unhex(bad), None, "{bad}");
        }
    }
}
