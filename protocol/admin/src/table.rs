//! Every command of the monitors: its words, who may give it, whether the audit log keeps it, its
//! type and its answer's.

use crate::arguments::{Arguments, shown};
use crate::{
    Answer, Misread, audit, auth, balancer, config, crash, crush, erasure, explain, fence, follow,
    fs, fs_control, fs_tree, growth, host, job, keys, mon, mute, osd, osd_perf, pg, plan, pool,
    qos, s3, schedule, sites, stale, status, subvolume, upgrade,
};
use nacre_maps::Access;
use nacre_types::wording::Phrase;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeSet;

/// A command, by the type of its arguments.
pub trait Command: Serialize + DeserializeOwned + 'static {
    type Answer: Answer;
    /// What it is called on the wire.
    const WORDS: &'static str;

    /// As it is sent to a monitor.
    fn to_json(&self) -> String {
        #[derive(Serialize)]
        struct Sent<'a, C> {
            prefix: &'static str,
            #[serde(flatten)]
            arguments: &'a C,
        }
        let sent = Sent { prefix: Self::WORDS, arguments: self };
        serde_json::to_string(&sent).expect("arguments are text, numbers and lists")
    }

    /// Reads what the monitors answered; an empty text where there is nothing to tell.
    fn answer(json: &str) -> Result<Self::Answer, Misread> {
        let json = if json.is_empty() { "null" } else { json };
        let misread = |e| Misread(format!("cannot parse the reply to '{}': {e}", Self::WORDS));
        serde_json::from_str(json).map_err(misread)
    }
}

/// What holds for a command whatever its arguments are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Rules {
    pub words: &'static str,
    /// What its sender's cap for the monitors must allow.
    pub access: Access,
    /// Whether the cluster log says who gave it.
    pub audited: bool,
}

/// The argument that confirms a change of placement whose type has no field for that.
pub const CONFIRMED: &str = "confirmed";

const READ: Access = Access::READ;
const WRITE: Access = Access { read: true, write: true, execute: false };
/// Identity and membership: only for whoever may do everything.
const ALL: Access = Access::ALL;
const LOG: bool = true;
/// It changes nothing, or clients do it all the time and would fill the log.
const MUM: bool = false;

macro_rules! commands {
    ($($(#[$doc:meta])* $group:ident {$(
        $(#[$mark:meta])* $words:literal $(| $other:literal)? $access:ident $audited:ident $name:ident($command:ty) -> $answer:ty;
    )*})*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, Serialize)]
        #[serde(untagged)]
        pub enum $group {$($(#[$mark])* $name($command)),*}

        impl $group {
            const WORDS: &[&str] = &[$($words),*];

            fn read(arguments: Arguments<'_>) -> Option<Result<$group, Misread>> {
                match arguments.words {
                    $($words $(| $other)? => Some(<$command>::deserialize(arguments).map($group::$name)),)*
                    _ => None,
                }
            }

            /// The command's words, the access that it needs, and whether it is audited.
            pub fn rules(&self) -> Rules {
                match self {
                    $($group::$name(_) => Rules { words: $words, access: $access, audited: $audited },)*
                }
            }
        }

        $(impl Command for $command {
            type Answer = $answer;
            const WORDS: &'static str = $words;
        })*
    )*};
}

