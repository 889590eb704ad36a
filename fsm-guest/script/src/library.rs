//! The functions behind `Decimal`, `console`, `TextEncoder`, `TextDecoder`, `Math.random`, `crypto`, `setting` and `Refusal`.

use rkv_tables::untyped::with_data;
use rkv_tables::{Bytes, Decimal, log};

use crate::data::{Data, Fault};
use crate::engine::{self, Arguments, Native};
use crate::lend::with_db;
use crate::values::{Thrown, mistake};

pub(crate) const NATIVES: &[(&str, Native)] = &[
    ("decimal", |mut arguments| {
        Ok(Data::Decimal(decimal(&mut arguments)?))
    }),
    ("calculate", calculate),
    ("round", round),
    ("compare", |mut arguments| {
        Ok(Data::Int(
            decimal(&mut arguments)?.cmp(&decimal(&mut arguments)?) as i64,
        ))
    }),
    ("checkRefusal", |mut arguments| {
        let data = arguments.data().map_err(|error| error.within("the data"))?;
        with_data(0, "", &data.json()).map_err(Fault::new)?;
        Ok(Data::Null)
    }),
    ("log", write_log),
    ("setting", |mut arguments| {
        if !engine::is_calling() {
            return mistake("the top level has no settings: call `setting` inside a function");
        }
        Ok(rkv_tables::rkv_fsm::setting(&arguments.text()?).map_or(Data::Null, Data::Text))
    }),
    ("encode", |mut arguments| {
        Ok(Data::Bytes(Bytes(arguments.text()?.into_bytes())))
    }),
    ("decode", decode),
    ("random", |_| with_db(|_| Ok(Data::Float(engine::random())))),
    ("randomBytes", |mut arguments| {
        let count = arguments.number()?;
        with_db(|db| Ok(Data::Bytes(Bytes(db.random_bytes(count)))))
    }),
];

const MAX_PLACES: u32 = 28;

fn decimal(arguments: &mut Arguments) -> Result<Decimal, Thrown> {
    let text = match arguments.data()? {
        Data::Decimal(number) => return Ok(number),
        Data::Text(text) => text,
        integer @ (Data::Int(_) | Data::Big(..)) => integer.shown(),
        other => {
            return mistake(format!(
                "{} is not exact: pass a Decimal, an integer, or a string such as \"19.90\"",
                other.shown()
            ));
        }
    };
    Ok(text.parse().map_err(Fault::new)?)
}

/// Does not use the operators of [`Decimal`], which panic.
fn calculate(mut arguments: Arguments) -> Result<Data, Thrown> {
    let operator = arguments.text()?;
    let mut operand = || {
        let number = decimal(&mut arguments)?
            .to_string()
            .parse::<rust_decimal::Decimal>();
        number.or_else(|error| mistake(error.to_string()))
    };
    let (left, right) = (operand()?, operand()?);
    let result = match &*operator {
        "+" => left.checked_add(right),
        "-" => left.checked_sub(right),
        "*" => left.checked_mul(right),
        _ => left.checked_div(right),
    };
    let result = result.and_then(|result| result.to_string().parse().ok());
    result.map_or_else(
        || {
            mistake(format!(
                "{left} {operator} {right} has no result of at most 28 digits"
            ))
        },
        |it| Ok(Data::Decimal(it)),
    )
}

fn round(mut arguments: Arguments) -> Result<Data, Thrown> {
    match (decimal(&mut arguments)?, arguments.number()?) {
        (number, places @ ..=MAX_PLACES) => Ok(Data::Decimal(number.round(places))),
        _ => mistake(format!("a decimal has at most {MAX_PLACES} places")),
    }
}

fn write_log(mut arguments: Arguments) -> Result<Data, Thrown> {
    let write = match &*arguments.text()? {
        "error" => log::error,
        "warn" => log::warn,
        "debug" => log::debug,
        _ => log::info,
    };
    write(&arguments.text()?);
    Ok(Data::Null)
}

/// Takes the bytes, and whether invalid UTF-8 is an error.
fn decode(mut arguments: Arguments) -> Result<Data, Thrown> {
    match (arguments.data()?, arguments.data()?) {
        (Data::Bytes(bytes), Data::Bool(true)) if str::from_utf8(&bytes).is_err() => {
            mistake("the bytes are not UTF-8")
        }
        (Data::Bytes(bytes), _) => Ok(Data::Text(String::from_utf8_lossy(&bytes).into_owned())),
        _ => mistake("expected a Uint8Array"),
    }
}
