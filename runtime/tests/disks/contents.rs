//! Disks of many kinds: each is named for what it holds, none is overwritten unless that was said.

mod signature;

use crate::LoopDevice;
use nacre_runtime::disk::{BlockDevice, Contents, FileDisk, OpenDiskError};
use nacre_runtime::driver::{FormatOsd, OpenOsdError, format_osd};
use nacre_runtime::kv::KvConfig;
use nacre_types::OsdId;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

const BYTES: u64 = 64 << 20;
const MD_MAGIC: u32 = 0xa92b_4efc;

fn disk(path: &Path, bytes: u64) -> File {
    let file =
        File::options().read(true).write(true).create(true).truncate(true).open(path).unwrap();
    file.set_len(bytes).unwrap();
    file
}

fn with(parts: &[(u64, &[u8])]) -> impl Fn(&Path) -> bool + use<> {
    let parts: Vec<(u64, Vec<u8>)> =
        parts.iter().map(|(at, bytes)| (*at, bytes.to_vec())).collect();
    move |path| {
        let file = disk(path, BYTES);
        parts.iter().for_each(|(at, bytes)| file.write_all_at(bytes, *at).unwrap());
        true
    }
}

/// Has a tool of the system make it; false if it is not installed.
fn by(tool: &'static str, args: &'static [&'static str], bytes: u64) -> impl Fn(&Path) -> bool {
    move |path| {
        disk(path, bytes);
        let path_of_root = format!("{}:/usr/sbin:/sbin", std::env::var("PATH").unwrap_or_default());
        let mut command = Command::new(tool);
        command.args(args).arg(path).env("PATH", path_of_root);
        match command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).status() {
            Ok(status) => status.success(),
            Err(_) => false,
        }
    }
}

/// A superblock with the magic, a sector size and their CRC-32C, which newer `blkid` checks.
fn btrfs() -> [u8; 256] {
    let mut block = [0; 256];
    block[..4].copy_from_slice(&0x8395_44d5_u32.to_le_bytes());
    block[0x40..0x48].copy_from_slice(b"_BHRfS_M");
    block[0x91] = 0x10;
    block
}

/// A RAID superblock of version 1.x that lies at `at`.
fn md(at: u64) -> Vec<u8> {
    let mut block = vec![0; 256];
    block[..4].copy_from_slice(&MD_MAGIC.to_le_bytes());
    block[4] = 1;
    block[16..32].fill(7);
    block[32..38].copy_from_slice(b"host:0");
    block[144..152].copy_from_slice(&(at / 512).to_le_bytes());
    let sum: u64 =
        block.as_chunks().0.iter().map(|word| u64::from(u32::from_le_bytes(*word))).sum();
    block[216..220].copy_from_slice(&((sum + (sum >> 32)) as u32).to_le_bytes());
    block
}

/// The first label of a ZFS member. Older `wipefs` looks for its uberblocks, and newer for its list
/// of properties, which is in XDR.
fn zfs() -> Vec<(u64, Vec<u8>)> {
    let mut list = vec![1, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1];
    for (name, value) in
        [("version", 5000_u64), ("state", 0), ("txg", 1), ("pool_guid", 7), ("guid", 1)]
    {
        let mut padded = name.as_bytes().to_vec();
        padded.resize(name.len().next_multiple_of(4), 0);
        let size = 28 + padded.len() as u32;
        list.extend([size, size, name.len() as u32].map(u32::to_be_bytes).concat());
        list.extend(padded);
        // One element of type 8, a 64-bit number.
        list.extend([8, 1].map(u32::to_be_bytes).concat());
        list.extend(value.to_be_bytes());
    }
    let uberblock = [0x00ba_b10c, 5000, 1, 1_u64].map(u64::to_le_bytes).concat();
    let uberblocks = (0..8).map(|at| ((128 << 10) + at * 1024, uberblock.clone()));
    uberblocks.chain([(16 << 10, list)]).collect()
}

