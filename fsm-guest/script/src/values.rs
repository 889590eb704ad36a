//! Converts between the values of JavaScript and [`Data`].

use std::borrow::Cow;

use rkv_tables::{Bytes, Failure, Timestamp};
use rquickjs::convert::List;
use rquickjs::object::Property;
use rquickjs::{
    Array, Atom, BigInt, Coerced, Ctx, Function, IntoJs, Object, Type, TypedArray, Value,
};

use crate::data::{Data, Fault, MAX_DEPTH, MAX_SAFE, Magnitude, Members};
use crate::names::Names;

/// The private fields, getters and inherited properties of an instance would be lost.
const INSTANCE: &str = "an instance of a class is not data: convert it to a plain object or array";

pub(crate) type Js = Value<'static>;

/// An error on its way into or out of JavaScript.
#[derive(Debug)]
pub(crate) enum Thrown {
    Refusal(Failure),
    /// A mistake of the author. It becomes a `TypeError`, whose stack has the author's line.
    Mistake(Fault),
    /// Usually an exception that is pending in the engine.
    Engine(rquickjs::Error),
}

impl Thrown {
    pub(crate) fn within(self, step: impl std::fmt::Display) -> Self {
        match self {
            Self::Mistake(fault) => Self::Mistake(fault.within(step)),
            other => other,
        }
    }
}

impl From<Failure> for Thrown {
    fn from(failure: Failure) -> Self {
        Self::Refusal(failure)
    }
}

impl From<Fault> for Thrown {
    fn from(fault: Fault) -> Self {
        Self::Mistake(fault)
    }
}

impl From<rquickjs::Error> for Thrown {
    fn from(error: rquickjs::Error) -> Self {
        match error {
            rquickjs::Error::Utf8(_) => {
                Fault::new("a string has half of a surrogate pair: use `toWellFormed()`").into()
            }
            error => Self::Engine(error),
        }
    }
}

pub(crate) fn mistake<T>(reason: impl Into<String>) -> Result<T, Thrown> {
    Err(Fault::new(reason).into())
}

/// The converter, with the exports of the SDK's module `runtime.ts`.
#[derive(Debug)]
pub(crate) struct Values {
    pub(crate) context: Ctx<'static>,
    pub(crate) runtime: Object<'static>,
    pub(crate) names: Names,
    object_prototype: Option<Object<'static>>,
    array_prototype: Option<Object<'static>>,
}

impl Values {
    pub(crate) fn new(runtime: Object<'static>) -> rquickjs::Result<Self> {
        let context = runtime.ctx().clone();
        let object_prototype = Object::new(context.clone())?.get_prototype();
        let array_prototype = Array::new(context.clone())?.as_object().get_prototype();
        Ok(Self {
            array_prototype,
            context,
            runtime,
            names: Names::default(),
            object_prototype,
        })
    }

