//! OSDs: made, marked, removed, weighed; flags and ratios; how they are and lie.

use crate::text::{Table, fraction, human_bytes, outline};
use crate::{Answer, Word, fence, pool};
use nacre_types::{OsdId, PgId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Registers a disk. Asked again for one that is known, the answer is the same.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct New {
    pub uuid: String,
    /// The lowest free number unless given.
    pub id: Option<Word<OsdId>>,
}

/// The answer to `osd new`: the OSD number that the disk has.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Registered {
    pub osdid: u32,
}

impl Answer for Registered {}

/// Lets placement use OSDs again.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct In {
    pub ids: Vec<Word<OsdId>>,
}

/// Moves data off OSDs, which stay up.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Out {
    pub ids: Vec<Word<OsdId>>,
}

/// Marks OSDs down; one that runs comes up again.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Down {
    pub ids: Vec<Word<OsdId>>,
}

/// Declares an OSD's data lost, so that PGs stop waiting for it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Lost {
    pub id: Word<OsdId>,
    #[serde(default)]
    pub yes: bool,
}

/// Takes OSDs out of the osdmap and the CRUSH map, and their keys their worth.
///
/// The client library refuses it if they may have the last copy of data, even with `force`. See
/// [`Rm::destroy_last_copy`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Rm {
    #[serde(alias = "id")]
    pub ids: Vec<Word<OsdId>>,
    /// Also those that are in.
    #[serde(default)]
    pub force: bool,
}

/// Gives an OSD only a part of what its CRUSH weight says.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Reweight {
    pub id: Word<OsdId>,
    /// From 0 to 1.
    pub weight: f64,
}

/// How willingly an OSD is made a primary.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PrimaryAffinity {
    pub id: Word<OsdId>,
    /// From 0 to 1.
    pub weight: f64,
}

/// Sets a cluster flag.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Set {
    pub key: String,
}

/// Clears a cluster flag.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Unset {
    pub key: String,
}

/// From how full an OSD on the cluster warns.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SetNearfullRatio {
    pub ratio: f64,
}

/// From how full an OSD on no data is moved to it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SetBackfillfullRatio {
    pub ratio: f64,
}

/// From how full an OSD on nothing more is written.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SetFullRatio {
    pub ratio: f64,
}

/// Whether OSDs could stop now without any PG stopping; an error if not.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct OkToStop {
    #[serde(alias = "id")]
    pub ids: Vec<Word<OsdId>>,
}

/// The answer to `osd ok-to-stop`, in Ceph's form. It always says yes: no is an error.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Stoppable {
    pub ok_to_stop: bool,
    pub bad_become_inactive: Vec<Word<PgId>>,
}

impl Answer for Stoppable {
    fn text(&self) -> String {
        "yes: all PGs stay active".into()
    }
}

/// Whether everything on OSDs exists elsewhere in full; an error if not.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SafeToDestroy {
    #[serde(alias = "id")]
    pub ids: Vec<Word<OsdId>>,
}

/// The answer to `osd safe-to-destroy`, if it is yes: the numbers of the OSDs that may go.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Destroyable {
    pub safe_to_destroy: Vec<u32>,
}

impl Answer for Destroyable {
    fn text(&self) -> String {
        "yes".into()
    }
}

/// The CRUSH hierarchy with the state of every OSD.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Tree {}

/// The answer to `osd tree`: the CRUSH hierarchy as a flat list.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Hierarchy {
    /// Each bucket, followed by what is below it.
    pub nodes: Vec<Node>,
    /// OSDs that the CRUSH map does not have.
    pub stray: Vec<Node>,
}

/// A bucket or an OSD in the answer to `osd tree`; `depth` is how far below its root it lies.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Node {
    /// Below 0 for buckets.
    pub id: i32,
    pub name: String,
    /// `osd`, or a bucket's type.
    #[serde(rename = "type")]
    pub kind: String,
    pub type_id: u32,
    pub crush_weight: f64,
    pub depth: u32,
    #[serde(flatten)]
    pub item: Item,
}

/// What a `Node` has beyond the common fields: an OSD's state, or the ids of a bucket's items.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Item {
    Osd {
        device_class: Option<String>,
        exists: u8,
        /// `up`, `down` or `destroyed`.
        status: String,
        reweight: f64,
        primary_affinity: f64,
    },
    Bucket {
        children: Vec<i32>,
    },
}

impl Answer for Hierarchy {
    fn text(&self) -> String {
        let mut table = Table::new(&["ID", "CLASS", "WEIGHT", "NAME", "STATUS", "REWEIGHT"]);
        for node in &self.nodes {
            let (name, class, status, reweight) = match &node.item {
                Item::Osd { device_class, status, reweight, .. } => {
                    let class = device_class.clone().unwrap_or_else(|| "-".into());
                    (node.name.clone(), class, status.clone(), fraction(*reweight))
                }
                Item::Bucket { .. } => (
                    format!("{} {}", node.kind, node.name),
                    String::new(),
                    String::new(),
                    String::new(),
                ),
            };
            let name = format!("{}{name}", "  ".repeat(node.depth as usize));
            table.row([
                node.id.to_string(),
                class,
                fraction(node.crush_weight),
                name,
                status,
                reweight,
            ]);
        }
        table.render()
    }
}

/// How full every OSD is.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Df {}

/// The answer to `osd df`: the space of each OSD, and of all together.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Fullness {
    pub nodes: Vec<OsdSpace>,
    pub summary: Space,
}

