//! Every action. Only commands that act on the cluster alone belong here: they run on the
//! dashboard's host, so none may read or write a local file.

use super::Input::{self, Choice, Optional, Pool, Required, S3Pool};
use super::{Action, Field, Needs};
use crate::query::Query;

const fn field(name: &'static str, label: &'static str, hint: &'static str, input: Input) -> Field {
    Field { name, label, hint, input }
}

const FLAGS: &[&str] =
    &["noout", "noin", "norebalance", "nobackfill", "norecover", "noscrub", "nodeep-scrub"];
const SETTINGS: &[&str] = &["quota_max_bytes", "quota_max_objects", "size", "min_size", "nodelete"];

const CODE: Field = field("code", "Health check", "Such as OSD_DOWN", Required);
const OSD: Field = field("osd", "OSD", "Such as osd.3", Required);
const FLAG: Field = field("flag", "Flag", "", Choice(FLAGS));
const POOL: Field = field("pool", "Pool", "", Pool);
const S3_POOL: Field = field("pool", "Pool", "", S3Pool);
const BUCKET: Field = field("bucket", "Bucket", "", Required);
const NAME: Field = field("name", "Name", "", Required);
const SIZE: Field = field("size", "Size", "Such as 500M, 20G or 2T", Required);
const IMAGE: Field = field("image", "Image", "POOL/IMAGE", Required);
const SNAPSHOT: Field = field("snapshot", "Snapshot", "POOL/IMAGE@SNAPSHOT", Required);
const JOB: Field = field("job", "Job", "Such as backup/nightly", Required);
const LIMITED: Field =
    field("kind", "Limit of", "", Choice(&["image", "subvolume", "bucket", "pool", "id"]));
const PATH: Field = field("name", "Name", "POOL/IMAGE, FS/SUBVOLUME, BUCKET or POOL", Required);
const SCHEDULED: Field = field("kind", "Snapshots of", "", Choice(&["image", "subvolume", "fs"]));
const VOLUME: Field = field("name", "Name", "POOL/IMAGE, FS/SUBVOLUME or FS", Required);
const DIRECTORY: Field = field("path", "Directory", "Empty for all of it", Optional);
const SCOPE: Field = field("who", "For", "Such as global, osd or osd.3", Required);
const PG: Field = field("pg", "PG", "Such as 1.0", Required);
const ENTITY: Field = field("entity", "Entity", "Such as client.web", Required);

/// The value of a form that is a size in bytes, if it has one.
pub fn size<'a>(action: &Action, form: &'a Query) -> Option<&'a str> {
    match action.id {
        "image-create" | "image-resize" | "bucket-quota" => Some(form.get("size")),
        "pool-set" if form.get("key") == "quota_max_bytes" => Some(form.get("value")),
        _ => None,
    }
}

const CONFIRM: bool = true;
const PLAIN: bool = false;

macro_rules! actions {
    ($($name:ident $id:literal $page:literal $needs:ident $kind:ident $title:literal
        $about:literal $template:literal $fields:tt;)*) => {
        $(pub static $name: Action = Action {
            id: $id,
            title: $title,
            about: $about,
            page: $page,
            needs: Needs::$needs,
            template: $template,
            fields: &$fields,
            is_destructive: $kind,
        };)*

        pub static ALL: &[&Action] = &[$(&$name),*];
    };
}

