//! Round trips and bad input. The end-to-end tests compare the format with restic itself.

use crate::*;
use proptest::prelude::*;

proptest! {
    #[test]
    fn a_node_keeps_everything(name: Vec<u8>, mode in 0o120_000..0o130_000_u32, mtime: i64) {
        let mut node = Node { mtime, ..Node::new(&name, mode) };
        node.set_target(&name);
        node.extended_attributes.push(Attribute::new(&name, &name));
        let read = Node::decode_tree(&Node::encode_tree(vec![node.clone()]).unwrap()).unwrap();
        assert_eq!(read, [node]);
        assert_eq!(read[0].unix_mode().unwrap(), mode);
        assert_eq!([read[0].target(), read[0].extended_attributes[0].name()], [&name[..]; 2]);
    }

    #[test]
    fn an_edit_equals_a_new_encoding(
        fates in prop::collection::btree_map(r#"(,"inode":1|\{"name":"|[,{\\a]){1,3}"#, 0..3_u64, 0..6),
    ) {
        let old = Vec::from_iter(fates.iter().map(|(name, &inode)| {
            let mut node = Node { inode, ..Node::new(name.as_bytes(), 0o120_777) };
            node.set_target(name.as_bytes());
            node.extended_attributes.push(Attribute::new(name.as_bytes(), b""));
            node
        }));
        let change = |nodes: Vec<Node>| {
            let kept = nodes.into_iter().filter(|node| node.inode < 2);
            Vec::from_iter(kept.map(|node| Node { size: node.inode * 1000, ..node }))
        };
        let (edit, taken) = TreeEdit::begin(Node::encode_tree(old.clone()).unwrap(), &[1, 2]).unwrap();
        assert_eq!(edit.finish(&change(taken)).unwrap(), Node::encode_tree(change(old)).unwrap());
    }

    #[test]
    fn any_changed_byte_of_a_pack_is_noticed(content: Vec<u8>, at: usize, compresses: bool) {
        let codec = Codec { key: Key::generate().unwrap(), compresses };
        let mut pack = Pack::default();
        let content = content.repeat(3);
        let (blob, sealed) = codec.seal_blob(BlobKind::Data, Id::of(&content), &content).unwrap();
        pack.push(blob, &sealed);
        let (listing, mut bytes) = pack.finish(&codec.key).unwrap();
        assert_eq!(listing.file_bytes(), bytes.len() as u64);
        assert_eq!(codec.check_pack(listing.id, &bytes).unwrap().blobs, [blob]);
        let at = at % bytes.len();
        bytes[at] ^= 1;
        assert!(codec.check_pack(Id::of(&bytes), &bytes).is_err());
    }

    #[test]
    fn decoders_survive_arbitrary_bytes(bytes: Vec<u8>, name in r"[\\xuUné0-9]{0,12}") {
        assert!(Key::from_file(&bytes, "").is_err() && IndexFile::decode(&bytes).is_err());
        assert!(pack::decode_list(&bytes).is_none_or(|blobs| blobs.len() * 37 <= bytes.len()));
        let tree = serde_json::json!({"nodes": [{"name": name}]}).to_string();
        assert!(Node::decode_tree(tree.as_bytes()).is_ok() || name.contains('\\'));
    }
}

#[test]
fn a_key_file_cannot_claim_all_memory() {
    let file = br#"{"kdf":"scrypt","N":1073741824,"r":8,"p":1,"salt":"","data":""}"#;
    assert!(Key::from_file(file, "").is_err_and(|error| error.to_string().contains("supported")));
}