/// One OSD's line in the answer to `osd df`. The `kb` fields are in KiB.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct OsdSpace {
    pub id: u32,
    pub name: String,
    #[serde(rename = "type")]
    pub kind: String,
    pub device_class: String,
    pub crush_weight: f64,
    pub reweight: f64,
    pub kb: u64,
    pub kb_used: u64,
    pub kb_avail: u64,
    /// In percent.
    pub utilization: f64,
    /// Times the average.
    pub var: f64,
    pub pgs: u32,
    pub objects: u64,
    pub commit_latency_us: u64,
    pub status: String,
    /// How full the file system of its index is, in percent of what the index may use.
    #[serde(default)]
    pub index_utilization: f64,
}

/// The space of all OSDs together, in KiB; the average utilization is in percent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Space {
    pub total_kb: u64,
    pub total_kb_used: u64,
    pub total_kb_avail: u64,
    pub average_utilization: f64,
}

impl Answer for Fullness {
    fn text(&self) -> String {
        self.table(&BTreeMap::new())
    }
}

impl Fullness {
    /// Scripts may count columns, so that of the fragmentation is the last.
    pub(crate) fn table(&self, fragmentation: &BTreeMap<String, f64>) -> String {
        let mut table = Table::new(&[
            "OSD", "CLASS", "SIZE", "USED", "FREE", "USE%", "INDEX%", "PGS", "STATUS", "FRAG%",
        ]);
        for osd in &self.nodes {
            // A down OSD reports nothing, and must not look empty.
            let is_unknown = osd.status.starts_with("down") && osd.kb_used == 0;
            let reported = |value: String| if is_unknown { "-".into() } else { value };
            table.row([
                osd.name.clone(),
                osd.device_class.clone(),
                human_bytes(osd.kb * 1024),
                reported(human_bytes(osd.kb_used * 1024)),
                reported(human_bytes(osd.kb_avail * 1024)),
                reported(format!("{:.1}", osd.utilization)),
                reported(format!("{:.1}", osd.index_utilization)),
                reported(osd.pgs.to_string()),
                osd.status.clone(),
                fragmentation.get(&osd.name).map_or("-".into(), |share| format!("{share:.1}")),
            ]);
        }
        table.render()
    }
}

/// How many OSDs there are.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Stat {}

/// The answer to `osd stat`: how many OSDs exist, are up and are in at that osdmap epoch.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Counts {
    pub epoch: u64,
    pub num_osds: usize,
    pub num_up_osds: usize,
    pub num_in_osds: usize,
}

impl Answer for Counts {
    fn text(&self) -> String {
        let Counts { epoch, num_osds, num_up_osds, num_in_osds } = self;
        format!("{num_osds} osds: {num_up_osds} up, {num_in_osds} in; epoch: e{epoch}")
    }
}

/// The numbers of all OSDs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Ls {}

/// The answer to `osd ls`: the number of every OSD that the osdmap has.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Ids(pub Vec<u32>);

impl Answer for Ids {
    fn text(&self) -> String {
        let ids: Vec<String> = self.0.iter().map(u32::to_string).collect();
        ids.join("\n")
    }
}

/// Where an OSD is.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Find {
    pub id: Word<OsdId>,
}

/// The answer to `osd find`: an OSD's address, its host, and the CRUSH buckets above it by type.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Location {
    pub osd: u32,
    pub addrs: String,
    pub osd_fsid: String,
    pub host: String,
    pub crush_location: BTreeMap<String, String>,
}

impl Answer for Location {
    fn text(&self) -> String {
        outline(&serde_json::to_value(self).unwrap_or_default())
    }
}

/// The whole osdmap: the newest one, or that of an epoch.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Dump {
    pub epoch: Option<u64>,
}

/// The answer to `osd dump`: one epoch of the osdmap, without the CRUSH map.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Map {
    pub epoch: u64,
    pub fsid: String,
    pub hash: String,
    pub created_ms: u64,
    pub modified_ms: u64,
    /// With commas between.
    pub flags: String,
    pub nearfull_ratio: f64,
    pub backfillfull_ratio: f64,
    pub full_ratio: f64,
    /// The first that the monitors still have.
    pub oldest_epoch: u64,
    pub pools: Vec<pool::Pool>,
    pub osds: Vec<Osd>,
    pub pg_temp: Vec<Pinned<u32>>,
    pub pg_upmap: Vec<Pinned<u32>>,
    pub pg_upmap_items: Vec<Pinned<Instead>>,
    pub blocklist: fence::Blocklist,
}

/// An OSD's entry in the answer to `osd dump`. `up` and `in` are 0 or 1, as in Ceph; `up_from`,
/// `up_thru`, `down_at` and `lost_at` are epochs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Osd {
    pub osd: u32,
    pub uuid: String,
    pub up: u8,
    #[serde(rename = "in")]
    pub is_in: u8,
    pub weight: f64,
    pub primary_affinity: f64,
    pub up_from: u64,
    pub up_thru: u64,
    pub down_at: u64,
    pub lost_at: u64,
    pub public_addr: String,
    pub instance: String,
    pub host: String,
    pub device_class: String,
    pub version: String,
    pub capacity_bytes: u64,
    pub auto_out: bool,
}

/// Where a PG lies by exception.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Pinned<T> {
    pub pgid: Word<PgId>,
    pub osds: Vec<T>,
}

/// One OSD in another's place.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Instead {
    pub from: u32,
    pub to: u32,
}

impl Answer for Map {
    fn text(&self) -> String {
        outline(&serde_json::to_value(self).unwrap_or_default())
    }
}
