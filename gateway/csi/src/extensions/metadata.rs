//! `csi.v1.SnapshotMetadata`: the allocated and the changed blocks of snapshots, as a stream.

use crate::calls::Answer;
use crate::check::{self, signed};
use crate::controller::Controller;
use crate::refused::Refused;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt as _, TryStreamExt as _};
use prost::Message;
use std::ops::Range;
use tokio::sync::Semaphore;
use tonic::Code;

pub const SERVICE: &str = "/csi.v1.SnapshotMetadata/";
const VARIABLE_LENGTH: i32 = 2;
const RANGES_PER_MESSAGE_MAX: usize = 4096;
/// Each stream holds a few pages of ranges until its client has read them.
static STREAMS: Semaphore = Semaphore::const_new(64);

#[derive(Message)]
struct AllocatedRequest {
    #[prost(string, tag = "1")]
    snapshot: String,
    #[prost(int64, tag = "2")]
    start: i64,
    #[prost(int32, tag = "3")]
    max_results: i32,
}

#[derive(Message)]
struct DeltaRequest {
    #[prost(string, optional, tag = "1")]
    base: Option<String>,
    #[prost(string, tag = "2")]
    snapshot: String,
    #[prost(int64, tag = "3")]
    start: i64,
    #[prost(int32, tag = "4")]
    max_results: i32,
}

#[derive(Message)]
struct Response {
    #[prost(int32, tag = "1")]
    style: i32,
    #[prost(int64, tag = "2")]
    capacity_bytes: i64,
    #[prost(message, repeated, tag = "3")]
    blocks: Vec<Block>,
}

#[derive(Message)]
struct Block {
    #[prost(int64, tag = "1")]
    offset: i64,
    #[prost(int64, tag = "2")]
    length: i64,
}

fn decode(method: &str, bytes: Bytes) -> Result<DeltaRequest, Refused> {
    let damaged = |error| Refused::invalid(format!("the request is damaged: {error}"));
    match method {
        "GetMetadataAllocated" => {
            let AllocatedRequest { snapshot, start, max_results } =
                AllocatedRequest::decode(bytes).map_err(damaged)?;
            Ok(DeltaRequest { base: None, snapshot, start, max_results })
        }
        "GetMetadataDelta" => {
            let request = DeltaRequest::decode(bytes).map_err(damaged)?;
            check::text("base_snapshot_id", request.base.as_deref().unwrap_or_default())?;
            Ok(request)
        }
        _ => Err(Refused::new(Code::Unimplemented, format!("no call {method:.200}"))),
    }
}

fn encode(size: u64, ranges: &[Range<u64>]) -> Answer {
    let block =
        |at: &Range<u64>| Block { offset: signed(at.start), length: signed(at.end - at.start) };
    let (capacity_bytes, blocks) = (signed(size), ranges.iter().map(block).collect());
    Ok(Response { style: VARIABLE_LENGTH, capacity_bytes, blocks }.encode_to_vec().into())
}

pub async fn stream(
    controller: &Controller,
    method: &str,
    request: Bytes,
) -> Result<BoxStream<'static, Answer>, Refused> {
    let DeltaRequest { base, snapshot, start, max_results } = decode(method, request)?;
    check::text("snapshot_id", &snapshot)?;
    let start = u64::try_from(start)
        .map_err(|_| Refused::new(Code::OutOfRange, "starting_offset must not be negative"))?;
    let most = match usize::try_from(max_results) {
        Ok(0) => RANGES_PER_MESSAGE_MAX,
        Ok(most) => most.min(RANGES_PER_MESSAGE_MAX),
        Err(_) => return Err(Refused::invalid("max_results must not be negative")),
    };
    let busy = |_| Refused::new(Code::ResourceExhausted, "too many streams: try again later");
    let place = STREAMS.try_acquire().map_err(busy)?;
    let (size, pages) = super::copies(&*controller.volumes)?.blocks(snapshot, base, start).await?;
    let batches = stream::try_unfold(Some((pages, place, true)), move |state| async move {
        let Some((mut pages, place, is_empty)) = state else { return Ok(None) };
        let stopping = || Refused::new(Code::Unavailable, "the driver is stopping: try again");
        Ok::<_, Refused>(match pages.recv().await.ok_or_else(stopping)?? {
            Some(ranges) => {
                let batch: Vec<Answer> = ranges.chunks(most).map(|it| encode(size, it)).collect();
                Some((batch, Some((pages, place, is_empty && ranges.is_empty()))))
            }
            // A client learns the size even if there are no blocks.
            None => is_empty.then(|| (vec![encode(size, &[])], None)),
        })
    });
    Ok(batches.map_ok(stream::iter).try_flatten().boxed())
}
