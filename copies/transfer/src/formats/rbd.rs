//! Ceph's streams. Numbers are little-endian, and a string follows its length of 32 bits.
//!
//! ```text
//! diff   banner, [f from] [t to] [p protected] s size, (w offset length data | z offset length)* e
//! image  banner, [O order] [T features] (M key value)* E, banner, count, diffs of version 2
//! ```
//!
//! In version 2, each tag but `e` and `E` is followed by the length of its record.

use super::{Emit, Properties, RECORD_BYTES, Record, Step, check_magic};
use anyhow::{Context as _, Result, bail, ensure};
use std::io::{BufRead as _, BufReader, ErrorKind, Read};

pub const DIFF_V1: &[u8] = b"rbd diff v1\n";
pub const IMAGE: &[u8] = b"rbd image v2\n";
const DIFF_V2: &[u8] = b"rbd diff v2\n";
const DIFFS: &[u8] = b"rbd image diffs v2\n";
/// The properties are held in memory.
const PROPERTIES_BYTES_MAX: u64 = 4 << 20;
const ORDER_MAX: u64 = 24;

#[derive(Clone, Copy, PartialEq)]
pub enum Version {
    One,
    Two,
}

fn string(text: &str) -> Vec<u8> {
    [&(text.len() as u32).to_le_bytes(), text.as_bytes()].concat()
}

impl Version {
    /// A record whose last `data_bytes` the caller appends.
    fn record(self, tag: u8, body: &[u8], data_bytes: u64) -> Vec<u8> {
        let length = (body.len() as u64 + data_bytes).to_le_bytes();
        [&[tag][..], if self == Version::Two { &length[..] } else { &[] }, body].concat()
    }

    pub fn begin(self, step: &Step) -> Vec<u8> {
        let mut bytes = if self == Version::Two { DIFF_V2 } else { DIFF_V1 }.to_vec();
        for (tag, name) in [(b'f', &step.from), (b't', &step.to)] {
            bytes.extend(name.iter().flat_map(|name| self.record(tag, &string(name), 0)));
        }
        if self == Version::Two && step.to.is_some() {
            bytes.extend(self.record(b'p', &[step.is_protected.into()], 0));
        }
        [bytes, self.record(b's', &step.size.to_le_bytes(), 0)].concat()
    }

    /// The data must follow.
    pub fn write(self, offset: u64, length: u64) -> Vec<u8> {
        self.record(b'w', [offset, length].map(u64::to_le_bytes).as_flattened(), length)
    }

    pub fn zero(self, offset: u64, length: u64) -> Vec<u8> {
        self.record(b'z', [offset, length].map(u64::to_le_bytes).as_flattened(), 0)
    }

    pub fn end(self) -> Vec<u8> {
        vec![b'e']
    }
}

/// All that comes before the first diff of an image.
pub fn begin_image(properties: &Properties, diffs: u64) -> Vec<u8> {
    let mut bytes = IMAGE.to_vec();
    let record = |tag: u8, body: &[u8]| Version::Two.record(tag, body, 0);
    for (tag, value) in [(b'O', properties.order.map(u64::from)), (b'T', properties.features)] {
        bytes.extend(value.iter().flat_map(|value| record(tag, &value.to_le_bytes())));
    }
    for (key, value) in &properties.labels {
        bytes.extend(record(b'M', &[string(key), string(value)].concat()));
    }
    [&bytes[..], b"E", DIFFS, &diffs.to_le_bytes()].concat()
}

pub fn decode_diff(input: &mut dyn Read, emit: Emit<'_>) -> Result<()> {
    Decoder::run(input, Version::One, |decoder| {
        decoder.banner(DIFF_V1, "the output of `export-diff`")?;
        let step = decoder.step()?;
        decoder.changes(step, emit)
    })?;
    emit(Record::End)
}

pub fn decode_image(input: &mut dyn Read, emit: Emit<'_>) -> Result<()> {
    Decoder::run(input, Version::Two, |decoder| {
        decoder.banner(IMAGE, "in Ceph's export format 2")?;
        emit(Record::Properties(decoder.properties()?))?;
        decoder.banner(DIFFS, "a list of diffs")?;
        let (count, mut reached) = (decoder.number()?, None);
        ensure!(count > 0, "it is damaged: it has no diffs");
        for left in (0..count).rev() {
            decoder.banner(DIFF_V2, "the start of a diff")?;
            let step = decoder.step()?;
            ensure!(
                step.from == reached && step.to.is_none() == (left == 0),
                "it is damaged: its diffs do not lead from snapshot to snapshot, and to the image"
            );
            reached = step.to.clone();
            decoder.changes(step, emit)?;
            if left > 0 {
                emit(Record::End)?;
            }
        }
        Ok(())
    })?;
    emit(Record::End)
}

struct Decoder<'a> {
    input: BufReader<&'a mut dyn Read>,
    version: Version,
    position: u64,
    /// Where the current record claims to end.
    record_end: Option<u64>,
}

