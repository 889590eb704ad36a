//! The entry point for the fuzzer, and small files for it and for the tests.

use std::io::Cursor;
use std::sync::Arc;

use prost::Message;
use rkv_auth::{Auth, Kind as AuthKind, NewUser, Permission, ROOT, RoleOfUser, RolePermission};
use rkv_kv_api::etcd::KeyValue;
use rkv_kv_api::snapshot::Kind;

use crate::bolt::Writer;
use crate::error::Result;
use crate::export::take_item;
use crate::schema::{self, Lease, Revision};
use crate::{EtcdFile, Import, users};

/// The smallest pages, so that most mutations hit data.
const PAGE_BYTES: usize = 512;

/// A file is refused with an error on one line, or gives a complete snapshot.
pub fn file(data: &[u8]) {
    let mut data = data.to_vec();
    // Without a checksum, which no mutation would pass.
    data.resize(data.len().next_multiple_of(PAGE_BYTES), 0);
    match items_of(data) {
        Ok(items) if items.is_empty() => {}
        Ok(items) => {
            let Some(Kind::End(end)) = items.last() else {
                panic!("the snapshot has no end");
            };
            assert_eq!(end.keys + end.leases + end.changes + 2, items.len() as u64);
        }
        Err(error) => assert!(!error.to_string().contains('\n'), "{error}"),
    }
}

/// The snapshot that a file is imported as. Empty if the file is not a bbolt database.
pub(crate) fn items_of(file: Vec<u8>) -> Result<Vec<Kind>> {
    let Some(file) = EtcdFile::open(file)? else {
        return Ok(Vec::new());
    };
    file.backup()?;
    let mut items = Vec::new();
    for chunk in Arc::new(Import::of(&file.check(drop)?, None, drop)?).chunks() {
        let chunk = chunk?;
        let mut rest = &chunk[..];
        while let Some(item) = take_item(&mut rest)? {
            items.extend(item.kind);
        }
    }
    Ok(items)
}

/// A revision, a key, and the value and lease of a put.
pub(crate) type Write<'a> = (u64, &'a str, Option<(&'a str, i64)>);

/// A database with these writes and leases, after a compaction at `first`.
pub(crate) fn database(writes: &[Write<'_>], first: u64, leases: &[i64], auth: &Auth) -> Vec<u8> {
    let write = || {
        let mut writer = Writer::new(Cursor::new(Vec::new()), PAGE_BYTES)?;
        for (position, &(main, key, put)) in (0..).zip(writes) {
            let mut kv = KeyValue {
                key: key.into(),
                ..KeyValue::default()
            };
            if let Some((value, lease)) = put {
                (kv.create_revision, kv.mod_revision, kv.version) = (2, main.cast_signed(), 1);
                (kv.value, kv.lease) = (value.into(), lease);
            }
            let revision = Revision {
                main,
                position,
                is_deletion: put.is_none(),
            };
            writer.push(&revision.encode(), kv.encode_to_vec())?;
        }
        writer.end_bucket(schema::KEYS)?;
        for &id in leases {
            let lease = Lease {
                id,
                ttl_seconds: 60,
                remaining_seconds: 0,
            };
            writer.push(&id.to_be_bytes(), lease.encode_to_vec())?;
        }
        writer.end_bucket(schema::LEASES)?;
        writer.push(schema::COMPACTIONS[1], Revision::start_of(first).encode())?;
        writer.end_bucket(schema::META)?;
        users::write(auth, &mut writer)?;
        writer.finish(2)
    };
    write().expect("memory can be written").into_inner()
}

/// The user root, whose password has this hash, and a role with a permission.
pub(crate) fn some_users(hash: &str) -> Auth {
    let permission = Permission {
        kind: 1,
        key: b"a".into(),
        range_end: b"b".into(),
    };
    let (mut auth, root) = (Auth::default(), || ROOT.to_owned());
    for kind in [
        AuthKind::AddRole("writer".to_owned()),
        AuthKind::Grant(RolePermission {
            role: "writer".to_owned(),
            permission: Some(permission),
        }),
        AuthKind::AddUser(NewUser::new(root(), Some(hash.to_owned()))),
        AuthKind::GrantRole(RoleOfUser {
            user: root(),
            role: root(),
        }),
        AuthKind::Enable(false),
    ] {
        auth.apply(kind).expect("a valid change");
    }
    auth
}

/// Valid files.
pub fn seeds() -> Vec<(&'static str, Vec<u8>)> {
    let keys = ["a", "b", "c", "d", "e"];
    let write = |n: u64| {
        (
            n,
            keys[n as usize % 5],
            (!n.is_multiple_of(7)).then_some(("value", 7)),
        )
    };
    let writes: Vec<_> = (2..100).map(write).collect();
    let users = some_users(&format!("$2a$04${}", "a".repeat(53)));
    vec![
        ("empty", database(&[], 1, &[], &Auth::default())),
        ("history", database(&writes, 40, &[7, -7], &users)),
    ]
}
