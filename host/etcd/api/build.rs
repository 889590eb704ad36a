//! Generates the services and messages from the `.proto` files.

use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};

use prost::Message;
use protox::prost_reflect::prost_types::FileDescriptorSet;
use protox::prost_reflect::prost_types::field_descriptor_proto::Type;

const FILES: [&str; 3] = ["etcd.proto", "lock.proto", "election.proto"];

/// Messages that are not generated, because `rkv_kv_api` defines them for the store.
const STORE_MESSAGES: [&str; 20] = [
    "mvccpb.KeyValue",
    "mvccpb.Event",
    "etcdserverpb.ResponseHeader",
    "etcdserverpb.RangeRequest",
    "etcdserverpb.RangeResponse",
    "etcdserverpb.PutRequest",
    "etcdserverpb.PutResponse",
    "etcdserverpb.DeleteRangeRequest",
    "etcdserverpb.DeleteRangeResponse",
    "etcdserverpb.RequestOp",
    "etcdserverpb.ResponseOp",
    "etcdserverpb.Compare",
    "etcdserverpb.TxnRequest",
    "etcdserverpb.TxnResponse",
    "etcdserverpb.CompactionRequest",
    "etcdserverpb.LeaseGrantRequest",
    "etcdserverpb.LeaseGrantResponse",
    "etcdserverpb.LeaseRevokeRequest",
    "etcdserverpb.LeaseTimeToLiveRequest",
    "etcdserverpb.LeaseTimeToLiveResponse",
];

/// Declares the events of a `WatchResponse` as bytes, so that all watches share one encoding of each event. The wire
/// format is the same. Reflection and the JSON gateway use the original descriptors.
fn keep_events_encoded(files: &mut FileDescriptorSet) -> Option<()> {
    let mut messages = files
        .file
        .iter_mut()
        .flat_map(|file| &mut file.message_type);
    let response = messages.find(|message| message.name() == "WatchResponse")?;
    let events = response
        .field
        .iter_mut()
        .find(|field| field.name() == "events")?;
    events.set_type(Type::Bytes);
    events.type_name = None;
    Some(())
}

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto");
    let mut files = protox::compile(FILES, ["proto"])?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    fs::write(out.join("descriptors.bin"), files.encode_to_vec())?;
    // For `tests/kv_proto.rs`. As a dev-dependency, protox would be compiled a second time.
    println!("cargo:rerun-if-changed=../../../wit/kv.proto");
    let of_store = protox::compile(["kv.proto"], ["../../../wit"])?;
    fs::write(out.join("kv.bin"), of_store.encode_to_vec())?;
    keep_events_encoded(&mut files).ok_or("WatchResponse.events is missing")?;
    let mut builder = tonic_prost_build::configure()
        .build_transport(false)
        .bytes(".etcdserverpb.WatchResponse.events")
        .codec_path("crate::codec::SmallCodec");
    for name in STORE_MESSAGES {
        let (_, message) = name.split_once('.').unwrap_or_default();
        let path = format!("::rkv_kv_api::etcd::{message}");
        builder = builder.extern_path(format!(".{name}"), path);
    }
    builder = builder.extern_path(".authpb.Permission", "::rkv_auth::Permission");
    builder.compile_fds(files)?;
    Ok(())
}
