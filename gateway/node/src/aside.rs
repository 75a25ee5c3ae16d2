//! Calls that may never return, such as `statfs` on a file system whose server is gone, on threads
//! of their own: neither the executor nor the end of the process waits for them.

use crate::Refusal;
use std::thread;
use tokio::sync::oneshot;

/// Runs a blocking call elsewhere. Whoever stops waiting leaves the thread behind.
pub async fn aside<T: Send + 'static>(
    call: impl FnOnce() -> Result<T, Refusal> + Send + 'static,
) -> Result<T, Refusal> {
    let (answer, answered) = oneshot::channel();
    thread::Builder::new()
        .name("aside".into())
        // Nobody may be left to hear it.
        .spawn(move || drop(answer.send(call())))
        .map_err(|error| Refusal::internal("cannot start a thread", error))?;
    answered
        .await
        .map_err(|error| Refusal::internal("a volume operation was interrupted", error))?
}
