//! Creates the parts of the server that the REST API and etcd's API share.

use std::sync::Arc;

use rkv_switch::Switches;
use tokio_util::sync::CancellationToken;

use crate::access::Access;
use crate::activity::Sampler;
use crate::request::body::MAX_BODIES_BYTES;
use crate::request::{BodyReader, Listeners};
use crate::settings::Settings;
use crate::streams::Streams;
use crate::{admin, functions, kv, machines};

/// The parts of one node's server. Clones share all state and limits.
#[derive(Debug, Clone)]
pub(crate) struct Parts {
    /// Has no caller yet: see [`kv::Service::of`].
    pub(crate) kv: kv::Service,
    pub(crate) machines: Arc<machines::Service>,
    pub(crate) functions: Arc<functions::Service>,
    pub(crate) access: Arc<Access>,
    pub(crate) admin: Arc<admin::Service>,
    pub(crate) bodies: Arc<BodyReader>,
    pub(crate) listeners: Listeners,
    pub(crate) streams: Streams,
    pub(crate) sampler: Arc<Sampler>,
}

impl Parts {
    /// Also starts their background tasks. Cancelling `stop_streams` ends all watches and event streams.
    pub(crate) fn start(
        switches: &Switches,
        settings: &Settings,
        stop_streams: CancellationToken,
    ) -> Self {
        let consensus = &switches.consensus;
        let (limits, audit) = (&settings.limits, settings.audit.clone());
        let listeners = Listeners::new(limits.max_event_listeners);
        let admin = Arc::new(admin::Service::new(
            switches.clone(),
            limits.body_timeout,
            settings.has_etcd_health,
        ));
        let machines = machines::Service::new(Arc::clone(consensus), limits, listeners.clone());
        let machines = Arc::new(machines);
        let streams = Streams::start(consensus, Arc::clone(&admin), stop_streams);
        let access = Arc::new(Access::new(
            Arc::clone(consensus),
            limits,
            settings.is_member_list_public,
        ));
        let functions = functions::Service::new(
            Arc::clone(consensus),
            Arc::clone(&machines),
            Arc::clone(&access),
            Arc::clone(&admin),
            streams.clone(),
        );
        Self {
            kv: kv::Service::new(
                Arc::clone(consensus),
                limits.clone(),
                listeners.clone(),
                audit,
            ),
            machines,
            functions: Arc::new(functions),
            streams,
            access,
            admin,
            bodies: Arc::new(BodyReader::new(limits.body_timeout, MAX_BODIES_BYTES)),
            listeners,
            sampler: Arc::default(),
        }
    }
}