actions! {
    MUTE "mute" "." MonWrite PLAIN "Mute health check"
        "The mute ends after this time, or as soon as the finding gets worse."
        "health mute {code} {duration}"
        [CODE, field("duration", "Duration", "Such as 30m, 4h or 7d", Required)];
    UNMUTE "unmute" "." MonWrite PLAIN "Unmute health check"
        "The finding counts towards the cluster's health again."
        "health unmute {code}" [CODE];
    JOB_START "job-start" "." MonAll PLAIN "Start job"
        "The job runs now, and then at its interval."
        "job start {job}" [JOB];
    JOB_PAUSE "job-pause" "." MonAll PLAIN "Pause job"
        "The job stops, and copies nothing until you start it."
        "job pause {job}" [JOB];
    CRASH_ARCHIVE "crash-archive" "log" MonWrite PLAIN "Archive crash report"
        "The report is kept, and no longer raises RECENT_CRASH."
        "crash archive {id}" [field("id", "Report", "", Required)];

    HOST_ADD "host-add" "hosts" MonAll PLAIN "Add host"
        "Creates a join token for one host, valid for an hour. Run the printed command there."
        "host add" [];
    OSD_OUT "osd-out" "hosts" MonWrite PLAIN "Mark OSD out"
        "All its data is copied to other OSDs, if the pools' rules allow that. It keeps running."
        "osd out {osd}" [OSD];
    OSD_IN "osd-in" "hosts" MonWrite PLAIN "Mark OSD in"
        "Its share of the data is copied back to it."
        "osd in {osd}" [OSD];
    OSD_REWEIGHT "osd-reweight" "hosts" MonWrite PLAIN "Reweight OSD"
        "A lower weight moves part of its data to other OSDs."
        "osd reweight {osd} {weight}" [OSD, field("weight", "Weight", "From 0 to 1", Required)];
    FLAG_SET "flag-set" "hosts" MonWrite PLAIN "Set cluster flag"
        "With noout, a host can be down for maintenance without its data being copied elsewhere."
        "osd set {flag}" [FLAG];
    FLAG_UNSET "flag-unset" "hosts" MonWrite PLAIN "Clear cluster flag"
        "The work that the flag suspended resumes."
        "osd unset {flag}" [field("flag", "Flag", "Such as noout", Required)];

    POOL_CREATE "pool-create" "pools" MonWrite PLAIN "Create pool"
        "Creates a pool for images. File systems and S3 create their own."
        "pool create {pool} --size={size} --pg-num={pgs} --erasure={erasure}"
        [
            field("pool", "Name", "", Required),
            field("size", "Replicas", "Usually 3", Optional),
            field("pgs", "PGs", "Leave empty, and it grows automatically", Optional),
            field("erasure", "Erasure coding", "Such as 4+2. Leave empty for replicas", Optional),
        ];
    QOS_SET "qos-set" "pools" MonAll PLAIN "Set limit"
        "It holds for all clients together. An empty field stays as it is, and 'none' clears it."
        "qos set --{kind}={name} --iops={iops} --bandwidth={bandwidth} --burst={burst}"
        [
            LIMITED,
            PATH,
            field("iops", "IOPS", "Such as 500", Optional),
            field("bandwidth", "Bytes per second", "Such as 100M", Optional),
            field("burst", "Burst", "For how long unused rate is saved, such as 30s", Optional),
        ];
    QOS_RM "qos-rm" "pools" MonAll PLAIN "Remove limit"
        "Its clients get their fair share of the cluster again."
        "qos rm --{kind}={name}" [LIMITED, PATH];
    POOL_SET "pool-set" "pools" MonWrite PLAIN "Change pool setting"
        "Changing the size, which is the number of replicas, copies or deletes replicas."
        "pool set {pool} {key} {value}"
        [
            POOL,
            field("key", "Setting", "", Choice(SETTINGS)),
            field("value", "Value", "Such as 3, 500G or true. 0 removes a quota", Required),
        ];
    POOL_CONVERT "pool-convert" "pools" MonWrite CONFIRM "Change erasure coding"
        "Rewrites all data while the pool is in use. With K+M, data survives the loss of M hosts: \
         2+1 survives one, where three replicas survive two. In Kubernetes, change the pool's \
         resource instead: the operator undoes this."
        "pool set {pool} erasure {profile} --yes-i-really-mean-it"
        [POOL, field("profile", "Profile", "Such as 4+2, or none for replicas", Required)];
    POOL_DELETE "pool-delete" "pools" MonWrite CONFIRM "Delete pool"
        "Deletes the pool and all its images, buckets and objects. This cannot be undone, \
         and needs the setting mon_allow_pool_delete."
        "pool rm {pool} {pool} --yes-i-really-really-mean-it" [POOL];

    IMAGE_CREATE "image-create" "images" OsdWrite PLAIN "Create image"
        "The image is thin-provisioned: it takes space only as it is written."
        "image create {pool}/{name} --size={size}" [POOL, NAME, SIZE];
    IMAGE_RESIZE "image-resize" "images" OsdWrite PLAIN "Grow image"
        "Grow the file system on it afterwards. Shrinking needs the command line."
        "image resize {image} --size={size}" [IMAGE, SIZE];
    SNAPSHOT_CREATE "snapshot-create" "images" OsdWrite PLAIN "Take snapshot"
        "The snapshot is crash-consistent."
        "image snap create {image}@{name}" [IMAGE, NAME];
    SNAPSHOT_DELETE "snapshot-delete" "images" OsdWrite CONFIRM "Delete snapshot"
        "This cannot be undone."
        "image snap rm {snapshot}" [SNAPSHOT];
    IMAGE_ROLLBACK "image-rollback" "images" OsdWrite CONFIRM "Roll back image"
        "Everything that was written after the snapshot is lost. Stop the image's user first."
        "image snap rollback {snapshot}" [SNAPSHOT];
    SCHEDULE_ADD "schedule-add" "schedules" MonWrite PLAIN "Add schedule"
        "Replaces an earlier schedule, and removes its snapshots beyond these numbers."
        "schedule add --{kind}={name} --path={path} --every={every} --keep={keep} \
         --keep-daily={daily} --keep-weekly={weekly} --keep-monthly={monthly}" [
            SCHEDULED,
            VOLUME,
            DIRECTORY,
            field("every", "Every", "Such as 15m, 6h or 1d", Required),
            field("keep", "Keep the newest", "Such as 24", Required),
            field("daily", "Also keep days", "", Optional),
            field("weekly", "Also keep weeks", "", Optional),
            field("monthly", "Also keep months", "", Optional),
        ];
    SCHEDULE_RM "schedule-rm" "schedules" MonWrite PLAIN "Remove schedule"
        "Its snapshots stay."
        "schedule rm --{kind}={name} --path={path}" [SCHEDULED, VOLUME, DIRECTORY];
    CONFIG_SET "config-set" "settings" MonWrite PLAIN "Change setting"
        "Running daemons apply it without a restart."
        "config set {who} {name} {value}" [NAME, SCOPE, field("value", "Value", "", Required)];
    CONFIG_RM "config-rm" "settings" MonWrite PLAIN "Reset setting"
        "The value of a broader scope applies again, or else the default."
        "config rm {who} {name}" [NAME, SCOPE];
    IMAGE_CLONE "image-clone" "images" OsdWrite PLAIN "Clone snapshot"
        "Creates a copy-on-write image in the same pool and namespace."
        "image clone {snapshot} {image}"
        [SNAPSHOT, field("image", "New image", "POOL/IMAGE", Required)];
    IMAGE_TRASH "image-trash" "images" OsdWrite CONFIRM "Move image to trash"
        "It can be restored for 24 hours. After that it is deleted, with its snapshots."
        "image trash mv {image} --keep=24" [IMAGE];
    IMAGE_RESTORE "image-restore" "images" OsdWrite PLAIN "Restore image"
        "Restores an image and its snapshots from the trash."
        "image trash restore {image} --name={name}"
        [field("image", "Image", "POOL/ID", Required), field("name", "New name", "", Optional)];

    FS_CREATE "fs-create" "filesystems" MonWrite PLAIN "Create file system"
        "Also creates its two pools. A metadata server must run before it can be mounted."
        "fs create {name}" [NAME];
    FS_EVICT "fs-evict" "filesystems" MonWrite CONFIRM "Evict mount"
        "Fences the mount and releases its locks. Its buffered writes are lost."
        "fs client evict {fs} {id}"
        [field("id", "Client ID", "", Required), field("fs", "File system", "", Required)];

    S3_USER_CREATE "s3-user-create" "buckets" OsdWrite PLAIN "Create S3 account"
        "Shows its first access key, and creates the pool if necessary. S3 clients create buckets."
        "s3 user create {name} --pool={pool}" [NAME, S3_POOL];
    S3_KEY_CREATE "s3-key-create" "buckets" OsdWrite PLAIN "Create access key"
        "Creates another key for an account. Copy its secret: it cannot be looked up later."
        "s3 key create {name} --pool={pool}" [field("name", "Account", "", Required), S3_POOL];
    S3_KEY_REVOKE "s3-key-revoke" "buckets" OsdWrite CONFIRM "Revoke access key"
        "The key, its sessions and its links stop working at once."
        "s3 key rm {key} --pool={pool}" [field("key", "Access key", "", Required), S3_POOL];
    BUCKET_QUOTA "bucket-quota" "buckets" OsdWrite PLAIN "Set bucket quota"
        "The quota counts all versions, and the parts of incomplete uploads. 0 allows nothing."
        "s3 quota set --bucket={bucket} --size={size} --objects={objects} --pool={pool}"
        [
            BUCKET,
            field("size", "Size", "Such as 20G. Empty keeps the current limit", Optional),
            field("objects", "Objects", "Empty keeps the current limit", Optional),
            S3_POOL,
        ];
    BUCKET_QUOTA_REMOVE "bucket-quota-remove" "buckets" OsdWrite PLAIN "Remove bucket quota"
        "Removes the limits on both size and objects."
        "s3 quota rm --bucket={bucket} --pool={pool}" [BUCKET, S3_POOL];

    PG_SCRUB "pg-scrub" "pgs" OsdWrite PLAIN "Deep-scrub PG"
        "Reads all replicas and compares them."
        "pg deep-scrub {pg}" [PG];
    PG_REPAIR "pg-repair" "pgs" OsdWrite PLAIN "Repair PG"
        "Replaces damaged replicas of objects with good ones."
        "pg repair {pg}" [PG];

    AUTH_CAPS "auth-caps" "access" MonAll PLAIN "Change capabilities"
        "Replaces all capabilities of the entity, also for its running clients."
        "auth caps {entity} --cap=mon={mon} --cap=osd={osd} --cap=mds={mds} \
         --cap=snapshots={snapshots}"
        [
            ENTITY,
            field("mon", "Monitors", "Such as: allow r", Optional),
            field("osd", "OSDs", "Such as: allow rwx pool=rbd", Optional),
            field("mds", "Metadata servers", "", Optional),
            field("snapshots", "Snapshots in mounts", "To forbid changes: allow r", Optional),
        ];
    AUTH_REVOKE "auth-revoke" "access" MonAll CONFIRM "Revoke credential"
        "Its running clients lose access, and its credential files stop working."
        "auth rm {entity}" [ENTITY];
}
