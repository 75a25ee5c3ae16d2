//! How many fields an encoded call has, told without decoding it.
//!
//! An entry of a list takes two bytes on the wire and hundreds in memory. Whoever receives calls
//! counts their fields first, and refuses to decode those that have too many.

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

/// Which fields of a message are messages that have lists in them, or are entries of one.
struct Shape(&'static [(u32, Shape)]);

const FLAT: Shape = Shape(&[]);
/// Headers and tags.
const OBJECT: Shape = Shape(&[(6, FLAT), (7, FLAT)]);

/// By the tags of [`crate::Call`].
const CALL: Shape = Shape(&[
    (4, Shape(&[(3, FLAT)])),
    (5, Shape(&[(3, FLAT), (4, OBJECT)])),
    (6, Shape(&[(1, Shape(&[(3, FLAT)]))])),
    (8, Shape(&[(3, FLAT)])),
    (10, Shape(&[(2, FLAT), (4, FLAT)])),
    (13, Shape(&[(3, OBJECT)])),
    (14, FLAT),
    (16, Shape(&[(2, FLAT)])),
    (21, FLAT),
    (25, Shape(&[(2, FLAT)])),
    (29, Shape(&[(2, FLAT)])),
    (30, Shape(&[(2, FLAT), (3, FLAT)])),
    (32, Shape(&[(1, Shape(&[(3, FLAT), (4, OBJECT)]))])),
    (34, FLAT),
    (37, Shape(&[(1, Shape(&[(2, FLAT)]))])),
]);

/// Fields of an encoded [`crate::Call`], counted up to `most`.
pub fn count_fields(call: &[u8], most: usize) -> usize {
    count(call, &CALL, most)
}

/// What does not decode is for the decoder to report.
fn count(mut body: &[u8], shape: &Shape, most: usize) -> usize {
    let mut fields = 0;
    while !body.is_empty()
        && fields <= most
        && let Ok((tag, wire_type)) = decode_key(&mut body)
    {
        fields += 1;
        let inner = shape.0.iter().find(|(of, _)| *of == tag).map(|(_, shape)| shape);
        if let (WireType::LengthDelimited, Some(shape)) = (wire_type, inner) {
            let Ok(length) = decode_varint(&mut body) else { break };
            let Some((inner, rest)) = body.split_at_checked(length as usize) else { break };
            fields += count(inner, shape, most);
            body = rest;
        } else if skip_field(wire_type, tag, &mut body, DecodeContext::default()).is_err() {
            break;
        }
    }
    fields
}
