//! Turns the flags into the configuration of a node.

use std::path::PathBuf;
use std::time::Duration;

use rkv_types::config::{
    self, ClientTls, Config, ConfigError, Invitation, JoinProof, MAX_VALUE_BYTES, RaftTiming,
    RequestLimits, SnapshotPolicy, TlsClients, TlsFiles,
};

use super::{Clients, Flags};
use crate::memory;

impl Flags {
    /// The validated configuration.
    ///
    /// # Errors
    /// If settings are invalid or contradict each other.
    pub(crate) fn into_config(self) -> Result<Config, ConfigError> {
        let ms = Duration::from_millis;
        let files = match (self.tls_cert, self.tls_key) {
            (Some(certificate), Some(key)) => Some(TlsFiles { certificate, key }),
            (None, None) => None,
            _ => return Err(ConfigError::HalfCertificate),
        };
        let (invitations, join): (Vec<_>, Vec<_>) = self
            .join
            .into_iter()
            .partition(|join| Invitation::is_meant(join));
        let invitations = invitations.iter().map(|text| Invitation::parse(text));
        let invitation = invitations.collect::<Result<Vec<_>, _>>()?.pop();
        let initial_cluster = self.names.initial_cluster()?;
        let join_proof = self.names.join_proof()?;
        // Only secure clusters issue invitations.
        let secure =
            self.secure || invitation.is_some() || matches!(join_proof, Some(JoinProof::Secret(_)));
        let tls = ClientTls {
            files,
            client_ca: self.tls_ca,
            is_self_signed: self.tls.tls_self_signed,
            protocols: self.tls.protocols(),
            clients: match self.tls_clients {
                Clients::Optional => TlsClients::Optional,
                Clients::Required => TlsClients::Required,
                Clients::Certified => TlsClients::Certified,
            },
        };
        let listed = initial_cluster.as_ref();
        let folder = listed.map(|listed| listed.name.clone());
        let folder = folder.unwrap_or_else(|| self.id.unwrap_or_default().to_string());
        let listed_addr = listed.map(|listed| listed.own_addr().to_owned());
        let listed_server_addr = listed.and_then(|listed| listed.client_addr(&self.server_addr));
        let raft_addr = self.raft_addr.or_else(|| listed_addr.clone());
        Config {
            id: self.id,
            initial_cluster,
            join_proof,
            root_password_file: self.root_password_file,
            data_dir: self
                .data_dir
                .unwrap_or_else(|| PathBuf::from("rkv-data").join(folder)),
            raft_addr: raft_addr.unwrap_or_else(|| config::RAFT_ADDR.to_owned()),
            server_addr: self.server_addr,
            extra_server_addrs: self.extra_server_addr,
            plain_server_addrs: self.tls.plain_server_addr,
            metrics_addrs: self.metrics_addr,
            raft_advertise_addr: self.raft_advertise_addr.or(listed_addr),
            server_advertise_addr: self.server_advertise_addr.or(listed_server_addr),
            allowed_hosts: self.allowed_hosts,
            has_console: !self.no_console,
            has_etcd_health: self.etcd_health,
            is_member_list_public: self.public_member_list,
            join: join
                .iter()
                .map(|addr| {
                    addr.trim_start_matches("http://")
                        .trim_end_matches('/')
                        .to_owned()
                })
                .collect(),
            invitation,
            join_token_file: self.join_token_file,
            tls,
            secure,
            insecure: self.insecure,
            audit_log: self.audit_log,
            fsm: self.fsm,
            timing: RaftTiming {
                heartbeat: ms(self.heartbeat_ms),
                election_timeout_min: ms(self.election_timeout_min_ms),
                election_timeout_max: ms(self.election_timeout_max_ms),
                snapshot_timeout: ms(self.snapshot_timeout_ms),
            },
            checkpoint_interval: ms(self.checkpoint_interval_ms),
            snapshots: SnapshotPolicy {
                entries: self.snapshot_entries,
                bytes: self.snapshot_bytes,
                keep_entries: self.keep_entries,
            },
            store_flags: self.store.flags(),
            limits: self.store.adjust(RequestLimits {
                max_key_bytes: self.max_key_bytes,
                max_value_bytes: self.max_value_bytes,
                max_body_bytes: self.max_body_bytes,
                max_request_bytes: MAX_VALUE_BYTES,
                max_module_bytes: self.max_module_bytes,
                max_in_flight: self.max_in_flight,
                max_event_listeners: self.max_event_listeners,
                max_caller_rate: self.max_caller_rate,
                trusted_proxies: self.trusted_proxies,
                max_answer_bytes: memory::for_answers(),
                watch_progress_interval: ms(self.watch_progress_ms),
                request_timeout: ms(self.request_timeout_ms),
                head_timeout: ms(self.head_timeout_ms),
                body_timeout: ms(self.body_timeout_ms),
            }),
        }
        .validate()
    }
}
