//! The names of the resource kinds, in both API groups.

/// The API group in which a resource is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Api {
    /// `nacre.io/v1alpha1`
    Nacre,
    /// `ceph.rook.io/v1`
    Rook,
}

impl Api {
    /// The name of the group.
    pub fn group(self) -> &'static str {
        match self {
            Self::Nacre => "nacre.io",
            Self::Rook => "ceph.rook.io",
        }
    }

    /// The only version that is served.
    pub fn version(self) -> &'static str {
        match self {
            Self::Nacre => "v1alpha1",
            Self::Rook => "v1",
        }
    }

    /// The value of `apiVersion`.
    pub fn api_version(self) -> String {
        format!("{}/{}", self.group(), self.version())
    }
}

/// A kind of resource. Each exists in both groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// Monitors and OSDs.
    Cluster,
    /// A pool for block volumes.
    BlockPool,
    /// A file system and its metadata servers.
    Filesystem,
    /// An S3 pool and its gateways.
    ObjectStore,
    /// An S3 account.
    ObjectStoreUser,
}

impl Kind {
    /// Every kind.
    pub const ALL: [Self; 5] = [
        Self::Cluster,
        Self::BlockPool,
        Self::Filesystem,
        Self::ObjectStore,
        Self::ObjectStoreUser,
    ];

    /// The value of `kind`, such as `BlockPool` or `CephBlockPool`.
    pub fn name(self, api: Api) -> String {
        match api {
            Api::Nacre => format!("{self:?}"),
            Api::Rook => format!("Ceph{self:?}"),
        }
    }

    /// The name in URLs and RBAC rules, such as `blockpools`.
    pub fn plural(self, api: Api) -> String {
        self.name(api).to_lowercase() + "s"
    }
}
