//! Calls on an index: an object whose omap is one range of it.

use crate::{Object, ObjectRequest, Response, Result};
use nacre_index::{Call, Refused, Reply, Request};
use nacre_types::EVersion;
use nacre_wire::op::ObjectOpKind;
use nacre_wire::{ErrorCode, OpError};
use prost::Message as _;

impl Object {
    /// Asks the range that this object holds. The inner error is the range's own answer, and part
    /// of the protocol: a condition that does not hold, or another range that has the key.
    pub async fn index<R: Request>(
        &self,
        request: R,
    ) -> Result<std::result::Result<R::Answer, Refused>> {
        typed::<R>(&self.index_call(request.into()).await?)
    }

    /// The same, unless the object has changed since that version: `Canceled` then.
    pub async fn index_at<R: Request>(
        &self,
        version: EVersion,
        request: R,
    ) -> Result<std::result::Result<R::Answer, Refused>> {
        let call = ObjectOpKind::Index(Box::new(request.into()));
        let response = self.run(ObjectRequest::new().assert_version(version).op(call)).await?;
        typed::<R>(&reply(&response, 1)?)
    }

    /// A call whose answer is read by whoever knows its type.
    pub async fn index_call(&self, call: Call) -> Result<Reply> {
        reply(&self.one(ObjectOpKind::Index(Box::new(call))).await?, 0)
    }
}

fn reply(response: &Response, at: usize) -> Result<Reply> {
    Reply::decode(response.answer(at)).map_err(crate::request::undecodable)
}

fn typed<R: Request>(reply: &Reply) -> Result<std::result::Result<R::Answer, Refused>> {
    reply.to::<R>().ok_or_else(|| {
        let text = "the OSD's reply does not match this call, or has expired";
        OpError::new(ErrorCode::Internal, text)
    })
}
