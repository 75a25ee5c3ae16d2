//! Generates the manual's list of absent functions.

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/ceph-libraries.md");
const MARK: &str = "<!-- Generated from here on: NACRE_UPDATE_DOCS=1 ./x test libceph -->\n";

#[test]
fn the_manual_lists_the_absent_functions() {
    let old = std::fs::read_to_string(PAGE).unwrap();
    let mut new =
        format!("{}{MARK}\n| Feature | Functions |\n|---|---|\n", old.split_once(MARK).unwrap().0);
    for (feature, names) in
        [crate::rados::ABSENT, crate::rbd::ABSENT, crate::cephfs::ABSENT].concat()
    {
        let (first, rest) = feature.split_at(1);
        new += &format!("| {}{rest} | `{}` |\n", first.to_uppercase(), names.join("`, `"));
    }
    if std::env::var_os("NACRE_UPDATE_DOCS").is_some() {
        return std::fs::write(PAGE, new).unwrap();
    }
    assert!(old == new, "run `NACRE_UPDATE_DOCS=1 ./x test libceph`");
}