commands! {
    /// Commands that change nothing of what the monitors agree on.
    Question {
        "status"                           READ  MUM Status(status::Status) -> status::Overview;
        "health"                           READ  MUM Health(status::Health) -> status::Findings;
        "df"                               READ  MUM Df(status::Df) -> status::Space;
        "fsid"                             READ  MUM Fsid(status::Fsid) -> status::ClusterId;
        "version"                          READ  MUM Version(status::Version) -> status::Running;
        "versions"                         READ  MUM Versions(status::Versions) -> status::AllRunning;
        "upgrade check"                    READ  MUM UpgradeCheck(upgrade::Check) -> upgrade::Readiness;
        "log last"                         READ  MUM LogLast(status::LogLast) -> status::LogLines;
        "log from"                         READ  MUM LogFrom(follow::LogFrom) -> status::LogLines;
        "audit ls"                         READ  MUM AuditLs(audit::Ls) -> audit::Entries;
        "crash ls"                         READ  MUM CrashLs(crash::Ls) -> crash::Crashes;
        "crash info"                       READ  MUM CrashInfo(crash::Info) -> crash::Crash;
        "schedule ls"                      WRITE MUM ScheduleLs(schedule::Ls) -> schedule::Schedules;
        "stale-read"                       READ  MUM StaleRead(stale::StaleRead) -> stale::StaleReply;
        "explain"                          READ  MUM Explain(explain::Explain) -> explain::Testimony;
        "quorum_status"                    READ  MUM QuorumStatus(mon::QuorumStatus) -> mon::Quorum;
        "mon stat"                         READ  MUM MonStat(mon::Stat) -> mon::Counts;
        "mon dump"                         READ  MUM MonDump(mon::Dump) -> mon::Mons;
        "mon recovery-copy"                ALL   MUM RecoveryCopy(mon::RecoveryCopy) -> mon::CopyTag;
        "osd tree"                         READ  MUM OsdTree(osd::Tree) -> osd::Hierarchy;
        "osd df"                           READ  MUM OsdDf(osd::Df) -> osd::Fullness;
        "balancer status"                  READ  MUM BalancerStatus(balancer::Status) -> balancer::Report;
        "osd perf"                         READ  MUM OsdPerf(osd_perf::Perf) -> osd_perf::Latencies;
        "osd stat"                         READ  MUM OsdStat(osd::Stat) -> osd::Counts;
        "osd dump"                         READ  MUM OsdDump(osd::Dump) -> osd::Map;
        "osd ls"                           READ  MUM OsdLs(osd::Ls) -> osd::Ids;
        "osd find"                         READ  MUM OsdFind(osd::Find) -> osd::Location;
        "osd ok-to-stop"                   READ  MUM OsdOkToStop(osd::OkToStop) -> osd::Stoppable;
        "osd safe-to-destroy"              READ  MUM OsdSafeToDestroy(osd::SafeToDestroy) -> osd::Destroyable;
        "osd blocklist ls"                 READ  MUM Blocklist(fence::Ls) -> fence::Blocklist;
        "osd pool ls"                      READ  MUM PoolLs(pool::Ls) -> pool::Pools;
        "osd pool get"                     READ  MUM PoolGet(pool::Get) -> pool::Settings;
        "host plan"                        WRITE MUM HostPlan(growth::HostPlan) -> plan::Forecast;
        "plan ls"                          READ  MUM PlanLs(plan::Ls) -> plan::Entries;
        "pg ls"                            READ  MUM PgLs(pg::Ls) -> pg::Page;
        "pg dump"                          READ  MUM PgDump(pg::Dump) -> pg::Dumped;
        "pg map"                           READ  MUM PgMap(pg::Map) -> pg::Place;
        "pg stat"                          READ  MUM PgStat(pg::Stat) -> pg::States;
        "osd map"                          READ  MUM Locate(pg::Locate) -> pg::Located;
        "osd crush get"                    READ  MUM CrushGet(crush::Get) -> crush::MapEpoch;
        "osd crush rule ls"                READ  MUM CrushRuleLs(crush::RuleLs) -> crush::RuleNames;
        "osd crush rule dump"              READ  MUM CrushRuleDump(crush::RuleDump) -> crush::Rules;
        "config get"                       READ  MUM ConfigGet(config::Get) -> config::Settings;
        "config dump"                      READ  MUM ConfigDump(config::Dump) -> config::Settings;
        "config ls"                        READ  MUM ConfigLs(config::Ls) -> config::Options;
        "config help"                      READ  MUM ConfigHelp(config::Help) -> config::Explained;
        "auth ls"                          READ  MUM AuthLs(auth::Ls) -> auth::Entities;
        "auth get"                         READ  MUM AuthGet(auth::Get) -> auth::Entity;
        "host ls"                          READ  MUM HostLs(host::Ls) -> host::Tokens;
        "fs ls"                            READ  MUM FsLs(fs::Ls) -> fs::FileSystems;
        "fs status"                        READ  MUM FsStatus(fs::Status) -> fs::Standing;
        "fs subvolume ls"                  READ  MUM SubvolumeLs(subvolume::Ls) -> subvolume::Page;
        "fs subvolume info"                READ  MUM SubvolumeInfo(subvolume::Info) -> subvolume::Subvolume;
        "fs subvolume snapshot ls"         READ  MUM SubvolumeSnapshots(subvolume::LsSnapshots) -> subvolume::SnapshotPage;
        "fs tree get"                      READ  MUM TreeGet(fs_tree::Get) -> fs_tree::Tree;
        "mds beacon"                       READ  MUM MdsBeacon(fs::Beacon) -> ();
        "mds report"                       READ  MUM MdsReport(fs::Report) -> ();
        "s3 root-key"                      ALL   MUM S3RootKey(s3::GetRootKey) -> s3::RootKey;
        "s3 report"                        ALL   MUM S3Report(s3::Report) -> ();
    }
    /// Commands that change the cluster's state.
    Change {
        "log"                              WRITE MUM Log(status::Log) -> ();
        "audit report"                     WRITE MUM AuditReport(audit::Report) -> ();
        "crash post"                       WRITE MUM CrashPost(crash::Report) -> ();
        "crash archive"                    WRITE LOG CrashArchive(crash::Archive) -> ();
        "crash archive-all"                WRITE LOG CrashArchiveAll(crash::ArchiveAll) -> ();
        "schedule add"                     WRITE LOG ScheduleAdd(schedule::Add) -> ();
        "schedule rm"                      WRITE LOG ScheduleRm(schedule::Rm) -> ();
        "schedule report"                  WRITE MUM ScheduleReport(schedule::Report) -> ();
        "balancer on"                      WRITE LOG BalancerOn(balancer::On) -> ();
        "balancer off"                     WRITE LOG BalancerOff(balancer::Off) -> ();
        "health mute"                      WRITE LOG HealthMute(mute::Mute) -> ();
        "health unmute"                    WRITE LOG HealthUnmute(mute::Unmute) -> ();
        "upgrade finish"                   WRITE LOG UpgradeFinish(upgrade::Finish) -> upgrade::Finished;
        "upgrade require-clients"          WRITE LOG RequireClients(upgrade::RequireClients) -> ();
        "mon add"                          ALL   LOG MonAdd(mon::Add) -> mon::Added;
        "mon rm"                           ALL   LOG MonRm(mon::Rm) -> ();
        "osd new"                          WRITE LOG OsdNew(osd::New) -> osd::Registered;
        "osd in"                           WRITE LOG OsdIn(osd::In) -> ();
        "osd out"                          WRITE LOG OsdOut(osd::Out) -> ();
        "osd down"                         WRITE LOG OsdDown(osd::Down) -> ();
        "osd lost"                         WRITE LOG OsdLost(osd::Lost) -> ();
        "osd rm" | "osd purge"             WRITE LOG OsdRm(osd::Rm) -> ();
        "osd drain"                        WRITE LOG OsdDrain(growth::OsdDrain) -> ();
        "osd undrain"                      WRITE LOG OsdUndrain(growth::OsdUndrain) -> ();
        "osd replace"                      WRITE LOG OsdReplace(growth::OsdReplace) -> ();
        "host drain"                       WRITE LOG HostDrain(growth::HostDrain) -> ();
        "host undrain"                     WRITE LOG HostUndrain(growth::HostUndrain) -> ();
        "osd reweight"                     WRITE LOG OsdReweight(osd::Reweight) -> ();
        "osd primary-affinity"             WRITE LOG OsdPrimaryAffinity(osd::PrimaryAffinity) -> ();
        "osd set"                          WRITE LOG OsdSet(osd::Set) -> ();
        "osd unset"                        WRITE LOG OsdUnset(osd::Unset) -> ();
        "osd set-nearfull-ratio"           WRITE LOG OsdSetNearfull(osd::SetNearfullRatio) -> ();
        "osd set-backfillfull-ratio"       WRITE LOG OsdSetBackfillfull(osd::SetBackfillfullRatio) -> ();
        "osd set-full-ratio"               WRITE LOG OsdSetFull(osd::SetFullRatio) -> ();
        "osd blocklist add"                WRITE LOG FenceAdd(fence::Add) -> fence::Fenced;
        "osd blocklist rm"                 WRITE LOG FenceRm(fence::Rm) -> ();
        "osd pool create"                  WRITE LOG PoolCreate(pool::Create) -> pool::Created;
        "osd pool set"                     WRITE LOG PoolSet(pool::Set) -> ();
        "osd pool set-quota"               WRITE LOG PoolSetQuota(pool::SetQuota) -> ();
        "osd pool rename"                  WRITE LOG PoolRename(pool::Rename) -> ();
        "osd pool rm"                      WRITE LOG PoolRm(pool::Rm) -> ();
        "osd pool application enable"      WRITE LOG PoolEnableApplication(pool::EnableApplication) -> ();
        "fs create"                        WRITE LOG FsCreate(fs::Create) -> fs::Created;
        "fs rm"                            WRITE LOG FsRm(fs::Rm) -> ();
        "fs subvolume create"              WRITE LOG SubvolumeCreate(subvolume::Create) -> subvolume::Subvolume;
        "fs subvolume resize"              WRITE LOG SubvolumeResize(subvolume::Resize) -> subvolume::Subvolume;
        "fs subvolume metadata set"        WRITE MUM SubvolumeSetMetadata(subvolume::SetMetadata) -> subvolume::Subvolume;
        "fs subvolume authorize"           ALL   LOG SubvolumeAuthorize(subvolume::Authorize) -> ();
        "fs subvolume deauthorize"         ALL   LOG SubvolumeDeauthorize(subvolume::Deauthorize) -> ();
        "fs subvolume rm"                  WRITE LOG SubvolumeRm(subvolume::Rm) -> subvolume::Subvolume;
        "fs subvolume snapshot create"     WRITE MUM SubvolumeSnapshot(subvolume::CreateSnapshot) -> subvolume::Snapshot;
        "fs subvolume snapshot rm"         WRITE MUM SubvolumeRmSnapshot(subvolume::RmSnapshot) -> ();
        "fs subvolume snapshot clone"      WRITE LOG SubvolumeClone(subvolume::CloneSnapshot) -> subvolume::Subvolume;
        "fs trash restore"                 WRITE LOG SubvolumeRestore(subvolume::Restore) -> subvolume::Subvolume;
        "fs trash purge"                   WRITE LOG SubvolumePurge(subvolume::Purge) -> subvolume::Subvolume;
        "fs tree open"                     WRITE MUM TreeOpen(fs_tree::Open) -> fs_tree::Opened;
        "fs tree update"                   WRITE MUM TreeUpdate(fs_tree::Update) -> ();
        "fs tree set-size"                 WRITE LOG TreeSetSize(fs_tree::SetSize) -> ();
        "fs tree purged"                   WRITE MUM TreePurged(fs_tree::Purged) -> ();
        "fs tree require-level"            WRITE MUM TreeRequireLevel(fs_tree::RequireLevel) -> ();
        "fs tree snapshot begin"           WRITE MUM TreeBeginSnapshot(fs_tree::BeginSnapshot) -> subvolume::Snapshot;
        "fs tree snapshot commit"          WRITE MUM TreeCommitSnapshot(fs_tree::CommitSnapshot) -> subvolume::Snapshot;
        "fs tree snapshot drop"            WRITE MUM TreeDropSnapshot(fs_tree::DropSnapshot) -> ();
        "selfmanaged-snap create"          WRITE MUM SnapCreate(pool::SnapCreate) -> pool::Snap;
        "selfmanaged-snap rm"              WRITE MUM SnapRm(pool::SnapRm) -> ();
        "osd force-create-pg"              WRITE LOG PgForceCreate(pg::ForceCreate) -> ();
        "osd pg-upmap"                     WRITE LOG PgUpmap(pg::Upmap) -> ();
        "osd rm-pg-upmap"                  WRITE LOG PgRmUpmap(pg::RmUpmap) -> ();
        "osd pg-upmap-items"               WRITE LOG PgUpmapItems(pg::UpmapItems) -> ();
        "osd rm-pg-upmap-items"            WRITE LOG PgRmUpmapItems(pg::RmUpmapItems) -> ();
        "osd crush set"                    WRITE LOG CrushSet(crush::Set) -> ();
        "osd crush rule create-replicated" WRITE LOG CrushRuleCreate(crush::RuleCreate) -> crush::RuleCreated;
        "osd crush rule rm"                WRITE LOG CrushRuleRm(crush::RuleRm) -> ();
        "osd crush reweight"               WRITE LOG CrushReweight(crush::Reweight) -> ();
        "osd crush add"                    WRITE LOG CrushAdd(crush::Add) -> ();
        "osd crush add-bucket"             WRITE LOG CrushAddBucket(crush::AddBucket) -> ();
        "osd crush move"                   WRITE LOG CrushMove(crush::Move) -> ();
        "osd crush rm"                     WRITE LOG CrushRm(crush::Rm) -> ();
        "osd crush set-device-class"       WRITE LOG CrushSetDeviceClass(crush::SetDeviceClass) -> ();
        "plan"                             WRITE MUM Plan(plan::Plan) -> plan::Forecast;
        "plan apply"                       WRITE LOG PlanApply(plan::Apply) -> plan::Started;
        "plan revert"                      WRITE LOG PlanRevert(plan::Revert) -> plan::Started;
        "config set"                       WRITE LOG ConfigSet(config::Set) -> ();
        "config rm"                        WRITE LOG ConfigRm(config::Rm) -> ();
        "auth get-or-create"               ALL   LOG AuthGetOrCreate(auth::GetOrCreate) -> auth::Issued;
        "auth caps"                        ALL   LOG AuthCaps(auth::Caps) -> ();
        "auth rm"                          ALL   LOG AuthRm(auth::Rm) -> ();
        "auth renew"                       ALL   LOG AuthRenew(auth::Renew) -> auth::Issued;
        "host add"                         ALL   LOG HostAdd(host::Add) -> host::Added;
        "host withdraw"                    ALL   LOG HostWithdraw(host::Withdraw) -> ();
        "host join"                        ALL   LOG HostJoin(host::Join) -> host::Admitted;
        "host joined"                      ALL   LOG HostJoined(host::Joined) -> ();
        "s3 require-level"                 WRITE LOG S3RequireLevel(s3::RequireLevel) -> ();
        "s3 certify"                       ALL   LOG S3Certify(s3::Certify) -> s3::Certified;
    }
    /// The changes that were added after 0.2.0. [`Change`] cannot grow without breaking its users.
    #[non_exhaustive]
    LaterChange {
        "stretch"                          WRITE LOG Stretch(sites::Stretch) -> ();
        "fs tree limit-snapshots"          WRITE LOG TreeLimitSnapshots(fs_control::LimitSnapshots) -> ();
        "fs tree set-read-only"            WRITE LOG TreeSetReadOnly(fs_control::SetReadOnly) -> ();
        "fs tree rename"                   WRITE LOG TreeRename(fs_control::Rename) -> ();
        "fs tree rollback"                 WRITE LOG TreeRollback(fs_control::Rollback) -> ();
        "fs tree flatten"                  WRITE LOG TreeFlatten(fs_control::Flatten) -> ();
        "fs tree rename-snapshot"          WRITE MUM TreeRenameSnapshot(fs_control::RenameSnapshot) -> ();
        "fs tree rewritten"                WRITE MUM TreeRewritten(fs_control::Rewritten) -> ();
        "host maintenance enter"           WRITE LOG EnterMaintenance(sites::EnterMaintenance) -> ();
        "host maintenance exit"            WRITE LOG ExitMaintenance(sites::ExitMaintenance) -> ();
        "osd pool create-erasure"          WRITE LOG CreateCoded(erasure::Create) -> pool::Created;
        "job add"                          ALL   LOG JobAdd(job::Add) -> ();
        "job rm"                           ALL   LOG JobRm(job::Rm) -> ();
        "job pause"                        ALL   LOG JobPause(job::Pause) -> ();
        "job start"                        ALL   LOG JobStart(job::Start) -> ();
        "job report"                       ALL   MUM JobReport(job::Report) -> ();
        "remote set"                       ALL   LOG RemoteSet(job::Remote) -> ();
        "remote rm"                        ALL   LOG RemoteRm(job::RmRemote) -> ();
        "qos set"                          WRITE LOG QosSet(qos::Set) -> ();
        "ca rotate"                        ALL   LOG RotateCa(keys::RotateCa) -> ();
        "ca finish"                        ALL   LOG FinishCa(keys::FinishCa) -> ();
        "auth rotate"                      ALL   LOG RotateCredential(keys::RotateCredential) -> ();
        "disk-key create"                  ALL   LOG CreateDiskKey(keys::CreateDiskKey) -> ();
        "disk-key confirm"                 ALL   MUM ConfirmDiskKeys(keys::ConfirmDiskKeys) -> ();
        "disk-key bind"                    ALL   LOG BindDisk(keys::BindDisk) -> auth::Issued;
        "disk-key rotate"                  ALL   LOG RotateDiskKeys(keys::RotateDiskKeys) -> ();
        #[doc(hidden)]
        "osd pool raise-barrier"           WRITE MUM RaiseBarrier(fence::RaiseBarrier) -> fence::Barrier;
    }
    /// The questions that were added after 0.2.0.
    #[non_exhaustive]
    LaterQuestion {
        "job ls"                           WRITE MUM JobLs(job::Ls) -> Vec<job::Job>;
        "remote ls"                        WRITE MUM RemoteLs(job::LsRemotes) -> Vec<job::Remote>;
        "remote get"                       ALL   MUM RemoteGet(job::GetRemote) -> job::Remote;
        "qos ls"                           READ  MUM QosLs(qos::Ls) -> Vec<qos::Limit>;
        "key status"                       READ  MUM KeyStatus(keys::Status) -> keys::Keys;
        "disk-key get"                     ALL   MUM GetDiskKeys(keys::GetDiskKeys) -> keys::DiskKeys;
        "s3 root-keys"                     ALL   MUM GetRootKeys(keys::GetRootKeys) -> keys::RootKeys;
        "s3 report-events"                 ALL   MUM S3ReportEvents(s3::ReportEvents) -> ();
        "mounts report-dead"               ALL   MUM ReportDeadMounts(crate::mounts::ReportDead) -> ();
        "recovery-key get"                 ALL   MUM GetRecoveryKey(keys::GetRecoveryKey) -> keys::RecoveryKeyText;
    }
}

