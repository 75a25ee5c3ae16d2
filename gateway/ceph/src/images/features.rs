//! RBD's feature bits. Every image can do what they stand for, so they are only remembered, except
//! that an image without `exclusive-lock` takes several writers at once.

use crate::{Error, Result};
use nacre_client::Image;
use nacre_client::image::{Disk, Metadata};

/// The names of the bits, from the lowest.
const NAMES: [&str; 8] = [
    "layering",
    "striping",
    "exclusive-lock",
    "object-map",
    "fast-diff",
    "deep-flatten",
    "journaling",
    "data-pool",
];
pub const LAYERING: u64 = 1;
const STRIPING: u64 = 2;
pub const EXCLUSIVE_LOCK: u64 = 4;
const OBJECT_MAP: u64 = 8;
const FAST_DIFF: u64 = 16;
const DEEP_FLATTEN: u64 = 32;
const JOURNALING: u64 = 64;
const DATA_POOL: u64 = 128;
const DEFAULT: u64 = LAYERING | EXCLUSIVE_LOCK | OBJECT_MAP | FAST_DIFF | DEEP_FLATTEN;
const KEY: &str = "rbd.features";

/// Reads a number, or a list of names.
pub fn parse(text: &str) -> Result<u64> {
    let add = |bits: u64, name: &str| match NAMES.iter().position(|known| *known == name.trim()) {
        Some(at) => Ok(bits | 1 << at),
        None => Err(Error::invalid(format!("there is no image feature '{name}'"))),
    };
    text.parse().or_else(|_| text.split(',').try_fold(0, add))
}

pub fn names(bits: u64) -> Result<Vec<&'static str>> {
    if bits >> NAMES.len() != 0 {
        return Err(Error::invalid(format!("{bits:#x} has unknown image features")));
    }
    Ok((0..NAMES.len()).filter(|at| bits >> at & 1 == 1).map(|at| NAMES[at]).collect())
}

pub fn of(metadata: &Metadata) -> u64 {
    metadata.get(KEY).and_then(|bits| bits.parse().ok()).unwrap_or(DEFAULT)
}

pub fn of_image(image: &Image) -> u64 {
    image.metadata(KEY).and_then(|bits| bits.parse().ok()).unwrap_or(DEFAULT)
}

/// The bits that an image gets if these are asked for.
pub(super) fn checked(bits: u64) -> Result<u64> {
    names(bits).map_err(|error| Error { errno: libc::ENOSYS, ..error })?;
    if bits & JOURNALING != 0 {
        return Err(Error::unsupported("the image feature 'journaling' is not supported"));
    }
    let lacks = |feature: u64, needed: u64| bits & feature != 0 && bits & needed == 0;
    if lacks(FAST_DIFF, OBJECT_MAP) || lacks(OBJECT_MAP, EXCLUSIVE_LOCK) {
        return Err(Error::invalid("fast-diff needs object-map, which needs exclusive-lock"));
    }
    Ok(bits & !(STRIPING | DATA_POOL) | if bits & OBJECT_MAP != 0 { FAST_DIFF } else { 0 })
}

/// The features of an exported image that its import keeps. The others do not change its content.
pub fn portable(bits: u64) -> u64 {
    checked(bits & DEFAULT).unwrap_or(DEFAULT)
}

pub fn store(metadata: &mut Metadata, bits: u64) {
    metadata.retain(|key, _| key != KEY && key != Disk::SHARED);
    metadata.extend((bits != DEFAULT).then(|| (KEY.into(), bits.to_string())));
    metadata.extend((bits & EXCLUSIVE_LOCK == 0).then(|| (Disk::SHARED.into(), String::new())));
}

pub async fn update(image: &Image, bits: u64, enables: bool) -> Result<()> {
    super::check_writable(image)?;
    let old = of(&image.reload().await?.metadata);
    let maps = OBJECT_MAP | FAST_DIFF;
    let mutable = EXCLUSIVE_LOCK | maps | JOURNALING | if enables { 0 } else { DEEP_FLATTEN };
    if bits == 0 || bits & !mutable != 0 {
        return Err(Error::invalid("these features cannot be changed"));
    } else if bits & if enables { old } else { !old } != 0 {
        return Err(Error::invalid("one of these features already has that state"));
    }
    let bits = if bits & maps == 0 { bits } else { bits | maps };
    let new = checked(if enables { old | bits } else { old & !bits })?;
    if bits & EXCLUSIVE_LOCK != 0 {
        image.request_release().await?;
    }
    let change = &mut |metadata: &mut Metadata| {
        store(metadata, new);
        Ok(())
    };
    Ok(image.change_metadata(change).await?)
}
