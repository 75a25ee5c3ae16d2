//! The metadata of images and pools, and the settings that are stored in it.

use super::image::Rbd;
use super::lists::{cleanup, clear, entry};
use crate::pointers::{Buffer, Ptr, Text};
use crate::rados::Io;
use nacre_ceph::Result;
use nacre_ceph::config::Config;
use nacre_ceph::images::{self, settings};
use nacre_client::Pool;
use nacre_client::image::{Labels, Metadata};
use std::collections::BTreeMap;

type Texts = (Buffer, Ptr<usize>);
/// Each setting's value and source: 0 for the client, 1 for the pool, and 2 for the image.
type Settings = BTreeMap<String, (String, i32)>;

entry!(Setting { name: Text, value: Text, source: i32 } frees name value);

fn page(all: &Metadata, after: Text, count: u64, keys: Texts, values: Texts) -> Result<i32> {
    let (after, count) = (
        after.optional()?.unwrap_or_default(),
        if count == 0 { usize::MAX } else { count as usize },
    );
    let page = all.iter().filter(|(key, _)| **key > after).take(count);
    let keys = keys.0.fill_texts(keys.1, page.clone().map(|(key, _)| key));
    keys.and(values.0.fill_texts(values.1, page.map(|(_, value)| value))).map(|_| 0)
}

async fn effective(config: &Config, pool: &Pool, image: Option<Labels>) -> Result<Settings> {
    let names = Config::names().filter(|name| name.starts_with("rbd_"));
    let mut all: Settings = names.map(|name| (name.into(), (config.text(name), 0))).collect();
    let mut layers = vec![settings::stored_in_pool(pool).await?];
    if let Some(labels) = image {
        layers.push(settings::stored(&labels).await?);
    }
    for (source, layer) in (1..).zip(layers) {
        all.extend(layer.into_iter().map(|(name, value)| (name, (value, source))));
    }
    Ok(all)
}

fn setting((name, (value, source)): (String, (String, i32))) -> Setting {
    Setting { name: Text::new(&name), value: Text::new(&value), source }
}

export!(
    fn rbd_metadata_get(image: Rbd, key: Text, value: Buffer, room: Ptr<usize>) -> i32 {
        let found =
            image.get()?.view(async move |image| Ok(image.labels().get(&key.text()?).await?))?;
        value.fill_texts(room, [found]).map(|_| 0)
    }

    fn rbd_metadata_set(image: Rbd, key: Text, value: Text) -> i32 {
        image.get()?.manage(async move |image| {
            images::check_writable(image)?;
            settings::set_label(&image.labels(), &key.text()?, &value.text()?).await
        })
    }

    fn rbd_metadata_remove(image: Rbd, key: Text) -> i32 {
        image.get()?.manage(async move |image| {
            images::check_writable(image)?;
            Ok(image.labels().remove(&key.text()?).await?)
        })
    }

    fn rbd_metadata_list(
        image: Rbd,
        after: Text,
        count: u64,
        keys: Buffer,
        keys_room: Ptr<usize>,
        values: Buffer,
        values_room: Ptr<usize>,
    ) -> i32 {
        let all = image.get()?.view(async |image| Ok(image.labels().all().await?))?;
        page(&all, after, count, (keys, keys_room), (values, values_room))
    }

    fn rbd_pool_metadata_get(io: Io, key: Text, value: Buffer, room: Ptr<usize>) -> i32 {
        let found =
            io.get()?.call(async move |pool| Ok(pool.labels().get(&key.text()?).await?))?;
        value.fill_texts(room, [found]).map(|_| 0)
    }

    fn rbd_pool_metadata_set(io: Io, key: Text, value: Text) -> i32 {
        io.get()?.call(async move |pool| {
            settings::set_label(&pool.labels(), &key.text()?, &value.text()?).await.map(|()| 0)
        })
    }

    fn rbd_pool_metadata_remove(io: Io, key: Text) -> i32 {
        io.get()?
            .call(async move |pool| Ok(pool.labels().remove(&key.text()?).await.map(|()| 0)?))
    }

    fn rbd_pool_metadata_list(
        io: Io,
        after: Text,
        count: u64,
        keys: Buffer,
        keys_room: Ptr<usize>,
        values: Buffer,
        values_room: Ptr<usize>,
    ) -> i32 {
        let all = io.get()?.call(async |pool| Ok(pool.labels().all().await?))?;
        page(&all, after, count, (keys, keys_room), (values, values_room))
    }

    fn rbd_config_pool_list(io: Io, array: Ptr<Setting>, room: Ptr<i32>) -> i32 {
        let config = clear(array, room.get()?).and(io.get())?.rados.config();
        let all = io.get()?.call(async move |pool| effective(&config, &pool, None).await)?;
        array.fill(room, all.into_iter().map(setting)).map(|_| 0)
    }

    fn rbd_config_image_list(image: Rbd, array: Ptr<Setting>, room: Ptr<i32>) -> i32 {
        let config = clear(array, room.get()?).and(image.get())?.rados.config();
        let all = image.get()?.view(async move |image| {
            effective(&config, image.pool(), Some(image.labels())).await
        })?;
        array.fill(room, all.into_iter().map(setting)).map(|_| 0)
    }

    fn rbd_config_pool_list_cleanup(array: Ptr<Setting>, count: i32) {
        cleanup(array, count as usize)
    }

    fn rbd_config_image_list_cleanup(array: Ptr<Setting>, count: i32) {
        cleanup(array, count as usize)
    }
);
