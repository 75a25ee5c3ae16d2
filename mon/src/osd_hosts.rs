//! The host of each OSD as a number. Checks that visit every PG run on the leader's thread, where
//! comparing names would delay commands.

use nacre_maps::OsdMap;
use nacre_types::OsdId;

pub(crate) struct OsdHosts<'a> {
    /// Sorted. A host's number is its index.
    pub names: Vec<&'a str>,
    by_osd: Vec<Option<usize>>,
}

impl<'a> OsdHosts<'a> {
    pub fn of(map: &'a OsdMap) -> OsdHosts<'a> {
        let mut names: Vec<&str> = map.osds().map(|(_, info)| info.host.as_str()).collect();
        names.sort_unstable();
        names.dedup();
        let mut by_osd = vec![None; map.osds().map(|(id, _)| id.0 as usize + 1).max().unwrap_or(0)];
        for (id, info) in map.osds() {
            by_osd[id.0 as usize] = names.binary_search(&info.host.as_str()).ok();
        }
        OsdHosts { names, by_osd }
    }

    /// Each host of these OSDs once, with how many of them it has.
    pub fn replicas(&self, osds: &[OsdId]) -> impl Iterator<Item = (usize, usize)> {
        let hosts = || osds.iter().filter_map(|osd| *self.by_osd.get(osd.0 as usize)?);
        let firsts = hosts()
            .enumerate()
            .filter(move |(at, host)| !hosts().take(*at).any(|other| other == *host));
        firsts.map(move |(_, host)| (host, hosts().filter(|other| *other == host).count()))
    }
}
