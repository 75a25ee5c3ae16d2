//! A pool's compression settings. OSDs read them from the osdmap, and compress in the background.

use super::Failure;
use super::upgrade::require_finished;
use crate::draft::Draft;
use nacre_maps::Pool;
use nacre_types::Feature;
use nacre_wire::ErrorCode;

pub(super) const SETTINGS: [&str; 2] = [Pool::COMPRESSION_MODE, Pool::COMPRESSION_ALGORITHM];

/// Changes one of [`SETTINGS`].
pub(super) fn set(
    draft: &Draft<'_>,
    pool: &mut Pool,
    var: &str,
    value: &str,
) -> Result<(), Failure> {
    let (known, advice) = match var == Pool::COMPRESSION_MODE {
        true => (&["none", "aggressive", "force"][..], "give none, aggressive or force"),
        false => (&["lz4", "zstd"][..], "give lz4 or zstd"),
    };
    if !known.contains(&value) {
        let shown: String = value.chars().take(60).collect();
        let why = match value {
            "passive" => "Nacre's clients send no hints, so it would compress nothing; ",
            _ => "",
        };
        let text = format!("'{shown}' is not a valid value for {var}: {why}{advice}");
        return Err(Failure::invalid(text));
    }

    require_finished(draft, Feature::Compression, "compression")?;
    pool.options.insert(var.into(), value.into());
    check(pool)
}

/// Shards are not compressed, so the setting would apply to only a pool's recent writes.
pub(crate) fn check(pool: &Pool) -> Result<(), Failure> {
    if pool.compression().is_none() || pool.erasure().is_none() {
        return Ok(());
    }
    let name = &pool.name;
    let text = format!(
        "pool '{name}' cannot be both compressed and erasure-coded. To code it, first run `nacre pool \
         set {name} compression_mode none`. To compress it, first run `nacre pool set {name} erasure \
         none`"
    );
    Err(Failure::new(ErrorCode::NotSupported, text))
}
