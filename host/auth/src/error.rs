/// Why a change of users or roles was refused.
///
/// Codes and texts are part of the digest that nodes compare, so they must not change. The texts are those of etcd.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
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
}

impl AuthError {
    const ALL: [Self; 16] = [
        Self::NoRootUser,
        Self::NoRootRole,
        Self::EmptyUser,
        Self::UserExists,
        Self::UnknownUser,
        Self::EmptyRole,
        Self::RoleExists,
        Self::UnknownRole,
        Self::RoleNotGranted,
        Self::PermissionNotGranted,
        Self::NoPermission,
        Self::Invalid,
        Self::NotEnabled,
        Self::UnknownToken,
        Self::NoAuthorities,
        Self::UnknownInvitation,
    ];

    /// The numeric code of this error.
    pub fn code(self) -> u32 {
        self as u32
    }

    /// The error with this numeric code.
    pub fn from_code(code: u32) -> Option<Self> {
        Self::ALL.into_iter().find(|error| error.code() == code)
    }
}
