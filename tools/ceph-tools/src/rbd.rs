//! `rbd`: each module has a table of commands, and runs them.

mod changes;
mod devices;
mod groups;
mod labels;
mod lifecycle;
mod pools;
mod queries;
mod spec;
mod streams;

use crate::arguments::{Arguments, usage};
use crate::program::{Program, Work, connected, with_errno};
use nacre_ceph::Result;
use nacre_console::output::progress;
use std::cell::LazyCell;
use time::macros::format_description;

pub const PROGRAM: Program = Program {
    name: "rbd",
    aliases: "-p=pool -s=size -l=long -a=all -o=options --image-features=image-feature",
    valued: "data-pool dest dest-namespace dest-pool expired-before expires-at export-format format \
             from-snap group image image-feature image-format image-id limit namespace object-size \
             options order path pool shared size snap sparse-size stripe-count stripe-unit",
    usage: help,
    main,
    failure: |error| (error.errno, format!("rbd: {}", with_errno(error))),
};

const MODULES: [(&[&str], Work); 7] = [
    (lifecycle::COMMANDS, |arguments, cluster| Box::pin(lifecycle::run(arguments, cluster))),
    (streams::COMMANDS, |arguments, cluster| Box::pin(streams::run(arguments, cluster))),
    (queries::COMMANDS, |arguments, cluster| Box::pin(queries::run(arguments, cluster))),
    (changes::COMMANDS, |arguments, cluster| Box::pin(changes::run(arguments, cluster))),
    (labels::COMMANDS, |arguments, cluster| Box::pin(labels::run(arguments, cluster))),
    (pools::COMMANDS, |arguments, cluster| Box::pin(pools::run(arguments, cluster))),
    (groups::COMMANDS, |arguments, cluster| Box::pin(groups::run(arguments, cluster))),
];

fn commands() -> Vec<&'static str> {
    MODULES.iter().flat_map(|module| module.0).chain(devices::COMMANDS).copied().collect()
}

fn implied(parameter: &str) -> &'static str {
    match parameter {
        "POOL" => "pool namespace",
        "IMAGE" => "pool namespace image",
        "IMAGE-ID" => "pool namespace image-id",
        "GROUP" => "pool namespace group",
        "DEST" => "dest-pool dest-namespace dest",
        "PATH" => "path",
        "--format" => "pretty-format",
        "[LAYOUT]" => {
            "data-pool image-feature image-format image-shared new-format object-size order stripe-count stripe-unit"
        }
        _ => "",
    }
}

fn help() -> String {
    commands().iter().map(|syntax| usage("rbd", syntax)).collect::<String>()
        + "\nIMAGE, DEST and GROUP are [POOL/[NAMESPACE/]]NAME. NAME@SNAP is short for --snap SNAP.\n\
           LAYOUT is any of --object-size SIZE, --image-feature LIST and --image-shared.\n\
           A --size without a unit is in MiB. Times are in UTC.\n"
}

fn main(mut arguments: Arguments) -> Result<()> {
    if arguments.options.remove("no-progress").is_some() {
        progress::hide();
    }
    let syntax = arguments.bind("rbd", &commands(), implied)?;
    // Otherwise `rbd rm vm@monday` would remove the image.
    if !syntax.contains("--snap")
        && ["image", "image-id", "group", "member"]
            .iter()
            .any(|it| arguments.get(it).is_some_and(|it| it.contains('@')))
    {
        return Err(spec::unwanted_snapshot());
    }
    match MODULES.iter().find(|module| module.0.contains(&syntax)) {
        Some((_, work)) => connected(&arguments, *work),
        None => devices::run(&arguments),
    }
}

/// Shows a progress bar from its first call until it is dropped.
fn progress_bar(label: &'static str) -> impl Fn(f64) {
    let bar = LazyCell::new(move || progress::fraction(label));
    move |fraction| progress::set_fraction(&bar, fraction)
}

/// A time as `Thu Dec 31 17:27:09 2026`.
fn timestamp(ms: u64) -> String {
    let format = format_description!(
        "[weekday repr:short] [month repr:short] [day padding:space] [hour]:[minute]:[second] [year]"
    );
    let time = time::OffsetDateTime::from_unix_timestamp((ms / 1000).cast_signed());
    time.ok().and_then(|time| time.format(format).ok()).unwrap_or_default()
}
