//! The functions behind `URL`, `URLSearchParams`, `sha256` and `hmacSha256`.

use hmac::{Hmac, KeyInit, Mac};
use rkv_tables::Bytes;
use sha2::{Digest, Sha256};
use url::{Url, form_urlencoded, quirks};

use crate::data::Data;
use crate::engine::{Arguments, Native};
use crate::values::{Thrown, mistake};

pub(crate) const NATIVES: &[(&str, Native)] = &[
    ("parseUrl", parse_url),
    ("changeUrl", change_url),
    ("parseForm", parse_form),
    ("encodeForm", |mut arguments| {
        let text = arguments.text()?;
        Ok(Data::Text(
            form_urlencoded::byte_serialize(text.as_bytes()).collect(),
        ))
    }),
    ("sha256", |mut arguments| {
        Ok(Data::Bytes(Bytes(
            Sha256::digest(bytes(&mut arguments)?).to_vec(),
        )))
    }),
    ("hmacSha256", hmac_sha256),
];

fn bytes(arguments: &mut Arguments) -> Result<Vec<u8>, Thrown> {
    match arguments.data()? {
        Data::Text(text) => Ok(text.into_bytes()),
        Data::Bytes(bytes) => Ok(bytes.0),
        other => mistake(format!(
            "expected a string or a Uint8Array, found {}",
            other.shown()
        )),
    }
}

fn hmac_sha256(mut arguments: Arguments) -> Result<Data, Thrown> {
    let mac =
        Hmac::<Sha256>::new_from_slice(&bytes(&mut arguments)?).expect("a key has any length");
    let mac = mac.chain_update(bytes(&mut arguments)?).finalize();
    Ok(Data::Bytes(Bytes(mac.into_bytes().to_vec())))
}

fn parts(url: &Url) -> Data {
    let parts = [
        ("href", quirks::href(url)),
        ("origin", &quirks::origin(url)),
        ("protocol", quirks::protocol(url)),
        ("username", quirks::username(url)),
        ("password", quirks::password(url)),
        ("host", quirks::host(url)),
        ("hostname", quirks::hostname(url)),
        ("port", quirks::port(url)),
        ("pathname", quirks::pathname(url)),
        ("search", quirks::search(url)),
        ("hash", quirks::hash(url)),
    ];
    Data::object(parts.map(|(name, text)| (name, Data::Text(text.to_owned()))))
}

/// Takes a text, and a base or null. Returns the parts, or null.
fn parse_url(mut arguments: Arguments) -> Result<Data, Thrown> {
    let text = arguments.text()?;
    let parsed = match arguments.data()? {
        Data::Text(base) => Url::parse(&base).and_then(|it| it.join(&text)),
        _ => Url::parse(&text),
    };
    Ok(parsed.map_or(Data::Null, |it| parts(&it)))
}

/// Takes a URL, the name of a part and its new value. Returns the parts, or null.
fn change_url(mut arguments: Arguments) -> Result<Data, Thrown> {
    let (href, part, value) = (arguments.text()?, arguments.text()?, arguments.text()?);
    let Ok(mut url) = Url::parse(if part == "href" { &value } else { &href }) else {
        return Ok(Data::Null);
    };
    // The standard says that these ignore a wrong value.
    match &*part {
        "protocol" => _ = quirks::set_protocol(&mut url, &value),
        "username" => _ = quirks::set_username(&mut url, &value),
        "password" => _ = quirks::set_password(&mut url, &value),
        "host" => _ = quirks::set_host(&mut url, &value),
        "hostname" => _ = quirks::set_hostname(&mut url, &value),
        "port" => _ = quirks::set_port(&mut url, &value),
        "pathname" => quirks::set_pathname(&mut url, &value),
        "search" => quirks::set_search(&mut url, &value),
        "hash" => quirks::set_hash(&mut url, &value),
        _ => {}
    }
    Ok(parts(&url))
}

fn parse_form(mut arguments: Arguments) -> Result<Data, Thrown> {
    let text = arguments.text()?;
    let pairs = form_urlencoded::parse(text.as_bytes()).into_owned();
    let pairs = pairs.map(|(name, value)| Data::List(vec![Data::Text(name), Data::Text(value)]));
    Ok(Data::List(pairs.collect()))
}
