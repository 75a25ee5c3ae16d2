//! `rbd_image_options_t`: the options of a new image.

use crate::connection::lock;
use crate::pointers::{Buffer, Handle, Ptr, Text};
use nacre_ceph::images::NewImage;
use nacre_ceph::{Error, Result};
use std::collections::BTreeMap;
use std::sync::Mutex;

/// The values by the number of their option.
pub type Options = Handle<Mutex<BTreeMap<i32, String>>>;

const FORMAT: i32 = 0;
const FEATURES: i32 = 1;
const ORDER: i32 = 2;
const STRIPE_UNIT: i32 = 3;
const STRIPE_COUNT: i32 = 4;
const JOURNAL_POOL: i32 = 7;
const FEATURES_SET: i32 = 8;
const FEATURES_CLEAR: i32 = 9;
const DATA_POOL: i32 = 10;
const CLONE_FORMAT: i32 = 12;
const MIRROR_MODE: i32 = 13;

/// The journal's options apply only with that feature, which is refused. A copy is always flat.
pub fn new_image(options: Options) -> Result<NewImage> {
    let values = lock(&*options.get()?).clone();
    let number = |option: i32| values.get(&option).and_then(|text| text.parse().ok());
    if values.contains_key(&MIRROR_MODE) {
        return Err(Error::unsupported("mirroring is not supported"));
    }
    Ok(NewImage {
        format: number(FORMAT),
        features: number(FEATURES),
        features_set: number(FEATURES_SET).unwrap_or(0),
        features_clear: number(FEATURES_CLEAR).unwrap_or(0),
        order: number(ORDER),
        stripe_unit: number(STRIPE_UNIT),
        stripe_count: number(STRIPE_COUNT),
        data_pool: values.get(&DATA_POOL).cloned(),
        clone_format: number(CLONE_FORMAT),
    })
}

fn known(option: i32) -> Result<i32> {
    Ok(Some(option).filter(|it| (FORMAT..=MIRROR_MODE).contains(it)).ok_or(libc::EINVAL)?)
}

fn typed(option: i32, is_text: bool) -> Result<i32> {
    known(if is_text == matches!(option, JOURNAL_POOL | DATA_POOL) { option } else { -1 })
}

fn get(options: Options, option: i32) -> Result<String> {
    Ok(lock(&*options.get()?).get(&option).cloned().ok_or(libc::ENOENT)?)
}

export!(
    fn rbd_image_options_create(options: Ptr<Options>) {
        options.required()?.set(Handle::new(Mutex::default())).map(drop)
    }

    fn rbd_image_options_destroy(options: Options) {
        options.release()
    }

    fn rbd_image_options_set_string(options: Options, option: i32, value: Text) -> i32 {
        lock(&*options.get()?).insert(typed(option, true)?, value.text()?);
        Ok(0)
    }

    fn rbd_image_options_set_uint64(options: Options, option: i32, value: u64) -> i32 {
        lock(&*options.get()?).insert(typed(option, false)?, value.to_string());
        Ok(0)
    }

    fn rbd_image_options_get_string(
        options: Options,
        option: i32,
        value: Buffer,
        room: usize,
    ) -> i32 {
        let text = get(options, typed(option, true)?)?;
        if text.len() < room {
            value.put_text(room, &text).map(|_| 0)
        } else {
            Err(libc::E2BIG.into())
        }
    }

    fn rbd_image_options_get_uint64(options: Options, option: i32, value: Ptr<u64>) -> i32 {
        value.set(get(options, typed(option, false)?)?.parse().map_err(|_| libc::EINVAL)?)
    }

    fn rbd_image_options_is_set(options: Options, option: i32, is_set: Ptr<bool>) -> i32 {
        is_set.set(lock(&*options.get()?).contains_key(&known(option)?))
    }

    fn rbd_image_options_unset(options: Options, option: i32) -> i32 {
        Ok(lock(&*options.get()?).remove(&known(option)?).map_or(-libc::ENOENT, |_| 0))
    }

    fn rbd_image_options_clear(options: Options) {
        options.get().map(|values| lock(&values).clear())
    }

    fn rbd_image_options_is_empty(options: Options) -> i32 {
        Ok(lock(&*options.get()?).is_empty().into())
    }
);
