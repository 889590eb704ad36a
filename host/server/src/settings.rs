//! The configuration of the server.

use std::sync::Arc;

use rkv_net::tls::Certificate;
use rkv_types::config::RequestLimits;

use crate::audit::Audit;

/// Static files, each with its path.
pub(crate) type Files = &'static [(&'static str, &'static [u8])];

/// How a node serves its clients.
#[derive(Debug)]
pub struct Settings {
    /// The files of the web console. `None` to serve none.
    pub console: Option<Files>,
    /// Whether health checks have the meaning and the format of etcd's.
    pub has_etcd_health: bool,
    /// Whether etcd's `MemberList` needs no user.
    pub is_member_list_public: bool,
    /// Whether other hosts are refused while authentication is off.
    pub refuses_other_hosts: bool,
    /// Limits for requests.
    pub limits: RequestLimits,
    /// Additional host names that browsers may use for this node.
    pub hosts: Vec<String>,
    /// The maximum number of open connections. An idle one costs about 10 KiB.
    pub max_connections: usize,
    /// `None` to serve without TLS.
    pub certificate: Option<Arc<Certificate>>,
    /// The audit log, if it is on.
    pub audit: Option<Arc<Audit>>,
}
