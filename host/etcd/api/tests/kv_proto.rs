//! `wit/kv.proto` must describe the messages of `rkv_kv_api`: the same fields, with the same names, numbers and types.

use std::collections::BTreeSet;
use std::fmt::Debug;

use prost::encoding::{WireType, encode_key};
use prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Value,
};
use rkv_kv_api::etcd::*;
use rkv_kv_api::snapshot::*;
use rkv_kv_api::*;

/// Above every field number and every code.
const NUMBERS: u32 = 200;

fn pool() -> DescriptorPool {
    let descriptors = include_bytes!(concat!(env!("OUT_DIR"), "/kv.bin"));
    DescriptorPool::decode(&descriptors[..]).expect("descriptors")
}

/// Makes the names of the two languages comparable.
fn plain(text: &str) -> String {
    let text = text
        .replace("r#", "")
        .replace("Some(", "")
        .replace('(', ": ");
    text.replace('_', "").to_lowercase()
}

/// Values of a field, each with the beginning of what Rust prints for it. The numbers tell signed and unsigned apart.
fn samples(field: &FieldDescriptor) -> Vec<(Value, String)> {
    let one = |value, shown: &str| vec![(value, shown.to_owned())];
    match field.kind() {
        Kind::Int64 | Kind::Sint64 => one(Value::I64(-3), "-3"),
        Kind::Uint64 => one(Value::U64(u64::MAX), &u64::MAX.to_string()),
        Kind::Bool => one(Value::Bool(true), "true"),
        Kind::String => one(Value::String("a".into()), "\"a\""),
        Kind::Bytes => one(Value::Bytes(vec![255].into()), "[255]"),
        Kind::Message(kind) => one(
            Value::Message(DynamicMessage::new(kind.clone())),
            kind.name(),
        ),
        Kind::Enum(kind) => {
            let name = |number| match kind.get_value(number) {
                Some(value) => plain(value.name()).replacen(&plain(kind.name()), "", 1),
                None => number.to_string(),
            };
            let numbers = 0..NUMBERS as i32;
            numbers
                .map(|number| (Value::EnumNumber(number), name(number)))
                .collect()
        }
        other => panic!("add a sample of {other:?}"),
    }
}

fn compare<M: Message + Default + Debug>(descriptor: &MessageDescriptor) {
    for field in descriptor.fields() {
        for (value, shown) in samples(&field) {
            let (value, shown) = match field.is_list() {
                true => (Value::List(vec![value]), format!("[{shown}")),
                false => (value, shown),
            };
            let mut message = DynamicMessage::new(descriptor.clone());
            message.set_field(&field, value);
            let bytes = message.encode_to_vec();
            let read = M::decode(&bytes[..])
                .unwrap_or_else(|error| panic!("{}: {error}", field.full_name()));
            assert_eq!(read.encode_to_vec(), bytes, "{}", field.full_name());
            let expected = plain(&format!("{}: {shown}", field.name()));
            assert!(
                plain(&format!("{read:?}")).contains(&expected),
                "no {expected} in {read:?}"
            );
        }
    }
    // A field of Rust's would keep this number, or refuse its type.
    for number in (1..NUMBERS).filter(|number| descriptor.get_field(*number).is_none()) {
        let mut bytes = Vec::new();
        encode_key(number, WireType::Varint, &mut bytes);
        bytes.push(1);
        let is_ignored = M::decode(&bytes[..]).is_ok_and(|read| read.encoded_len() == 0);
        assert!(is_ignored, "{} lacks field {number}", descriptor.name());
    }
}

#[test]
fn the_rust_message_types_match_the_proto_file() {
    let pool = pool();
    let mut left: BTreeSet<String> = pool.all_messages().map(|it| it.name().to_owned()).collect();
    macro_rules! compare {
        ($($name:ident)*) => {$(
            let descriptor = pool.get_message_by_name(concat!("rkv.kv.v2.", stringify!($name)));
            compare::<$name>(&descriptor.expect(stringify!($name)));
            left.remove(stringify!($name));
        )*};
    }
    compare! {
        Command Reply DeletePart DeletedPart EndLease PutAll KeepAlive KeptAlive Add Added HistoryLimits
        Query Answer Changes ChangesAnswer RevisionEvents LeasesQuery LeasesAnswer StatusQuery StatusAnswer
        KeyValue Event ResponseHeader RangeRequest RangeResponse PutRequest PutResponse DeleteRangeRequest
        DeleteRangeResponse Compare RequestOp ResponseOp TxnRequest TxnResponse CompactionRequest
        LeaseGrantRequest LeaseGrantResponse LeaseRevokeRequest LeaseTimeToLiveRequest LeaseTimeToLiveResponse
        Item Header StoredKey StoredRecord StoredLease StoredChange End
    }
    assert!(left.is_empty(), "not compared: {left:?}");
}

#[test]
fn the_rust_refusal_codes_match_the_proto_enum() {
    let refusals = pool()
        .get_enum_by_name("rkv.kv.v2.Refusal")
        .expect("the enum");
    for code in 1..NUMBERS {
        assert_eq!(
            refusals
                .get_value(code as i32)
                .map(|value| plain(value.name())),
            Refusal::from_code(code).map(|refusal| plain(&format!("Refusal{refusal:?}"))),
        );
    }
}
