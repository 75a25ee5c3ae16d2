//! Administrative commands in Ceph's JSON.
//!
//! Programs read both outputs whatever the result, so unsupported calls set them too.

use super::Rados;
use super::watch::hand_over;
use crate::pointers::{Buffer, Handle, Ptr, Text};
use nacre_ceph::commands::{self, Output};
use nacre_ceph::{Error, Result};

fn run(
    cluster: Handle<Rados>,
    parts: Ptr<Text>,
    count: usize,
    input: Buffer,
    length: usize,
) -> Result<Output> {
    let json = parts.slice(count)?.iter().map(|part| part.text()).collect::<Result<String>>()?;
    let input = input.bytes(length)?;
    cluster.get()?.call(async move |cluster| commands::run(&cluster, &json, input).await)
}

fn refuse(_: Handle<Rados>, _: Ptr<Text>, _: usize, _: Buffer, _: usize) -> Result<Output> {
    Err(Error::unsupported("not supported: commands to a single daemon or PG"))
}

/// Exports functions that differ only in how they name the command's target.
macro_rules! commands {
    ($($name:ident($($target:ty)?) => $run:ident;)*) => {
        export!($(fn $name(
            cluster: Handle<Rados>,
            $(_target: $target,)?
            parts: Ptr<Text>,
            count: usize,
            input: Buffer,
            input_length: usize,
            data: Ptr<Buffer>,
            data_length: Ptr<usize>,
            status: Ptr<Text>,
            status_length: Ptr<usize>,
        ) -> i32 {
            let (result, bytes, text) = match $run(cluster, parts, count, input, input_length) {
                Ok(output) => (0, output.data, output.status),
                Err(error) => (-error.errno, Vec::new(), error.to_string()),
            };
            hand_over((data, data_length), &bytes);
            hand_over((status, status_length), text.as_bytes());
            Ok(result)
        })*);
    };
}

commands! {
    rados_mon_command() => run;
    rados_mgr_command() => run;
    rados_mon_command_target(Text) => refuse;
    rados_mgr_command_target(Text) => refuse;
    rados_osd_command(i32) => refuse;
    rados_pg_command(Text) => refuse;
}
