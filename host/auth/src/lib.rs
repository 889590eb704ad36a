//! Users, roles and tokens, and who may do what. Plain rules: no network, no clock, no passwords.
//!
//! [`Auth`] is replicated state of the cluster, which a [`Change`] in the log moves. Both are protobuf messages, so the
//! rules for those apply: the number and type of a field never change.

mod apply;
mod authorities;
mod change;
mod error;
mod range;
mod state;

pub use authorities::{Authorities, Authority, AuthorityPair, JoinAnswer, Rotation, Stage};
pub use change::{
    Change, Claim, Founding, Generation, Invitation, Kind, NewToken, NewUser, Prolongation,
    RoleOfUser, RolePermission, RoleRight, TokenOf,
};
pub use error::AuthError;
pub use range::{Access, Need};
pub use state::{Auth, MEMBER, Permission, ROOT, Right, Role, Token, User};
