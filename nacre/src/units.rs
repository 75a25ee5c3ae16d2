//! Sizes and numbers as people write them.

use clap::parser::ValueSource;
use clap::{ArgMatches, CommandFactory as _};
use nacre_admin::text::human_bytes;
use nacre_gateway::lacks_unit;
pub use nacre_types::parse_size;

/// Block devices and QEMU address an image in sectors of this size.
const SECTOR_BYTES: u64 = 512;
/// A bare number must not shrink an image by this factor, the least that a forgotten unit causes.
const SLIVER_FACTOR: u64 = 1024;
/// Nor may it shrink one to less than this.
const SLIVER_BYTES: u64 = 1 << 20;

/// Commands travel as JSON, which has neither NaN nor infinity.
pub fn parse_finite(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|value: &f64| value.is_finite()).ok_or("give a number, such as 0.9")
}

/// Says what each size on the command line means, if it has no unit.
pub fn warn_of_bare_sizes(matches: &ArgMatches) {
    bare_sizes(matches).iter().for_each(|size| warn_if_bare(size));
}

pub fn warn_if_bare(size: &str) {
    let Some(bytes) = parse_size(size).ok().filter(|_| lacks_unit(size)) else { return };
    let (size, rounded) = (size.trim(), human_bytes(bytes));
    eprintln!(
        "warning: the size {size} has no unit, so it means bytes ({rounded}). Write {size}M for \
         MiB, or {size}B to avoid this warning"
    );
}

/// A size is an argument with the value name SIZE or RATE that parses to a `u64` or an
/// [`ImageSize`].
fn bare_sizes(matches: &ArgMatches) -> Vec<String> {
    let (mut words, mut given) = (Vec::new(), matches);
    while let Some((word, inner)) = given.subcommand() {
        words.push(word);
        given = inner;
    }
    let is_size = |id: &str| {
        let root = crate::cli::Cli::command();
        let command = words.iter().try_fold(&root, |command, word| command.find_subcommand(word));
        let argument = command.and_then(|one| one.get_arguments().find(|one| one.get_id() == id));
        argument
            .and_then(clap::Arg::get_value_names)
            .is_some_and(|names| names == ["SIZE"] || names == ["RATE"])
    };
    let mut sizes = Vec::new();
    for id in given.ids().map(clap::Id::as_str) {
        if given.value_source(id) == Some(ValueSource::CommandLine)
            && (given.try_get_many::<u64>(id).is_ok()
                || given.try_get_many::<ImageSize>(id).is_ok())
        {
            let values = given.get_raw(id).into_iter().flatten().filter_map(|raw| raw.to_str());
            sizes.extend(values.filter(|text| lacks_unit(text) && is_size(id)).map(String::from));
        }
    }
    sizes
}

/// The size of an image. A count of bytes is exact, and a fraction of a unit is rounded up to whole
/// sectors.
#[derive(Clone, Copy, Debug)]
pub struct ImageSize {
    pub bytes: u64,
    is_bare: bool,
}

impl std::str::FromStr for ImageSize {
    type Err = String;

    fn from_str(text: &str) -> Result<ImageSize, String> {
        let exact = parse_size(text)?;
        let counts_bytes = lacks_unit(text.trim().trim_end_matches(['b', 'B']));
        let rounded = exact.checked_next_multiple_of(SECTOR_BYTES).filter(|_| !counts_bytes);
        Ok(ImageSize { bytes: rounded.unwrap_or(exact), is_bare: lacks_unit(text) })
    }
}

impl ImageSize {
    /// Whether resizing an image of `before` bytes to this looks like a forgotten unit.
    pub fn is_unasked_sliver_of(self, before: u64) -> bool {
        let is_sliver = self.bytes < SLIVER_BYTES || self.bytes <= before / SLIVER_FACTOR;
        self.is_bare && self.bytes < before && is_sliver
    }
}

/// Warns of an image whose last bytes a block device cannot reach.
pub fn warn_of_partial_sector(image: &impl std::fmt::Display, bytes: u64) {
    if let Some(whole) = bytes.checked_next_multiple_of(SECTOR_BYTES).filter(|&up| up != bytes) {
        eprintln!(
            "warning: {image} has {bytes} bytes, so a disk cannot use its last sector. To complete \
             that sector, run `nacre image resize {image} --size {whole}B`"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_size_option_is_noticed_and_no_other_number() {
        let found = |line: &str| {
            let words = ["nacre"].into_iter().chain(line.split(' '));
            bare_sizes(&crate::cli::Cli::command().try_get_matches_from(words).unwrap())
        };
        for line in [
            "image create rbd/a --size 20",
            "image resize rbd/a --size 20",
            "fs quota set files /a --max-bytes 20 --max-files 5",
            "fs subvolume create files a --size 20 --uid 5",
            "fs subvolume resize files a 20",
            "s3 quota set --user a --size 20 --objects 5",
            "s3 serve --listen 127.0.0.1:0 --cache-memory 20 --body-memory 1G",
            "dev up --dir a --size 20 --osds 3",
            "osd format --dir a --size 20",
            "init --index-size 20",
            "mirror peer set rbd --rate 20 --every 5s",
        ] {
            assert_eq!(found(line), ["20"], "{line}");
        }
        for line in ["pool create a --size 3", "s3 quota set --user a --size 0", "audit 20"] {
            assert!(found(line).is_empty(), "{line}");
        }
    }

    #[test]
    fn fractions_are_rounded_to_sectors_and_counts_of_bytes_are_not() {
        for (text, bytes) in
            [("1.1G", 1_181_116_416), ("0.1kB", 512), ("1000", 1000), ("1000 B", 1000), ("0", 0)]
        {
            assert_eq!(text.parse::<ImageSize>().unwrap().bytes, bytes, "{text}");
        }
    }

    #[test]
    fn only_a_bare_number_makes_an_unasked_sliver() {
        for (text, before, is_sliver) in [
            ("1024", 2 << 30, true),
            ("4096", 1 << 20, true),
            ("2097152", 4 << 40, true),
            ("1073741824", 2 << 30, false),
            ("1024B", 2 << 30, false),
            ("1M", 2 << 30, false),
            ("2048", 1024, false),
        ] {
            let size: ImageSize = text.parse().unwrap();
            assert_eq!(size.is_unasked_sliver_of(before), is_sliver, "{text}");
        }
    }
}
