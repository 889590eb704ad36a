use rkv_tables::prelude::*;

struct S;

#[service]
impl S { pub fn with_self(&self) -> Result<()> { Ok(()) } }

#[service]
impl S { pub fn shared(_: &Tx) -> Result<()> { Ok(()) } }

#[service]
impl S { pub fn borrowed(_: &Db, _name: &str) -> Result<()> { Ok(()) } }

#[service]
impl S { pub fn silent(_: &mut Tx) {} }

#[service]
impl S { pub async fn waiting(_: &Db) -> Result<()> { Ok(()) } }

#[service]
impl S { pub fn pattern(_: &Db, (_a, _b): (u8, u8)) -> Result<()> { Ok(()) } }

#[service(table(S))]
impl S {}

#[service(events(sold))]
impl S {}

#[service(crons(digest("0 24 * * *") = Self::digest))]
impl S {}

fn main() {}
