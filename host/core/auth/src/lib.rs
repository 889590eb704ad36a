//! Users, roles, tokens and their rights. Pure logic: no network, no clock, no password hashing.
//!
//! [`Auth`] is part of the cluster's replicated state, and is modified by a [`Change`] in the log. Both are protobuf
//! messages, so the number and type of a field must never change.

mod apply;
mod authorities;
mod change;
mod end_users;
mod error;
mod range;
mod state;

pub use authorities::{Authorities, Authority, AuthorityPair, JoinAnswer, Rotation, Stage};
pub use change::{
    Change, Claim, Founding, Generation, Invitation, Kind, NewToken, NewUser, Prolongation,
    RoleOfUser, RolePermission, RoleRight, TokenOf,
};
pub use end_users::{
    Acting, DEFAULT_PREFIX, Issuer, IssuerKeys, NamedIssuer, Origins, PublicKey, is_origin,
    is_prefix,
};
pub use error::AuthError;
pub use range::{Access, Need};
pub use state::{Auth, MEMBER, Permission, ROOT, Right, Role, Token, User, is_bcrypt};
