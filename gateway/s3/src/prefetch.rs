//! Reads a request's bucket, and the object of a plain GET or HEAD, while its access key is read.
//! Only the handler sees the results, after the signature has been verified.

use crate::preconditions::condition;
use crate::target::Target;
use futures_util::future::{Either, FutureExt as _, LocalBoxFuture, select};
use http::Method;
use http::request::Parts;
use nacre_bucket::{Bucket, Result, Store};
use nacre_index::{Get, Got};
use std::cell::Cell;
use std::pin::pin;

type Lookup = LocalBoxFuture<'static, Result<(Bucket, Option<Result<Got>>)>>;

/// Reads for one request. Each result is used at most once. The default has none.
#[derive(Default)]
pub struct Prefetch {
    lookup: Cell<Option<Lookup>>,
    get: Option<Get>,
    got: Cell<Option<Result<Got>>>,
}

/// What `GetObject` or `HeadObject` will read, if the request looks like one of them.
fn expected_get(parts: &Parts, target: &Target) -> Option<Get> {
    let head = parts.method == Method::HEAD;
    let is_plain =
        target.query.iter().all(|(name, _)| name == "x-id" || name.starts_with("X-Amz-"));
    if !is_plain || !(head || parts.method == Method::GET) {
        return None;
    }
    let condition = condition(&parts.headers, "", false).ok()?;
    Some(Get { key: target.key.clone().into(), version: None, condition, head })
}

impl Prefetch {
    /// Prepares the reads for a request that names an object. Nothing is sent yet.
    pub fn new(store: &Store, parts: &Parts, target: &Target) -> Prefetch {
        if target.key.is_empty() {
            return Prefetch::default();
        }
        let get = expected_get(parts, target);
        let (store, name, wanted) = (store.clone(), target.bucket.clone(), get.clone());
        let lookup = async move { store.look_up(&name, wanted).await }.boxed_local();
        Prefetch { lookup: Some(lookup).into(), get, got: Cell::default() }
    }

    /// Reads while `work` waits. If it does not wait, as for an anonymous request, nothing is sent.
    pub async fn during<T>(&self, work: impl Future<Output = T>) -> T {
        let Some(lookup) = self.lookup.take() else { return work.await };
        let (output, lookup) = match select(pin!(work), lookup).await {
            Either::Left(pending) => pending,
            Either::Right((found, work)) => (work.await, std::future::ready(found).boxed_local()),
        };
        self.lookup.set(Some(lookup));
        output
    }

    /// The request's bucket, which is called `name`.
    pub async fn bucket(&self, store: &Store, name: &str) -> Result<Bucket> {
        let (bucket, got) = match self.lookup.take() {
            Some(lookup) => lookup.await?,
            None => store.look_up(name, None).await?,
        };
        self.got.set(got);
        Ok(bucket)
    }

    /// As [`Bucket::get`]. A GET or HEAD reads only the result of [`Self::bucket`].
    pub async fn object(&self, bucket: &Bucket, get: Get) -> Result<Got> {
        match self.got.take().filter(|_| self.get.as_ref() == Some(&get)) {
            Some(got) => got,
            None => bucket.get(get).await,
        }
    }
}