/// The sectors of a GPT with one partition of 8 MiB at 1 MiB.
fn gpt(bytes: u64) -> Vec<(u64, Vec<u8>)> {
    let sectors = bytes / 512;
    let mut entries = vec![0; 128 * 128];
    // "Linux filesystem data".
    let kind = 0x477d_e469_8d79_8e47_8472_8483_0fc6_3daf_u128;
    entries[..16].copy_from_slice(&kind.to_le_bytes());
    entries[16..32].fill(9);
    entries[32..40].copy_from_slice(&2048_u64.to_le_bytes());
    entries[40..48].copy_from_slice(&(2048_u64 + 16_383).to_le_bytes());
    let header = |own: u64, other: u64, table: u64| {
        let mut header = b"EFI PART\0\0\x01\0".to_vec();
        for number in [92, 0, 0_u32] {
            header.extend_from_slice(&number.to_le_bytes());
        }
        for number in [own, other, 34, sectors - 34] {
            header.extend_from_slice(&number.to_le_bytes());
        }
        header.extend_from_slice(&[5; 16]);
        header.extend_from_slice(&table.to_le_bytes());
        for number in [128, 128, crc32fast::hash(&entries)] {
            header.extend_from_slice(&number.to_le_bytes());
        }
        let checksum = crc32fast::hash(&header);
        header[16..20].copy_from_slice(&checksum.to_le_bytes());
        header
    };
    let mut protective = vec![0; 66];
    protective[4] = 0xee;
    protective[8] = 1;
    protective[12..16].copy_from_slice(&(sectors as u32 - 1).to_le_bytes());
    protective[64..].copy_from_slice(&[0x55, 0xaa]);
    vec![
        (446, protective),
        (512, header(1, sectors - 1, 2)),
        (1024, entries.clone()),
        (bytes - 33 * 512, entries.clone()),
        (bytes - 512, header(sectors - 1, 1, sectors - 33)),
    ]
}

fn options(device: &Path, wipe: Option<&str>) -> FormatOsd {
    FormatOsd {
        fsid: "cluster-1".into(),
        osd: OsdId(3),
        uuid: "uuid-3".into(),
        device: Some(device.into()),
        wipe: wipe.map(String::from),
        bytes: BYTES,
        journal_bytes: 4 << 20,
        discard: true,
    }
}

