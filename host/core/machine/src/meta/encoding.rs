//! The protobuf encoding of machine metadata, and of the header of a snapshot file.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::kept::{Cause, KeptState, Place};
use bytes::Bytes;
use prost::Message;

use super::machine_meta::{ActiveModule, KeptReplies, MachineMeta};
use super::replies::KnownReplies;
use crate::cluster::{ClusterState, MAIN, read_secret, secret_bytes};
use rkv_auth::Auth;
use rkv_types::clock::Time;
use rkv_types::{Description, LogIndex, MachineName, Mark, ModuleId, StateDigest, UnknownFields};
use rkv_wire::{Extras, Rule, Wire, WireError, array, put, schema, take, unknown_fields, versions};

/// The header of a snapshot file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Header {
    /// The cluster state.
    pub cluster: ClusterState,
    /// The metadata of the main machine, in a file of format 1 or 2. In later files, that machine has its own part.
    pub main: MachineMeta,
}

impl Header {
    /// The header of a new file.
    pub(crate) fn of(cluster: ClusterState) -> Self {
        let main = MachineMeta::default();
        Self { cluster, main }
    }
}

/// Encodes both `Header` and `MachineMeta`, because the header was originally the metadata of the only
/// machine.
#[derive(Clone, PartialEq, Message)]
struct MetaMessage {
    #[prost(uint64, tag = "1")]
    clock_ms: u64,
    #[prost(uint64, repeated, tag = "2")]
    retired: Vec<u64>,
    #[prost(message, repeated, tag = "3")]
    modules: Vec<schema::Module>,
    #[prost(message, optional, tag = "4")]
    active: Option<ActiveMessage>,
    #[prost(message, repeated, tag = "5")]
    history: Vec<ActiveMessage>,
    #[prost(uint64, tag = "6")]
    state_since: u64,
    #[prost(message, optional, tag = "7")]
    previous: Option<KeptMessage>,
    #[prost(uint64, tag = "8")]
    commands: u64,
    #[prost(bytes = "bytes", tag = "9")]
    digest: Bytes,
    #[prost(message, repeated, tag = "10")]
    marks: Vec<schema::Mark>,
    #[prost(uint32, tag = "11")]
    log_version: u32,
    #[prost(uint64, tag = "12")]
    steady_ms: u64,
    #[prost(bytes = "bytes", repeated, tag = "13")]
    replies: Vec<Bytes>,
    #[prost(uint64, tag = "14")]
    set_back_at: u64,
    #[prost(uint64, optional, tag = "15")]
    paused_ms: Option<u64>,
    #[prost(message, optional, tag = "16")]
    auth: Option<Auth>,
    #[prost(message, repeated, tag = "17")]
    machines: Vec<MachineMessage>,
    #[prost(bytes = "bytes", tag = "18")]
    keys: Bytes,
    #[prost(uint64, tag = "19")]
    ticks: u64,
    #[prost(message, optional, tag = "20")]
    kept_replies: Option<KeptRepliesMessage>,
    #[prost(uint64, repeated, tag = "21")]
    alarms: Vec<u64>,
    #[prost(bytes = "bytes", optional, tag = "22")]
    secret: Option<Bytes>,
    #[prost(uint64, optional, tag = "23")]
    empty_at: Option<u64>,
    #[prost(message, repeated, tag = "24")]
    older: Vec<KeptMessage>,
    #[prost(uint32, tag = "25")]
    cause: u32,
    #[prost(uint64, optional, tag = "26")]
    restored: Option<u64>,
    #[prost(bytes = "bytes", optional, tag = "27")]
    abandoned: Option<Bytes>,
    #[prost(fixed64, optional, tag = "28")]
    family: Option<u64>,
    #[prost(message, repeated, tag = "29")]
    rules: Vec<Rule>,
}

impl MetaMessage {
    const LAST_FIELD: u32 = 29;
}

