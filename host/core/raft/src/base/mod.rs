//! Plain types that all other folders share: requests, errors, and what a node reports about itself.

mod ask_error;
mod batch;
mod client_command;
mod cluster_view;
mod kept;
mod local;
mod locks;
mod member_change;
mod membership_error;
mod node_status;
mod propose_error;
mod rounds;

pub use ask_error::AskError;
pub(crate) use batch::receive_batch;
pub use client_command::ClientCommand;
pub use cluster_view::ClusterView;
pub(crate) use cluster_view::{has_quorum, leader};
pub use kept::KeptStatus;
pub use local::{Local, Security};
pub use locks::Locks;
pub use member_change::{ChangeError, Declined, MemberChange, Newcomer};
pub use membership_error::MembershipError;
pub use node_status::Receiving;
pub use node_status::{ClusterStatus, Leadership, NodeStatus, Role, Serving};
pub use propose_error::{FailedAt, ProposeError};
pub use rkv_storage::SetBack;
pub use rounds::{Pace, serve_in_rounds};