#[test]
fn no_disk_is_overwritten_that_holds_anything() {
    let root = tempfile::tempdir().unwrap();
    let zfs = zfs();
    let zfs: Vec<(u64, &[u8])> = zfs.iter().map(|(at, block)| (*at, block.as_slice())).collect();
    let gpt = gpt(BYTES);
    let gpt: Vec<(u64, &[u8])> = gpt.iter().map(|(at, block)| (*at, block.as_slice())).collect();
    let lvm = [
        b"LABELONE".as_slice(),
        &[1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 32, 0, 0, 0],
        b"LVM2 001",
        &[65; 32],
    ];
    let mut md_old = [0; 39];
    (md_old[0], md_old[2], md_old[38]) = (MD_MAGIC, 90, MD_MAGIC + 90);
    let md_old = md_old.map(u32::to_le_bytes).concat();
    let partition = [0x80, 0, 2, 0, 0x83, 0, 0, 0, 0, 8, 0, 0, 0, 0, 1, 0];
    let iso =
        [b"\x01CD001\x01\0".as_slice(), &[b' '; 32], b"CDLABEL                         "].concat();
    let noise: Vec<u8> =
        (0..4096_u32).map(|at| (at.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
    type Make = Box<dyn Fn(&Path) -> bool>;
    let kinds: Vec<(&str, Make)> = vec![
        ("ext4:my_backup", Box::new(by("mkfs.ext4", &["-q", "-F", "-L", "my backup"], BYTES))),
        ("xfs:backup", Box::new(by("mkfs.xfs", &["-q", "-L", "backup"], 320 << 20))),
        ("swap", Box::new(by("mkswap", &[], BYTES))),
        ("btrfs", Box::new(with(&[(0x10000, &btrfs())]))),
        ("LVM2_member", Box::new(with(&[(512, &lvm.concat())]))),
        ("crypto_LUKS", Box::new(with(&[(0, b"LUKS\xba\xbe\0\x01aes")]))),
        ("zfs_member", Box::new(with(&zfs))),
        ("linux_raid_member", Box::new(with(&[(BYTES - 65_536, &md_old)]))),
        ("linux_raid_member:host_0", Box::new(with(&[(BYTES - 8192, &md(BYTES - 8192))]))),
        ("linux_raid_member:host_0", Box::new(with(&[(0, &md(0))]))),
        ("linux_raid_member:host_0", Box::new(with(&[(4096, &md(4096))]))),
        ("gpt", Box::new(with(&gpt))),
        ("gpt", Box::new(with(&gpt[4..]))),
        ("dos", Box::new(with(&[(446, &partition), (510, &[0x55, 0xaa])]))),
        (
            "ceph_bluestore",
            Box::new(with(&[(0, b"bluestore block device\n5d0c1111-1111-1111-1111")])),
        ),
        ("iso9660:CDLABEL", Box::new(with(&[(32_768, &iso)]))),
        ("data", Box::new(with(&[(8192, &noise)]))),
        ("data", Box::new(with(&[(BYTES - 4096, &noise)]))),
        // Two at once, as after a file system was made on what had been part of an array.
        (
            "btrfs,linux_raid_member",
            Box::new(with(&[(0x10000, &btrfs()), (BYTES - 65_536, &md_old)])),
        ),
    ];
    let mut looked_at = 0;
    for (at, (name, make)) in kinds.iter().enumerate() {
        let (path, dir) =
            (root.path().join(format!("disk-{at}")), root.path().join(format!("osd-{at}")));
        if !make(&path) {
            eprintln!("skipped: {name} cannot be made here");
            continue;
        }
        looked_at += 1;
        let before = std::fs::read(&path).unwrap();
        for named in [None, Some("nonsense"), Some("")] {
            let refused =
                format_osd(&dir, &options(&path, named), &KvConfig::default()).unwrap_err();
            let OpenOsdError::Disk(OpenDiskError::Holds { name: found, .. }) = &refused else {
                panic!("{name}: {refused}")
            };
            assert_eq!(found, name);
            let said = refused.to_string();
            assert!(
                said.contains(path.to_str().unwrap()) && said.ends_with(&format!("--wipe {name}")),
                "{said}"
            );
        }
        // Not by assert_eq, which would print it.
        assert!(std::fs::read(&path).unwrap() == before, "{name} was changed");
        format_osd(&dir, &options(&path, Some(name)), &KvConfig::default()).unwrap();
        assert_eq!(Contents::of(&path).unwrap().name(), "nacre:osd.3", "instead of {name}");
        // The store that is there now is as safe as all others, also from the name of what was
        // there before.
        let again =
            format_osd(&root.path().join("new"), &options(&path, Some(name)), &KvConfig::default());
        assert!(matches!(again, Err(OpenOsdError::Disk(OpenDiskError::Holds { .. }))));
        std::fs::remove_file(&path).unwrap();
    }
    assert!(looked_at >= 16, "only {looked_at}");
}

#[test]
fn an_empty_disk_is_taken_as_it_is() {
    let root = tempfile::tempdir().unwrap();
    for byte in [0, 0xff] {
        let (path, dir) =
            (root.path().join(format!("{byte}")), root.path().join(format!("osd-{byte}")));
        disk(&path, 16 << 20).write_all_at(&vec![byte; 16 << 20], 0).unwrap();
        assert!(Contents::of(&path).unwrap().is_empty());
        format_osd(&dir, &options(&path, None), &KvConfig::default()).unwrap();
    }
}

#[test]
fn what_does_not_fill_a_block_counts_too() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("letter");
    for before in [0, BYTES] {
        disk(&path, before).write_all_at(b"precious", before).unwrap();
        assert_eq!(Contents::of(&path).unwrap().name(), "data");
    }
    FileDisk::open(&path).unwrap().clear(Some("data")).unwrap();
    assert!(Contents::of(&path).unwrap().is_empty());
}

#[test]
fn a_disk_is_named_for_what_its_partitions_hold_and_for_who_uses_them() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("disk");
    let file = disk(&path, BYTES);
    gpt(BYTES).iter().for_each(|(at, bytes)| file.write_all_at(bytes, *at).unwrap());
    file.sync_all().unwrap();
    let Some(device) = LoopDevice::attach(&path) else { return };
    let Some(partition) = BlockDevice::at(&device.0).unwrap().partitions().pop() else {
        eprintln!("skipped: no partitions of loop devices here");
        return;
    };
    let part = partition.path();
    assert_eq!(Contents::of(&device.0).unwrap().name(), "gpt");
    assert!(
        Command::new("mkswap")
            .args(["-L", "inside"])
            .arg(&part)
            .stdout(Stdio::null())
            .status()
            .unwrap()
            .success()
    );
    let contents = Contents::of(&device.0).unwrap();
    assert_eq!(contents.name(), "gpt,swap:inside");
    assert!(contents.to_string().contains(part.to_str().unwrap()), "{contents}");
    // The file below the device is as good as the device.
    let refused = FileDisk::open(&path).unwrap().clear(Some("gpt")).unwrap_err().to_string();
    assert!(
        refused.contains("in use by") && refused.contains(device.0.to_str().unwrap()),
        "{refused}"
    );

    assert!(Command::new("mkfs.ext4").args(["-q", "-F"]).arg(&part).status().unwrap().success());
    let folder = root.path().join("mounted");
    std::fs::create_dir(&folder).unwrap();
    if Command::new("mount").arg(&part).arg(&folder).status().unwrap().success() {
        let refused = FileDisk::open(&device.0).err().map(|error| error.to_string());
        let user = BlockDevice::at(&device.0).unwrap().user();
        assert!(Command::new("umount").arg(&folder).status().unwrap().success());
        for said in [refused.expect("a disk with a mounted partition was opened"), user.unwrap()] {
            let words = [format!("mounted at {}", folder.display()), part.display().to_string()];
            assert!(words.iter().all(|word| said.contains(word)), "{said}");
        }
    }
    assert_eq!(BlockDevice::at(&device.0).unwrap().user(), None);

    FileDisk::open(&device.0).unwrap().clear(Some("ext4,gpt")).unwrap();
    assert!(Contents::of(&device.0).unwrap().is_empty());
    assert!(
        BlockDevice::at(&device.0).unwrap().partitions().is_empty(),
        "the kernel has the old partitions still"
    );
}