/// A command as the monitors read it.
#[derive(Clone, Debug)]
pub enum Request {
    Question(Question),
    Change(Change),
}

impl Request {
    /// Reads `{"prefix": "osd pool ls", "detail": true}`.
    pub fn parse(json: &str) -> Result<Request, Misread> {
        let value: Value = serde_json::from_str(json)
            .map_err(|e| Misread(format!("the command is not JSON: {e}")))?;
        let Value::Object(mut given) = value else {
            return Err(Misread("a command is a JSON object like {\"prefix\": \"status\"}".into()));
        };
        // Ceph's clients say how they want the answer; ours is both.
        given.remove("format");
        let words = match given.remove("prefix") {
            None | Some(Value::Null) => {
                return Err(Misread("the argument 'prefix' is missing".into()));
            }
            Some(Value::String(words)) => words,
            Some(_) => return Err(Misread("the argument 'prefix' must be text".into())),
        };
        let arguments = Arguments { words: &words, given: &given };
        if let Some(question) = Question::read(arguments) {
            return question.map(Request::Question);
        }
        Change::read(arguments).ok_or_else(|| unknown(&words))?.map(Request::Change)
    }
}

impl Change {
    /// The arguments for the audit log; what is long or secret is left out, and what was not given.
    pub fn describe(&self) -> String {
        describe(self)
    }
}

