//! Markers and batches of bulk connections.

use super::wire::put_right;
use crate::input::Input;
use bytes::Bytes;
use nacre_wire::bulk::{BatchDecoder, BulkError, Marker};
use nacre_wire::frame::{Frame, FrameDecoder, HEADER_BYTES};

/// Input: the size of a TLS record, whether to repair checksums, the number of zeroes to append
/// (which makes large payloads reachable), a marker, and the bytes of the connection.
pub fn batch(input: &[u8]) {
    let mut input = Input(input);
    let (record_bytes, repair) = (usize::from(input.u16()) + 1, input.u8() % 2 == 1);
    let zeroes = vec![0; input.u16().into()];
    let mut bytes = [input.0, &zeroes].concat();
    if repair {
        put_right(&mut bytes);
    }
    let Some((head, stream)) = bytes.split_at_checked(HEADER_BYTES) else { return };
    let mut decoder = FrameDecoder::new();
    decoder.feed(head);
    let Ok(Some(frame)) = decoder.next_frame() else { return };
    let Ok(Some(marker)) = Marker::from_frame(&frame) else { return };
    assert_eq!(marker.encode(), head, "a marker has one encoding");
    let Marker::Batch(length) = marker else { return };

    let whole = decode(length, stream, usize::MAX);
    assert_eq!(decode(length, stream, record_bytes), whole, "record boundaries do not matter");
    let (encoded, is_complete) = whole;
    assert!(stream.starts_with(&encoded), "frames encode to what was received");
    assert!(encoded.len() as u64 <= length);
    assert_eq!(is_complete == Ok(true), encoded.len() as u64 == length);
}

/// The decoded frames, encoded again, and whether the batch is complete.
fn decode(length: u64, stream: &[u8], record_bytes: usize) -> (Vec<u8>, Result<bool, BulkError>) {
    let (mut decoder, mut encoded) = (BatchDecoder::new(length), Vec::new());
    let result = stream.chunks(record_bytes).try_for_each(|record| {
        decoder.feed(record);
        while let Some(frame) = decoder.next_frame()? {
            encoded.extend_from_slice(&frame.encode().expect("a decoded frame is within limits"));
        }
        Ok(())
    });
    (encoded, result.map(|()| decoder.is_complete()))
}

pub fn batch_seeds() -> Vec<Vec<u8>> {
    let seed = |payload_bytes: u16| {
        let small = Frame { body: Bytes::from_static(b"body"), crcs: vec![7], ..Frame::default() };
        let large = Frame { payload: vec![0; payload_bytes.into()].into(), ..small.clone() };
        let heads =
            [small, large].map(|frame| frame.encode_head().expect("within limits")).concat();
        let marker = Marker::Batch(heads.len() as u64 + u64::from(payload_bytes)).encode();
        [&[99, 0, 1][..], &payload_bytes.to_le_bytes(), &marker, &heads].concat()
    };
    [0, 3000, 40_000].map(seed).into()
}
