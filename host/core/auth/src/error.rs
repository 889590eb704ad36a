/// Why a change of users or roles was refused.
///
/// Codes and texts are part of the digest that nodes compare, so they must not change. The texts are those of etcd.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, prost::Enumeration)]
#[allow(missing_docs, reason = "the texts say it")]
pub enum AuthError {
    #[error("root user does not exist")]
    NoRootUser = 1,
    #[error("root user does not have root role")]
    NoRootRole = 2,
    #[error("user name is empty")]
    EmptyUser = 3,
    #[error("user name already exists")]
    UserExists = 4,
    #[error("user name not found")]
    UnknownUser = 5,
    #[error("role name is empty")]
    EmptyRole = 6,
    #[error("role name already exists")]
    RoleExists = 7,
    #[error("role name not found")]
    UnknownRole = 8,
    #[error("role is not granted to the user")]
    RoleNotGranted = 9,
    #[error("permission is not granted to the role")]
    PermissionNotGranted = 10,
    #[error("permission not given")]
    NoPermission = 11,
    #[error("invalid auth management")]
    Invalid = 12,
    #[error("authentication is not enabled")]
    NotEnabled = 13,
    #[error("token not found")]
    UnknownToken = 14,
    #[error("the cluster has no certificates: start its nodes with --secure")]
    NoAuthorities = 15,
    #[error("the invitation was used, or has ended: `rkv node invite` makes a new one")]
    UnknownInvitation = 16,
    #[error(
        "authentication is off, so `allow` would protect nothing: turn it on with `rkv auth on`"
    )]
    EndUsersNeedAuth = 17,
    #[error("there is no such issuer: `rkv issuer list` shows them")]
    UnknownIssuer = 18,
    #[error(
        "an issuer has this name with another URL or subject claim, or this URL and audience under another name: remove it first. Another subject claim gives each end user a new name"
    )]
    IssuerExists = 19,
    #[error("a cluster has at most 100 issuers: remove one first")]
    TooManyIssuers = 20,
    #[error(
        "the name of a user begins with this prefix and a colon: choose another prefix, or delete the user"
    )]
    PrefixOfUser = 21,
    #[error("names with this prefix belong to end users: choose another name")]
    NameOfEndUser = 22,
    #[error("the role acts with another prefix in this machine: revoke that right first")]
    OtherPrefix = 23,
    #[error("users, roles or issuers have changed since that revision: read them again")]
    OtherRevision = 24,
}

impl AuthError {
    /// The numeric code of this error.
    pub fn code(self) -> u32 {
        self as u32
    }

    /// The error with this numeric code.
    pub fn from_code(code: u32) -> Option<Self> {
        Self::try_from(i32::try_from(code).ok()?).ok()
    }
}
