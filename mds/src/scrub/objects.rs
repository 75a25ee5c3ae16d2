//! Lists and measures a tree's data objects. It only reads.

use crate::record::{DATA_OBJECT_BYTES, FILE_BYTES_MAX, data_object};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use nacre_client::fs::Naming;
use nacre_client::{ErrorCode, ListCursor, OpError, Pool};
use nacre_types::TAG_END;

const PAGE_OBJECTS: u32 = 1000;
const STATS_AT_ONCE: usize = 16;

/// An object with file data.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct DataObject {
    pub(crate) ino: u64,
    pub(crate) generation: u64,
    pub(crate) index: u64,
    /// It was listed in an ancestor of this clone.
    pub(crate) is_inherited: bool,
}

impl DataObject {
    /// `None` for a name that no file can have.
    fn parse(name: &str, is_inherited: bool) -> Option<DataObject> {
        let mut parts = name.split('.').map(|part| u64::from_str_radix(part, 16).ok());
        let (ino, generation, index) = (parts.next()??, parts.next()??, parts.next()??);
        let object = DataObject { ino, generation, index, is_inherited };
        let fits = index < FILE_BYTES_MAX / DATA_OBJECT_BYTES && generation < 1 << 63;
        (fits && object.name() == name).then_some(object)
    }

    pub(crate) fn name(self) -> String {
        data_object(self.ino, self.generation, self.index)
    }

    pub(crate) fn offset(self) -> u64 {
        self.index * DATA_OBJECT_BYTES
    }
}

/// Where a listing continues: in the tree's own objects, then in those of each ancestor.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DataCursor {
    /// 0 for the tree itself.
    pub(crate) ancestor: usize,
    pub(crate) position: ListCursor,
}

/// What a scrub requests of the data pool.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DataQuery {
    List(DataCursor),
    Stat(Vec<DataObject>),
}

/// The result of a [`DataQuery`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DataReply {
    Page(Vec<DataObject>, Option<DataCursor>),
    /// The size of each object, in order; 0 if it does not exist.
    Sizes(Vec<(DataObject, u64)>),
}

impl DataQuery {
    /// `pool` is the data pool with the tree's namespace.
    pub(crate) async fn run(&self, pool: &Pool, naming: &Naming) -> Result<DataReply, OpError> {
        match self {
            DataQuery::List(cursor) => list(pool, naming, cursor).await,
            DataQuery::Stat(objects) => {
                let sizes = stream::iter(objects).map(|&object| stat(pool, naming, object));
                Ok(DataReply::Sizes(sizes.buffered(STATS_AT_ONCE).try_collect().await?))
            }
        }
    }
}

async fn list(pool: &Pool, naming: &Naming, cursor: &DataCursor) -> Result<DataReply, OpError> {
    let DataCursor { ancestor, position } = cursor.clone();
    let is_tagged = naming.name("").contains(TAG_END);
    let mut namespaces = std::iter::once(pool.namespace().to_owned()).chain(naming.ancestors());
    let Some(namespace) = namespaces.nth(ancestor) else {
        return Ok(DataReply::Page(Vec::new(), None));
    };
    let series = is_tagged.then_some(namespace.as_str());
    let pool = pool.with_namespace(&namespace);
    let (names, next) = pool.list_series_page(position, PAGE_OBJECTS, series, ancestor > 0).await?;
    let parse = |name: &String| {
        let plain = if is_tagged { name.split_once(TAG_END)?.0.split_once('.')?.1 } else { name };
        DataObject::parse(plain, ancestor > 0)
    };
    let next = match next {
        Some(position) => DataCursor { ancestor, position },
        None => DataCursor { ancestor: ancestor + 1, ..DataCursor::default() },
    };
    Ok(DataReply::Page(names.iter().filter_map(parse).collect(), Some(next)))
}

async fn stat(pool: &Pool, naming: &Naming, of: DataObject) -> Result<(DataObject, u64), OpError> {
    let name = of.name();
    let object = if of.is_inherited { naming.object(pool, &name) } else { naming.own(pool, &name) };
    match object.stat().await {
        Ok(stat) => Ok((of, stat.size)),
        Err(error) if error.code == ErrorCode::NotFound => Ok((of, 0)),
        Err(error) => Err(OpError::new(error.code, format!("{name}: {}", error.message))),
    }
}
