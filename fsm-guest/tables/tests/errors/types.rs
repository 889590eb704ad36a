use rkv_tables::prelude::*;

#[table(a)]
struct ListKey { #[key] id: Vec<u8> }

#[table(b)]
struct Row { #[key] show: u32, #[key] seat: String }

struct S;

#[service(tables(Row))]
impl S {
    pub fn half(db: &Db) -> Result<Row> { db.require(1_u32) }
}

struct Plain;

#[service(tables(S))]
impl Plain {
    pub fn count(_: &Db) -> u8 { 1 }
}

#[data]
#[serde(untagged)]
enum Either { Number(u8), Text(String) }

fn main() {}
