//! What holds for every call, whichever it is: so many are answered at once, each gets its answer
//! within 10 s, and a refusal is logged.
//!
//! A call that is cut short is dropped where it stands. What must not be left half done is a work
//! of its own ([`nacre_node::Joined`]), and goes on.

use crate::refused::Refused;
use bytes::Bytes;
use prost::Message;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tonic::Code;

/// Longest time that a caller waits for its answer. Works have an earlier limit and a better one:
/// they say what they are at.
const ANSWER_MAX: Duration = Duration::from_secs(10);
/// The provisioner alone has 100 workers.
const CALLS_MAX: usize = 256;

pub(crate) type Answer = Result<Bytes, Refused>;

/// Places for the calls of one socket.
pub(crate) struct Calls(Semaphore);

impl Default for Calls {
    fn default() -> Calls {
        Calls(Semaphore::new(CALLS_MAX))
    }
}

/// A call on its way to a function of its service.
pub(crate) struct Call<'a, S> {
    calls: &'a Calls,
    service: Option<Arc<S>>,
    method: &'a str,
    request: Bytes,
}

impl Calls {
    /// Addresses an encoded request to a service. If this process has no such service, the call
    /// will be refused as not implemented.
    pub fn to<'a, S>(
        &'a self,
        service: &Option<Arc<S>>,
        method: &'a str,
        request: Bytes,
    ) -> Call<'a, S> {
        Call { calls: self, service: service.clone(), method, request }
    }
}

impl<S> Call<'_, S> {
    /// The request with the fields that its type leaves out.
    pub fn encoded(&self) -> Bytes {
        self.request.clone()
    }

    /// For what is answered from memory: has a place even where all others are taken, so that a
    /// busy driver does not look dead.
    pub async fn quick<Q, A, F>(self, function: impl FnOnce(Arc<S>, Q) -> F) -> Answer
    where
        Q: Message + Default,
        A: Message,
        F: Future<Output = Result<A, Refused>>,
    {
        let service = self.service.ok_or_else(|| {
            let text = format!("this process does not serve {}", self.method);
            Refused::new(Code::Unimplemented, text)
        })?;
        let request = Q::decode(self.request)
            .map_err(|error| Refused::invalid(format!("the request is damaged: {error}")))?;
        function(service, request).await.map(|answer| answer.encode_to_vec().into())
    }

    /// For everything else.
    pub async fn run<Q, A, F>(self, function: impl FnOnce(Arc<S>, Q) -> F) -> Answer
    where
        Q: Message + Default,
        A: Message,
        F: Future<Output = Result<A, Refused>>,
    {
        let (calls, method) = (self.calls, self.method);
        let answer = match calls.0.try_acquire() {
            Err(_) => {
                let text = format!("{CALLS_MAX} calls are pending: try again later");
                Err(Refused::new(Code::ResourceExhausted, text))
            }
            Ok(_place) => timeout(ANSWER_MAX, self.quick(function)).await.unwrap_or_else(|_| {
                let text = format!("{method} did not complete within 10 s: try again");
                Err(Refused::new(Code::Unavailable, text))
            }),
        };
        if let Err(Refused { code, message }) = &answer {
            tracing::info!(method, ?code, message, "refused");
        }
        answer
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::{ProbeRequest, ProbeResponse};
    use futures_util::FutureExt as _;

    type Probed = Result<ProbeResponse, Refused>;

    async fn never(_: Arc<()>, _: ProbeRequest) -> Probed {
        std::future::pending().await
    }

    async fn at_once(_: Arc<()>, _: ProbeRequest) -> Probed {
        Ok(ProbeResponse { ready: Some(true) })
    }

    fn ask(calls: &Calls) -> Call<'_, ()> {
        calls.to(&Some(Arc::new(())), "Probe", Bytes::new())
    }

    #[tokio::test(start_paused = true)]
    async fn nobody_waits_longer_than_ten_seconds() {
        let (calls, began) = (Calls::default(), tokio::time::Instant::now());
        assert_eq!(ask(&calls).run(never).await.unwrap_err().code, Code::Unavailable);
        assert_eq!(began.elapsed(), ANSWER_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn so_many_wait_at_once_and_what_is_known_is_still_said() {
        let calls = Calls::default();
        let mut waiting: Vec<_> =
            (0..CALLS_MAX).map(|_| Box::pin(ask(&calls).run(never))).collect();
        assert!(waiting.iter_mut().all(|call| call.now_or_never().is_none()));
        assert_eq!(ask(&calls).run(at_once).await.unwrap_err().code, Code::ResourceExhausted);
        ask(&calls).quick(at_once).await.unwrap();
        drop(waiting);
        ask(&calls).run(at_once).await.unwrap();
    }

    #[tokio::test]
    async fn what_is_no_message_is_refused() {
        let calls = Calls::default();
        let call = calls.to(&Some(Arc::new(())), "Probe", Bytes::from_static(&[0xff; 9]));
        assert_eq!(call.run(at_once).await.unwrap_err().code, Code::InvalidArgument);
    }
}
