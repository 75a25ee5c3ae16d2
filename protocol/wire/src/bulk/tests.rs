//! Golden bytes of a marker, and batches that are valid, cut short or nested.

use super::*;
use crate::Message;

fn decode(length: usize, stream: &[u8], chunk_bytes: usize) -> Result<Vec<Frame>, BulkError> {
    let (mut decoder, mut frames, mut taken) = (BatchDecoder::new(length as u64), Vec::new(), 0);
    for chunk in stream.chunks(chunk_bytes) {
        taken += decoder.feed(chunk);
        while let Some(frame) = decoder.next_frame()? {
            frames.push(frame);
        }
    }
    assert_eq!((taken, decoder.is_complete()), (length, true));
    Ok(frames)
}

fn frame(payload_bytes: usize) -> Frame {
    let payload = (0..payload_bytes).map(|at| (at % 251) as u8).collect();
    Frame { body: Bytes::from_static(b"body"), payload, ..Frame::default() }
}

#[test]
fn markers_have_golden_bytes_and_a_kind_of_their_own() {
    let golden: [&[u8]; 5] =
        [b"NACR\x01\x00\x00\xff", &[0; 40], &[3, 2, 1], &[0; 9], &[0x21, 0x5, 0x15, 0x4e]];
    assert_eq!(Marker::Batch(0x1_0203).encode(), golden.concat());
    assert!(Message::KINDS.iter().all(|(kind, _)| *kind != MARKER_KIND));
    for marker in [Marker::Batch(1), Marker::Close] {
        assert_eq!(Marker::from_frame(&marker.to_frame()), Ok(Some(marker)));
        let with_body = Frame { header: marker.to_frame().header, ..frame(0) };
        assert_eq!(Marker::from_frame(&with_body), Err(BulkError::Marker));
    }
    assert_eq!(Marker::from_frame(&frame(0)), Ok(None));
}

#[test]
fn a_batch_takes_only_its_own_bytes_and_aligns_large_payloads() {
    let frames = [frame(100_000), frame(0), frame(40_000)];
    let batch = frames.each_ref().map(|frame| frame.encode().unwrap()).concat();
    let stream = [&batch[..], b"the next batch"].concat();
    for chunk_bytes in [1, 68, 16_384] {
        let decoded = decode(batch.len(), &stream, chunk_bytes).unwrap();
        assert!(decoded == frames, "chunks of {chunk_bytes}");
        assert_eq!(decoded[0].payload.as_ptr().align_offset(4096), 0);
    }
}

#[test]
fn a_batch_contains_whole_frames_and_no_marker() {
    let stream = frame(40_000).encode().unwrap();
    for length in [1, 64, 20_000, stream.len() - 1] {
        assert_eq!(decode(length, &stream, 1000), Err(FrameError::Truncated.into()));
    }
    assert_eq!(decode(64, &Marker::Close.encode(), 64), Err(BulkError::Nested));
}