impl<'a> Decoder<'a> {
    fn run(
        input: &'a mut dyn Read,
        version: Version,
        decode: impl FnOnce(&mut Decoder<'a>) -> Result<()>,
    ) -> Result<()> {
        let input = BufReader::new(input);
        let mut decoder = Decoder { input, version, position: 0, record_end: None };
        decode(&mut decoder).with_context(|| format!("after byte {}", decoder.position))?;
        let is_over = decoder.input.fill_buf()?.is_empty();
        ensure!(is_over, "more data follows its end: import one stream at a time");
        Ok(())
    }

    fn bytes(&mut self, length: u64) -> Result<Vec<u8>> {
        ensure!(length <= RECORD_BYTES, "it is damaged: a field claims {length} bytes");
        let mut bytes = vec![0; length as usize];
        match self.input.read_exact(&mut bytes) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => {
                bail!("it is truncated: check that the export succeeded, and repeat it")
            }
            result => result?,
        }
        self.position += length;
        Ok(bytes)
    }

    fn number(&mut self) -> Result<u64> {
        Ok(u64::from_le_bytes(self.bytes(8)?[..].try_into()?))
    }

    fn string(&mut self) -> Result<String> {
        let length = u32::from_le_bytes(self.bytes(4)?[..].try_into()?);
        String::from_utf8(self.bytes(length.into())?).context("a name or value is not UTF-8")
    }

    fn name(&mut self) -> Result<String> {
        let (name, most) = (self.string()?, nacre_client::image::IMAGE_NAME_BYTES_MAX);
        ensure!(name.len() <= most, "a snapshot's name has more than {most} bytes: rename it");
        Ok(name)
    }

    fn banner(&mut self, banner: &[u8], what: &str) -> Result<()> {
        let mut found = self.bytes(banner.len() as u64)?;
        // The banner of another format may be longer.
        found.extend(self.input.buffer().first());
        check_magic(&found, banner, what)
    }

    /// Ends a record, and begins the next.
    fn tag(&mut self) -> Result<u8> {
        let is_exact = self.record_end.take().is_none_or(|end| end == self.position);
        ensure!(is_exact, "it is damaged: a record's length does not match its content");
        let tag = self.bytes(1)?[0];
        if self.version == Version::Two && !b"eE".contains(&tag) {
            let length = self.number()?;
            // Ceph 16 claims 8 bytes for the one of `p`.
            self.record_end = (tag != b'p').then_some(self.position.saturating_add(length));
        }
        Ok(tag)
    }

    fn properties(&mut self) -> Result<Properties> {
        let mut properties = Properties::default();
        while self.position <= PROPERTIES_BYTES_MAX {
            match self.tag()? {
                b'E' => return Ok(properties),
                b'O' => properties.order = Some(self.number()?.min(ORDER_MAX) as u32),
                b'T' => properties.features = Some(self.number()?),
                b'M' => drop(properties.labels.insert(self.string()?, self.string()?)),
                // Striping, for one, does not change what an image contains.
                _ => drop(self.bytes(self.record_end.map_or(0, |end| end - self.position))?),
            }
        }
        bail!("the image has more than {PROPERTIES_BYTES_MAX} bytes of metadata: remove some")
    }

    fn step(&mut self) -> Result<Step> {
        let (mut step, mut size) = (Step::default(), None);
        while !matches!(self.input.fill_buf()?.first(), Some(b'w' | b'z' | b'e')) {
            match self.tag()? {
                b'f' if step.from.is_none() => step.from = Some(self.name()?),
                b't' if step.to.is_none() => step.to = Some(self.name()?),
                b'p' => step.is_protected = self.bytes(1)?[0] != 0,
                b's' if size.is_none() => size = Some(self.number()?),
                tag => bail!("it is damaged: it has the unexpected tag {tag:#04x}"),
            }
        }
        Ok(Step { size: size.context("it is damaged: a diff has no size")?, ..step })
    }

    fn changes(&mut self, step: Step, emit: Emit<'_>) -> Result<()> {
        let size = step.size;
        emit(Record::Begin(step))?;
        loop {
            let tag = self.tag()?;
            if tag == b'e' {
                return Ok(());
            }
            ensure!(b"wz".contains(&tag), "it is damaged: it has the unexpected tag {tag:#04x}");
            let (mut offset, length) = (self.number()?, self.number()?);
            let end = offset.checked_add(length).filter(|&end| end <= size).with_context(|| {
                format!("it is damaged: {length} bytes at {offset} exceed the image's size, {size}")
            })?;
            if tag == b'z' {
                emit(Record::Zero { offset, length })?;
                continue;
            }
            while offset < end {
                let length = (end - offset).min(RECORD_BYTES - offset % RECORD_BYTES);
                emit(Record::Write { offset, data: self.bytes(length)? })?;
                offset += length;
            }
        }
    }
}
