//! Generates the services and messages from the `.proto` files.

use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};

use prost::Message;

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

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto");
    let files = protox::compile(FILES, ["proto"])?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    fs::write(out.join("descriptors.bin"), files.encode_to_vec())?;
    let mut builder = tonic_prost_build::configure()
        .build_transport(false)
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