impl LaterChange {
    /// Reads a command's JSON object. `None` if it is of another table.
    pub fn parse(
        mut given: serde_json::Map<String, Value>,
    ) -> Option<Result<LaterChange, Misread>> {
        given.remove("format");
        let words = given.remove("prefix")?;
        LaterChange::read(Arguments { words: words.as_str()?, given: &given })
    }

    /// Like [`Change::describe`].
    pub fn describe(&self) -> String {
        describe(self)
    }
}

impl LaterQuestion {
    /// Like [`LaterChange::parse`].
    pub fn parse(
        mut given: serde_json::Map<String, Value>,
    ) -> Option<Result<LaterQuestion, Misread>> {
        given.remove("format");
        let words = given.remove("prefix")?;
        LaterQuestion::read(Arguments { words: words.as_str()?, given: &given })
    }
}

fn describe(change: &impl Serialize) -> String {
    let arguments = serde_json::to_value(change).unwrap_or_default();
    let mut text = String::new();
    for (name, value) in arguments.as_object().into_iter().flatten() {
        let is_told = !matches!(name.as_str(), "cert" | "csr" | "proof" | "secret");
        if is_told && !matches!(value, Value::Null | Value::Bool(false)) {
            let value: String = value.to_string().chars().take(200).collect();
            text.push_str(&format!(" {name}={value}"));
        }
    }
    text
}

/// Says what could have stood where the words are those of no command any more.
fn unknown(words: &str) -> Misread {
    let given: Vec<&str> = words.split_whitespace().collect();
    let shared = |known: &&&str| known.split(' ').zip(&given).take_while(|(a, b)| a == *b).count();
    let tables = [Question::WORDS, Change::WORDS, LaterChange::WORDS, LaterQuestion::WORDS];
    let all = || tables.into_iter().flatten();
    let most = all().map(|known| shared(&known)).max().unwrap_or(0);
    let next =
        all().filter(|known| shared(known) == most).filter_map(|known| known.split(' ').nth(most));
    let next: Vec<&str> = next.collect::<BTreeSet<&str>>().into_iter().collect();
    let hint = match most {
        _ if next.is_empty() => String::new(),
        0 => format!("; they begin with {}", next.join(", ")),
        _ => format!("; '{}' is followed by {}", given[..most].join(" "), next.join(", ")),
    };
    Misread(format!("'{}' {}{hint}", shown(words), Phrase::UnknownCommand))
}
