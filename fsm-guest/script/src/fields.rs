//! Checks the members of an object against declared fields.

use crate::data::{Data, Fault, Members};
use crate::types::{Fields, Origin, Type, listed};

/// The value of each field, or `None` if it is missing.
fn given_fields(
    fields: Fields,
    members: Members,
    origin: Origin,
) -> Result<Vec<Option<Data>>, Fault> {
    let mut given = vec![None; fields.len()];
    for (name, value) in members {
        match fields
            .iter()
            .position(|(own, it)| *own == name || it.alias == Some(&name))
        {
            Some(at) if given[at].is_some() => {
                return Err(Fault::new("is given twice").within(name));
            }
            Some(at) if origin == Origin::Message && fields[at].0 != name => {
                let reason = format!("is the former name of {}", fields[at].0);
                return Err(Fault::new(reason).within(name));
            }
            Some(at) => given[at] = Some(value),
            None if origin == Origin::Stored => {}
            None => {
                let names = listed(fields.iter().map(|it| it.0));
                return Err(
                    Fault::new(format!("unknown field, expected one of: {names}")).within(name),
                );
            }
        }
    }
    Ok(given)
}

pub(crate) fn accept_some_fields(
    fields: Fields,
    members: Members,
    origin: Origin,
) -> Result<Members, Fault> {
    let given = fields.iter().zip(given_fields(fields, members, origin)?);
    let accepted = given.filter_map(|(&(name, own), value)| {
        let value = own.accept(value?, origin).map_err(|it| it.within(name));
        Some(value.map(|it| (name.into(), it)))
    });
    accepted.collect()
}

pub(crate) fn accept_fields(
    fields: Fields,
    mut members: Members,
    origin: Origin,
) -> Result<Members, Fault> {
    // Usually all fields are given in their order, and can stay where they are.
    let is_same = |own: &str, name: &str| std::ptr::eq(own, name) || own == name;
    let mut names = fields.iter().zip(&members);
    if members.len() == fields.len() && names.all(|(own, given)| is_same(own.0, &given.0)) {
        for (&(name, own), member) in fields.iter().zip(&mut members) {
            let value = own.accept(std::mem::take(&mut member.1), origin);
            *member = (name.into(), value.map_err(|error| error.within(name))?);
        }
        return Ok(members);
    }
    let given = given_fields(fields, members, origin)?;
    let field = |(&(name, own), given): (&(&'static str, &Type), Option<Data>)| {
        let value = match (given, &own.default) {
            (Some(value), _) => own.accept(value, origin),
            (None, _) if origin == Origin::Converted => Err(Fault::new(
                "is missing: a conversion returns every field, also those that are null or have a default",
            )),
            (None, Some(default)) => Ok(default.clone()),
            (None, None) if own.is_optional() => Ok(Data::Null),
            (None, None) => Err(Fault::new("is missing")),
        };
        Ok((name.into(), value.map_err(|error| error.within(name))?))
    };
    fields.iter().zip(given).map(field).collect()
}
