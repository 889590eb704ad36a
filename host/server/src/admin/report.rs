//! The part of a node's status that only its HTTP server knows.

use std::sync::{Arc, Weak};

use rkv_metrics::HttpMetrics;
use rkv_net::authority::now;
use rkv_raft::{Consensus, Serving};
use rkv_status::ServerReport;

use crate::access::open_warning;
use crate::activity::is_traffic;
use crate::audit::Audit;

#[derive(Debug, Clone)]
pub(crate) struct Report {
    /// Weak, because `Consensus` owns this report.
    pub(crate) consensus: Weak<Consensus>,
    pub(crate) metrics: HttpMetrics,
    pub(crate) audit: Option<Arc<Audit>>,
}

impl Report {
    /// Problems of the server that do not stop it from serving requests.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let open = self.consensus.upgrade().as_deref().and_then(open_warning);
        let audit = self.audit.as_deref().and_then(Audit::warning);
        let certificates = self.certificate_warnings();
        open.into_iter().chain(certificates).chain(audit).collect()
    }

    /// A warning for each chain or file of CAs with a certificate that has expired or expires soon.
    pub(crate) fn certificate_warnings(&self) -> Vec<String> {
        let Some(consensus) = self.consensus.upgrade() else {
            return Vec::new();
        };
        let expiries = consensus.node.local.expiries.lock();
        let warnings = expiries.iter().filter_map(|expiry| expiry.warning(now()));
        warnings.collect()
    }
}

impl ServerReport for Report {
    fn report(&self) -> Serving {
        Serving {
            requests: self.metrics.traffic(is_traffic),
            warnings: self.warnings(),
        }
    }
}