    pub(crate) fn export(&self, name: &str) -> rquickjs::Result<Function<'static>> {
        self.runtime.get(name)
    }

    pub(crate) fn to_js(&self, data: &Data) -> rquickjs::Result<Js> {
        let context = &self.context;
        match data {
            Data::Null => Ok(Value::new_null(context.clone())),
            Data::Bool(value) => value.into_js(context),
            Data::Int(number) => Ok(Value::new_number(context.clone(), *number as f64)),
            Data::Big(..) => match data.small() {
                Some(number) => Ok(BigInt::from_i64(context.clone(), number)?.into_value()),
                None => self
                    .export("bigintOf")?
                    .call((&*String::from_utf8_lossy(&data.json()),)),
            },
            Data::Float(number) => Ok(Value::new_float(context.clone(), *number)),
            Data::Text(text) => text.as_str().into_js(context),
            Data::Time(time) => self.export("dateOf")?.call((time.unix_ms() as f64,)),
            Data::Decimal(number) => self.export("decimalOf")?.call((number.to_string(),)),
            Data::Bytes(bytes) => {
                Ok(TypedArray::<u8>::new_copy(context.clone(), &bytes.0)?.into_value())
            }
            Data::List(items) => {
                let array = Array::new(context.clone())?;
                for (at, item) in items.iter().enumerate() {
                    array.set(at, self.to_js(item)?)?;
                }
                Ok(array.into_value())
            }
            Data::Object(members) => self.fill(Object::new(context.clone())?, members),
            Data::Record(members) => self.fill(Object::new_proto(context.clone(), None)?, members),
        }
    }

    /// Defines the properties, because an assignment to `__proto__` would set the prototype.
    fn fill(&self, object: Object<'static>, members: &Members) -> rquickjs::Result<Js> {
        for (name, value) in members {
            let property = Property::from(self.to_js(value)?);
            let property = property.writable().enumerable().configurable();
            object.prop(self.names.atom_of(&self.context, name)?, property)?;
        }
        Ok(object.into_value())
    }

    /// Reads a value without a type. Refuses all that JSON would change or leave out, except properties that are `undefined`.
    pub(crate) fn to_data(&self, value: &Js) -> Result<Data, Thrown> {
        self.read(value, 0)
    }

    fn read(&self, value: &Js, depth: usize) -> Result<Data, Thrown> {
        match value.type_of() {
            Type::Undefined | Type::Null => Ok(Data::Null),
            Type::Bool => Ok(Data::Bool(value.get()?)),
            Type::Int | Type::Float => match value.get::<f64>()? {
                number if !number.is_finite() => {
                    mistake(format!("{number} is not a finite number"))
                }
                number if number.fract() == 0.0 && number.abs() <= MAX_SAFE as f64 => {
                    Ok(Data::Int(number as i64))
                }
                number => Ok(Data::Float(number)),
            },
            Type::String => Ok(Data::Text(value.get()?)),
            Type::BigInt => self.read_bigint(value),
            Type::Array | Type::Object if depth >= MAX_DEPTH => Err(Fault::too_deep().into()),
            Type::Array => {
                let array: Array<'static> = value.get()?;
                if array.as_object().get_prototype() != self.array_prototype {
                    return mistake(INSTANCE);
                }
                let item = |(at, item): (usize, rquickjs::Result<Js>)| {
                    self.read(&item?, depth + 1)
                        .map_err(|error| error.within(at))
                };
                array
                    .iter()
                    .enumerate()
                    .map(item)
                    .collect::<Result<_, _>>()
                    .map(Data::List)
            }
            Type::Object if !value.is_proxy() => self.read_object(&value.get()?, depth),
            Type::Exception => mistake("an Error is not data: throw it, or use its message"),
            other => mistake(format!("a {other} is not data")),
        }
    }

    fn read_bigint(&self, value: &Js) -> Result<Data, Thrown> {
        // `to_i64` drops the higher bits. Values are equal by their bits, so only a bigint without an allocation passes.
        let low = value.get::<BigInt<'static>>()?.to_i64()?;
        if BigInt::from_i64(self.context.clone(), low)?.as_value() == value {
            return Ok(Data::Big(low < 0, Magnitude(low.unsigned_abs().into())));
        }
        let big = Data::big(&value.get::<Coerced<String>>()?);
        Ok(big.ok_or_else(Fault::too_large)?)
    }

    fn read_object(&self, object: &Object<'static>, depth: usize) -> Result<Data, Thrown> {
        let prototype = object.get_prototype();
        if prototype.is_some() && prototype != self.object_prototype {
            return self.read_instance(object);
        }
        let properties = object.props::<Atom<'static>, Js>();
        let mut members = Members::with_capacity(properties.len());
        for property in properties {
            let (name, value) = property?;
            if !value.is_undefined() {
                let name = match self.names.text_of(&name) {
                    Some(declared) => Cow::Borrowed(declared),
                    None => Cow::Owned(name.to_string()?),
                };
                let value = self
                    .read(&value, depth + 1)
                    .map_err(|error| error.within(&name))?;
                members.push((name, value));
            }
        }
        Ok(Data::Object(members))
    }

    fn read_instance(&self, object: &Object<'static>) -> Result<Data, Thrown> {
        let List::<(String, Js)>((class, content)) =
            self.export("unwrap")?.call((object.clone(),))?;
        match &*class {
            "Decimal" => Ok(Data::Decimal(
                content.get::<String>()?.parse().map_err(Fault::new)?,
            )),
            "Date" => {
                let ms = Some(content.get::<f64>()?).filter(|it| it.is_finite());
                let time = ms.and_then(|ms| Timestamp::from_unix_ms(ms as i64));
                time.map_or_else(
                    || mistake("the date is invalid, or outside of the years 0 to 9999"),
                    |it| Ok(Data::Time(it)),
                )
            }
            "Uint8Array" => {
                let array: TypedArray<'static, u8> = content.get()?;
                #[expect(unsafe_code, reason = "the engine owns the bytes")]
                // SAFETY: The bytes are copied before any JavaScript can run and change them.
                let bytes = unsafe { array.as_bytes() }.unwrap_or_default().to_vec();
                Ok(Data::Bytes(Bytes(bytes)))
            }
            "Rows" => mistake("rows are read on demand: call `toArray()` or `page(..)`"),
            "Object" => mistake(INSTANCE),
            _ => mistake(format!(
                "a {class} is not data: convert it to an array or a plain object"
            )),
        }
    }
}