#[derive(Clone, PartialEq, Message)]
struct KeptRepliesMessage {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    replies: Vec<Bytes>,
    #[prost(bytes = "bytes", tag = "2")]
    keys: Bytes,
    #[prost(uint64, tag = "3")]
    until_ms: u64,
}

#[derive(Clone, PartialEq, Message)]
struct MachineMessage {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(uint64, tag = "2")]
    since: u64,
}

#[derive(Clone, PartialEq, Message)]
struct ActiveMessage {
    #[prost(bytes = "bytes", tag = "1")]
    module: Bytes,
    #[prost(message, optional, tag = "2")]
    description: Option<DescriptionMessage>,
    #[prost(message, optional, tag = "3")]
    limits: Option<schema::Limits>,
    #[prost(bytes = "bytes", tag = "4")]
    fingerprint: Bytes,
    #[prost(uint64, tag = "5")]
    since: u64,
    #[prost(uint64, optional, tag = "6")]
    time_ms: Option<u64>,
    #[prost(string, optional, tag = "7")]
    user: Option<String>,
    #[prost(bytes = "bytes", optional, tag = "8")]
    secret: Option<Bytes>,
    #[prost(message, optional, boxed, tag = "9")]
    extras: Option<Box<Extras>>,
}

#[derive(Clone, PartialEq, Message)]
struct DescriptionMessage {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    version: String,
    #[prost(uint32, tag = "3")]
    schema: u32,
    #[prost(uint32, repeated, tag = "4")]
    reads_schemas: Vec<u32>,
    #[prost(string, repeated, tag = "5")]
    protocols: Vec<String>,
    #[prost(bool, tag = "6")]
    stored: bool,
}

#[derive(Clone, PartialEq, Message)]
struct KeptMessage {
    #[prost(message, optional, tag = "1")]
    active: Option<ActiveMessage>,
    #[prost(uint64, tag = "2")]
    until: u64,
    #[prost(uint64, tag = "3")]
    bytes: u64,
    #[prost(uint64, tag = "4")]
    commands: u64,
    #[prost(bool, tag = "5")]
    is_in_map: bool,
    #[prost(uint64, tag = "6")]
    ticks: u64,
    #[prost(bool, tag = "7")]
    was_empty: bool,
    #[prost(uint64, optional, tag = "8")]
    retired_at: Option<u64>,
    #[prost(uint32, tag = "9")]
    cause: u32,
    #[prost(uint64, tag = "10")]
    time_ms: u64,
    #[prost(uint64, optional, tag = "11")]
    ends_ms: Option<u64>,
    #[prost(string, repeated, tag = "12")]
    origins: Vec<String>,
}

fn read_cause(number: u32) -> Result<Cause, WireError> {
    let found = Cause::ALL.into_iter().find(|cause| *cause as u32 == number);
    found.ok_or(WireError::UnknownKind("a switch"))
}

impl Wire for Header {
    fn write(&self, buffer: &mut Vec<u8>) {
        let cluster = &self.cluster;
        let module = |(module, size): (&ModuleId, &u64)| schema::Module {
            module: Bytes::copy_from_slice(&module.0),
            size: *size,
        };
        let machine = |(name, since): (&MachineName, &LogIndex)| {
            name.beside_main().map(|name| MachineMessage {
                name: name.to_string(),
                since: *since,
            })
        };
        let message = MetaMessage {
            retired: cluster.retired.iter().copied().collect(),
            alarms: cluster.alarms.iter().copied().collect(),
            modules: cluster.modules.iter().map(module).collect(),
            log_version: cluster.log_version,
            secret: cluster.secret.as_ref().map(secret_bytes),
            family: cluster.family,
            auth: (*cluster.auth != Auth::default()).then(|| Auth::clone(&cluster.auth)),
            machines: cluster.machines.iter().filter_map(machine).collect(),
            ..(&self.main).into()
        };
        put(&message, buffer);
        buffer.extend_from_slice(&cluster.unknown.0);
    }

