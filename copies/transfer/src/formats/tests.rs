//! The decoders of image formats, on valid and on damaged input.

use super::*;
use proptest::prelude::*;
use proptest::sample::Index;
use rbd::Version;
use std::io::Write as _;
use std::process::Command;
use std::sync::LazyLock;

/// The records of a file, which must stay within the size that it has announced.
fn decode(format: Format, mut bytes: &[u8]) -> Result<Vec<Record>> {
    let (mut records, mut size) = (Vec::new(), 0);
    let emit = &mut |record: Record| -> Result<()> {
        match &record {
            Record::Begin(step) => size = step.size,
            Record::Write { offset, data } => assert!(offset + data.len() as u64 <= size),
            Record::Zero { offset, length } => assert!(offset + length <= size),
            _ => {}
        }
        records.push(record);
        Ok(())
    };
    let (mut file, length) = (tempfile::tempfile()?, Some(bytes.len() as u64));
    file.write_all(bytes)?;
    match format {
        Format::Qcow2 => qcow2::decode(DiskFile::new(file, length, emit)?),
        Format::Vmdk => vmdk::decode(DiskFile::new(file, length, emit)?),
        _ if bytes.starts_with(rbd::DIFF_V1) => rbd::decode_diff(&mut bytes, emit),
        _ => rbd::decode_image(&mut bytes, emit),
    }?;
    Ok(records)
}

fn diff(version: Version, from: Option<&str>, to: Option<&str>) -> Vec<u8> {
    let (from, to) = (from.map(String::from), to.map(String::from));
    let begin = version.begin(&Step { from, to, is_protected: true, size: 9 });
    [begin, version.write(1, 2), b"hi".into(), version.zero(4, 5), version.end()].concat()
}

fn image(second_from: &str) -> Vec<u8> {
    let labels = [("k".into(), "v".into())].into();
    let begin = rbd::begin_image(&Properties { order: Some(22), features: Some(61), labels }, 2);
    [begin, diff(Version::Two, None, Some("a")), diff(Version::Two, Some(second_from), None)]
        .concat()
}

fn converted(options: &str) -> Vec<u8> {
    let folder = tempfile::tempdir().unwrap();
    let script = format!("seq 2000 >raw && qemu-img convert -f raw -O {options} raw out");
    assert!(
        Command::new("sh").args(["-c", &script]).current_dir(&folder).status().unwrap().success()
    );
    std::fs::read(folder.path().join("out")).unwrap()
}

static SAMPLES: LazyLock<[(Format, Vec<u8>); 6]> = LazyLock::new(|| {
    [
        (Format::Rbd, diff(Version::One, Some("a"), Some("b"))),
        (Format::Rbd, image("a")),
        (Format::Qcow2, converted("qcow2 -o cluster_size=512")),
        (Format::Qcow2, converted("qcow2 -c -o cluster_size=512")),
        (Format::Vmdk, converted("vmdk")),
        (Format::Vmdk, converted("vmdk -o subformat=streamOptimized")),
    ]
});

#[test]
fn a_diff_has_golden_bytes() {
    let golden = b"rbd diff v1\nf\x01\0\0\0at\x01\0\0\0bs\x09\0\0\0\0\0\0\0\
        w\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0hiz\x04\0\0\0\0\0\0\0\x05\0\0\0\0\0\0\0e";
    assert_eq!(diff(Version::One, Some("a"), Some("b")), golden);
}

#[test]
fn a_stream_is_refused_wherever_it_is_cut_and_if_it_skips_a_snapshot() {
    let error = |bytes: &[u8]| format!("{:#}", decode(Format::Rbd, bytes).unwrap_err());
    for (_, whole) in &SAMPLES[..2] {
        (0..whole.len()).for_each(|cut| assert!(error(&whole[..cut]).contains("truncated")));
        assert!(error(&whole.repeat(2)).contains("more data follows"));
    }
    assert!(error(&image("b")).contains("do not lead"));
}

#[test]
fn a_vmdk_footer_replaces_the_header() {
    let plain = &SAMPLES[5].1;
    let mut streamed = [&plain[..], &[0; 512], &plain[..512], &[0; 512]].concat();
    streamed[56..64].fill(0xff);
    assert_eq!(decode(Format::Vmdk, &streamed).unwrap(), decode(Format::Vmdk, plain).unwrap());
    assert!(decode(Format::Vmdk, &streamed[..plain.len()]).is_err());
}

#[test]
fn a_disk_that_changes_meanwhile_is_refused() {
    let (mut file, bytes) = (tempfile::tempfile().unwrap(), &SAMPLES[2].1);
    file.write_all(bytes).unwrap();
    let touch = &mut |_: Record| -> Result<()> { Ok(file.set_modified(std::time::UNIX_EPOCH)?) };
    let disk = DiskFile::new(file.try_clone().unwrap(), Some(bytes.len() as u64), touch).unwrap();
    assert!(qcow2::decode(disk).unwrap_err().to_string().contains("changed while"));
}

proptest! {
    #[test]
    fn a_cut_file_is_refused_unless_it_lost_only_padding(cut: Index) {
        for (format, whole) in &*SAMPLES {
            if let Ok(records) = decode(*format, &whole[..cut.index(whole.len())]) {
                assert_eq!(records, decode(*format, whole).unwrap());
            }
        }
    }

    #[test]
    fn damage_gives_an_error_or_records_within_the_disk(
        changes in prop::collection::vec((any::<Index>(), 6..18_u32, any::<u8>()), 1..6),
    ) {
        for (format, mut bytes) in SAMPLES.iter().cloned() {
            for (at, reach_bits, value) in &changes {
                let at = at.index(bytes.len().min(1_usize << *reach_bits));
                bytes[at] = *value;
            }
            if let Ok(records) = decode(format, &bytes) {
                assert_eq!(records.last(), Some(&Record::End));
            }
        }
    }
}
