//! Pools, and listing their objects.

use crate::client::Session;
use crate::error::check_size;
use crate::reactor::Reactor;
use crate::{Error, ErrorKind, Object, Result};
use nacre_client::ListCursor;
use nacre_types::{NAMESPACE_BYTES_MAX, PoolId};
use std::collections::VecDeque;
use std::fmt;
use std::rc::Rc;
use std::sync::Arc;

/// Names per request of a listing.
const PAGE_ENTRIES: u32 = 1000;

/// A pool, or one namespace of it. It contains objects and images.
#[derive(Clone)]
pub struct Pool {
    pub(crate) reactor: Arc<Reactor<Session>>,
    id: PoolId,
    name: Arc<str>,
    namespace: Arc<str>,
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Pool").field(&self.name).field(&self.namespace).finish()
    }
}

impl Pool {
    pub(crate) fn new(reactor: Arc<Reactor<Session>>, id: PoolId, name: &str) -> Pool {
        Pool { reactor, id, name: name.into(), namespace: "".into() }
    }

    pub(crate) async fn call<T: Send + 'static>(
        &self,
        bytes: usize,
        work: impl AsyncFnOnce(Rc<Session>, nacre_client::Pool) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        check_size("a namespace", self.namespace.len(), NAMESPACE_BYTES_MAX)?;
        let (id, namespace) = (self.id, self.namespace.clone());
        let call = self.reactor.call(bytes, async move |session| {
            let pool = session.pools.borrow()[&id].with_namespace(&namespace);
            work(session, pool).await
        });
        call.await
    }

    pub(crate) fn image_pool_of(&self, other: &Pool) -> Result<ImagePool> {
        if !Arc::ptr_eq(&self.reactor, &other.reactor) {
            return Err(Error::new(
                ErrorKind::InvalidInput,
                "both pools must come from one client",
            ));
        }
        Ok(ImagePool(other.id, other.namespace.clone()))
    }

    /// The name that the pool was looked up by.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The namespace of this handle. The default namespace is the empty string.
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// The same pool in another namespace. A credential can be limited to one namespace.
    #[must_use]
    pub fn with_namespace(&self, namespace: &str) -> Pool {
        Pool { namespace: namespace.into(), ..self.clone() }
    }

    /// A handle of an object, which need not exist. This sends no request.
    pub fn object(&self, name: &str) -> Object {
        Object::new(self.clone(), name)
    }

    /// Lists the objects of this namespace, in no particular order. An object that is created or
    /// removed meanwhile may or may not appear.
    ///
    /// ```no_run
    /// # async fn example(pool: nacre_sdk::Pool) -> nacre_sdk::Result<()> {
    /// let mut objects = pool.list();
    /// while let Some(name) = objects.next_name().await? {
    ///     println!("{name}");
    /// }
    /// # Ok(()) }
    /// ```
    pub fn list(&self) -> Listing {
        Listing { pool: self.clone(), names: VecDeque::new(), cursor: Some(ListCursor::default()) }
    }
}

/// The second pool of a call on images.
pub(crate) struct ImagePool(PoolId, Arc<str>);

impl ImagePool {
    pub async fn find(&self, session: &Session) -> Result<nacre_client::Pool> {
        let pool = session.pools.borrow()[&self.0].with_namespace(&self.1);
        crate::image::check_namespace(&pool).await.map(|()| pool)
    }
}

/// The names of a pool's objects, fetched a page at a time.
#[derive(Clone, Debug)]
pub struct Listing {
    pool: Pool,
    names: VecDeque<String>,
    cursor: Option<ListCursor>,
}

impl Listing {
    /// The next name, or `None` at the end. No name is lost if this fails or is cancelled.
    pub async fn next_name(&mut self) -> Result<Option<String>> {
        while self.names.is_empty()
            && let Some(cursor) = self.cursor.clone()
        {
            let page = self.pool.call(0, async move |_, pool| {
                Ok(pool.list_page(cursor, PAGE_ENTRIES, false).await?)
            });
            let (objects, next) = page.await?;
            self.names.extend(objects.into_iter().map(|object| object.name));
            self.cursor = next;
        }
        Ok(self.names.pop_front())
    }
}