    fn read(bytes: Bytes) -> Result<Self, WireError> {
        let mut message: MetaMessage = take(bytes.clone())?;
        let mut modules = BTreeMap::new();
        for module in &message.modules {
            modules.insert(ModuleId(array(&module.module, "a module id")?), module.size);
        }
        let mut machines = BTreeMap::from([(MachineName::main(), MAIN)]);
        for machine in &message.machines {
            let name = machine.name.parse();
            let name = name.map_err(|_| WireError::Malformed("the name of a state machine"))?;
            machines.insert(name, machine.since);
        }
        let cluster = ClusterState {
            retired: Arc::new(message.retired.iter().copied().collect()),
            alarms: Arc::new(message.alarms.iter().copied().collect()),
            modules: Arc::new(modules),
            log_version: message.log_version.max(versions::FIRST_LOG),
            secret: read_secret(message.secret.take())?,
            family: message.family,
            auth: Arc::new(message.auth.take().unwrap_or_default()),
            machines: Arc::new(machines),
            unknown: unknown_fields(bytes, MetaMessage::LAST_FIELD)?,
            ..ClusterState::default()
        };
        let main = message.try_into()?;
        Ok(Self { cluster, main })
    }
}

impl Wire for MachineMeta {
    fn write(&self, buffer: &mut Vec<u8>) {
        put(&MetaMessage::from(self), buffer);
        buffer.extend_from_slice(&self.unknown.0);
    }

    fn read(bytes: Bytes) -> Result<Self, WireError> {
        Ok(Self {
            unknown: unknown_fields(bytes.clone(), MetaMessage::LAST_FIELD)?,
            ..take::<MetaMessage>(bytes)?.try_into()?
        })
    }
}

impl From<&MachineMeta> for MetaMessage {
    fn from(meta: &MachineMeta) -> Self {
        Self {
            clock_ms: meta.time.wall_ms,
            steady_ms: meta.time.steady_ms,
            active: meta.active.as_deref().map(Into::into),
            history: meta.history.iter().map(Into::into).collect(),
            state_since: meta.state_since,
            set_back_at: meta.set_back_at,
            paused_ms: meta.paused_ms,
            previous: meta.previous.as_deref().map(Into::into),
            commands: meta.commands,
            ticks: meta.ticks,
            empty_at: meta.empty_at,
            older: meta.older.iter().map(Into::into).collect(),
            cause: meta.cause as u32,
            restored: meta.restored,
            rules: meta.rules.values().cloned().collect(),
            abandoned: meta
                .abandoned
                .map(|module| Bytes::copy_from_slice(&module.0)),
            kept_replies: meta.kept_replies.as_ref().map(|kept| KeptRepliesMessage {
                replies: kept.replies.to_messages(),
                keys: kept.replies.bare_keys(),
                until_ms: kept.until_ms,
            }),
            replies: meta.replies.to_messages(),
            keys: meta.replies.bare_keys(),
            digest: Bytes::copy_from_slice(&meta.digest.0),
            marks: meta.marks.iter().map(Into::into).collect(),
            ..Self::default()
        }
    }
}

impl TryFrom<MetaMessage> for MachineMeta {
    type Error = WireError;

