//! The part of a node's status that only its HTTP server knows.

use std::sync::{Arc, Weak};

use rkv_metrics::HttpMetrics;
use rkv_net::tls::Certificate;
use rkv_raft::{Consensus, ServerReport, Serving};

use crate::access::open_warning;
use crate::audit::Audit;

/// Monitoring routes, which are excluded from the traffic stats. They would make an idle cluster look busy, and count a
/// failed probe as an error.
const OBSERVING: [&str; 9] = [
    "/console", "/health", "/livez", "/readyz", "/metrics", "/servers", "/state", "/stats",
    "/whoami",
];

#[derive(Debug, Clone)]
pub(crate) struct Report {
    /// Weak, because `Consensus` owns this report.
    pub(crate) consensus: Weak<Consensus>,
    pub(crate) metrics: HttpMetrics,
    pub(crate) certificate: Option<Arc<Certificate>>,
    pub(crate) audit: Option<Arc<Audit>>,
}

impl Report {
    /// Problems of the server that do not stop it from serving requests.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let open = self.consensus.upgrade().and_then(|it| open_warning(&it));
        let certificate = self.certificate.as_deref().and_then(Certificate::warning);
        let audit = self.audit.as_deref().and_then(Audit::warning);
        [open, certificate, audit].into_iter().flatten().collect()
    }
}

impl ServerReport for Report {
    fn report(&self) -> Serving {
        Serving {
            requests: self
                .metrics
                .traffic(|route| !OBSERVING.iter().any(|it| route.starts_with(it))),
            warnings: self.warnings(),
        }
    }
}
