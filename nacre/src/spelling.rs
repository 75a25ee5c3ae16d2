//! Which arguments name an image, a subvolume or a bucket, so that one spelling works for all.

#[cfg(test)]
pub mod tests;

use crate::cli::Cli;
use clap::error::ErrorKind;
use clap::{Arg, ArgMatches, CommandFactory as _};
use nacre_console::names::{Role, respell};
use std::ffi::OsString;

/// Parses a command line, which begins with the program's name.
pub fn parse(words: Vec<OsString>) -> Result<ArgMatches, clap::Error> {
    let root = Cli::command();
    let words = respell(&root, words, role)
        .map_err(|text| clap::Error::raw(ErrorKind::ValueValidation, text + "\n"))?;

    root.try_get_matches_from(&words).or_else(|error| match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            crate::help::documented(|root| root).try_get_matches_from(&words)
        }
        _ => Err(error),
    })
}

fn role(path: &[&str], arg: &Arg) -> Option<Role> {
    Some(match (path, arg.get_id().as_str()) {
        // These take container images, and snapshots of groups.
        (["operator" | "pod", ..] | ["image", "group", "snap", ..], _) => return None,

        (_, "image") | (["image", ..], "images" | "snapshot" | "snapshots" | "to") => {
            Role::Whole("image")
        }
        (["why-slow"], "what") | (["nbd", "serve"], "default") => Role::Whole("image"),
        (["image", "trash", "restore"], "name") => Role::Last("image"),

        (["fs", ..] | ["explain", "fs"], "fs") | (["fs", "mount"], "name") => Role::FileSystem,
        (["fs", ..] | ["explain", "fs"], "subvolume") => Role::Last("subvolume"),
        (["fs", "subvolume" | "trash", ..], "name" | "new_name" | "to" | "target") => {
            Role::Last("subvolume")
        }
        (_, "subvolume") => Role::Whole("subvolume"),

        (["s3", ..], "bucket") => Role::Bucket,
        (_, "bucket") => Role::Whole("bucket"),
        (["explain", "s3"], "path") => Role::BucketAndKey,

        (["mirror", verb], "name") if *verb != "token" => Role::Mirrored,
        _ => return None,
    })
}