    fn try_from(message: MetaMessage) -> Result<Self, WireError> {
        let history = message.history.into_iter().map(ActiveModule::try_from);
        let marks = message.marks.into_iter().map(Mark::try_from);
        let active = message.active.map(ActiveModule::try_from).transpose()?;
        let previous = message.previous.map(KeptState::try_from).transpose()?;
        let older = message.older.into_iter().map(KeptState::try_from);
        let abandoned = message
            .abandoned
            .map(|module| array(&module, "a module id").map(ModuleId));
        let kept_replies = message.kept_replies.map(|kept| {
            let (replies, until_ms) = (KnownReplies::read(kept.replies, &kept.keys), kept.until_ms);
            replies.map(|replies| KeptReplies { replies, until_ms })
        });
        Ok(Self {
            applied: None,
            empty_at: message.empty_at,
            older: Arc::new(older.collect::<Result<_, _>>()?),
            cause: read_cause(message.cause)?,
            restored: message.restored,
            rules: Arc::new(
                message
                    .rules
                    .into_iter()
                    .map(|rule| (rule.name.clone(), rule))
                    .collect(),
            ),
            abandoned: abandoned.transpose()?,
            ticks: message.ticks,
            kept_replies: kept_replies.transpose()?,
            time: Time {
                wall_ms: message.clock_ms,
                steady_ms: message.steady_ms,
            },
            active: active.map(Arc::new),
            history: Arc::new(history.collect::<Result<_, _>>()?),
            state_since: message.state_since,
            set_back_at: message.set_back_at,
            paused_ms: message.paused_ms,
            previous: previous.map(Arc::new),
            commands: message.commands,
            replies: KnownReplies::read(message.replies, &message.keys)?,
            digest: StateDigest(array(&message.digest, "a digest")?),
            marks: Arc::new(marks.collect::<Result<_, _>>()?),
            unknown: UnknownFields::default(),
        })
    }
}

impl From<&ActiveModule> for ActiveMessage {
    fn from(active: &ActiveModule) -> Self {
        let Description {
            name,
            version,
            schema,
            reads_schemas,
            protocols,
            stored,
        } = active.description.clone();
        Self {
            module: Bytes::copy_from_slice(&active.module.0),
            description: Some(DescriptionMessage {
                name,
                version,
                schema,
                reads_schemas,
                protocols,
                stored,
            }),
            limits: Some((&active.limits).into()),
            fingerprint: Bytes::copy_from_slice(&active.fingerprint),
            since: active.since,
            time_ms: active.time_ms,
            user: active.user.clone(),
            secret: active.secret.as_ref().map(secret_bytes),
            extras: active.extras.if_any(),
        }
    }
}

impl TryFrom<ActiveMessage> for ActiveModule {
    type Error = WireError;

    fn try_from(message: ActiveMessage) -> Result<Self, WireError> {
        let description = message.description.unwrap_or_default();
        let limits = message.limits.ok_or(WireError::Missing("limits"))?;
        Ok(Self {
            module: ModuleId(array(&message.module, "a module id")?),
            description: Description {
                name: description.name,
                version: description.version,
                schema: description.schema,
                reads_schemas: description.reads_schemas,
                protocols: description.protocols,
                stored: description.stored,
            },
            limits: limits.into(),
            fingerprint: array(&message.fingerprint, "a fingerprint")?,
            since: message.since,
            time_ms: message.time_ms,
            user: message.user,
            secret: read_secret(message.secret)?,
            extras: message.extras.unwrap_or_default(),
        })
    }
}

impl From<&KeptState> for KeptMessage {
    fn from(previous: &KeptState) -> Self {
        Self {
            active: Some((&previous.active).into()),
            until: previous.until,
            bytes: previous.bytes,
            commands: previous.commands,
            ticks: previous.ticks,
            is_in_map: previous.is_in_map(),
            retired_at: previous
                .data_id()
                .filter(|_| previous.place != Place::Saved),
            cause: previous.cause as u32,
            time_ms: previous.time_ms,
            ends_ms: previous.ends_ms,
            origins: previous.origins.clone(),
            was_empty: previous.was_empty,
        }
    }
}

impl TryFrom<KeptMessage> for KeptState {
    type Error = WireError;

    fn try_from(message: KeptMessage) -> Result<Self, WireError> {
        let active = message.active.ok_or(WireError::Missing("a module"))?;
        Ok(Self {
            active: active.try_into()?,
            until: message.until,
            bytes: message.bytes,
            commands: message.commands,
            place: match message.retired_at {
                Some(index) => Place::Retired(index),
                None if message.is_in_map => Place::Map,
                None => Place::Saved,
            },
            cause: read_cause(message.cause)?,
            time_ms: message.time_ms,
            ends_ms: message.ends_ms,
            origins: message.origins,
            was_empty: message.was_empty,
            ticks: message.ticks,
        })
    }
}
