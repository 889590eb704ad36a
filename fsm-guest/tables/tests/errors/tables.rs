use rkv_tables::prelude::*;

#[table(a)]
struct FloatKey { #[key] price: f64 }

#[table(a)]
struct Float { #[key] id: u8, prices: Vec<f32> }

#[table(a)]
struct NoKey { id: u8 }

#[table]
struct NoName { #[key] id: u8 }

#[table(a)]
struct OptionalKey { #[key] id: Option<u8> }

#[table(a, index(both(id, nmae)))]
struct WrongField { #[key] id: u8, name: String }

#[table(a, index(name))]
struct NoFields { #[key] id: u8, name: String }

#[table(a, indexes)]
struct WrongOption { #[key] id: u8 }

#[table(a)]
struct Twice { #[key] id: u8, #[index] #[unique] name: String }

#[table(a)]
struct NoFunction { #[key] id: u8, #[timer] at: Option<Steady> }

#[table(a)]
struct AlwaysDue { #[key] id: u8, #[timer(end)] at: Steady }

#[table(a)]
struct Skipped { #[key] id: u8, #[serde(skip)] cache: u8 }

#[table(a, from = NoKey)]
struct NoVersion { #[key] id: u8 }

#[table(a)]
enum NoStruct {}

fn main() {}
