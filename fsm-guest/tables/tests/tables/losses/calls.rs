//! A flattened `Option` in the arguments of a call, in a reply, and in a row that a call reads or converts.

use super::*;
use crate::outboxes::take;

/// A type without `#[data]`.
#[derive(Serialize, Deserialize, JsonSchema)]
struct Derived {
    to: With<Contact>,
}

struct Keeper;

#[service]
impl Keeper {
    pub fn keep(
        _: &mut Tx,
        tagged: Option<With<Tagged>>,
        external: Option<With<External>>,
        #[serde(flatten)] contact: Option<Contact>,
    ) -> Result<bool> {
        Ok(tagged.is_some() || external.is_some() || contact.is_some())
    }

    pub fn send(_: &mut Tx, to: With<Address>) -> Result<bool> {
        Ok(to.inner.is_some())
    }

    pub fn visit(_: &mut Tx, place: Place) -> Result<bool> {
        Ok(matches!(place, Place::Exact { .. }))
    }

    pub fn mail(
        _: &mut Tx,
        #[serde(flatten)] to: Tagged,
        #[serde(flatten)] copy: Option<Place>,
    ) -> Result<bool> {
        Ok(matches!(to, Tagged::Mail { .. }) && copy.is_some())
    }

    pub fn change(_: &mut Tx, it: Change) -> Result<bool> {
        Ok(matches!(it, Change::Delete { .. }))
    }

    pub fn sign(
        _: &mut Tx,
        #[serde(flatten)] party: Party,
        #[serde(flatten)] contact: Option<Contact>,
    ) -> Result<bool> {
        Ok(matches!(party, Party::Firm) && contact.is_none())
    }

    pub fn forward(_: &mut Tx, order: Derived) -> Result<bool> {
        Ok(order.to.inner.is_some())
    }
}

#[test]
fn a_call_is_refused_if_deserialization_would_drop_part_of_an_argument() {
    let mut test = Test::<Keeper>::new();
    let mut call = |name: &str, arguments: &str| test.apply(format!(r#"{{"{name}":{arguments}}}"#));
    call("keep", r#"{"external":{"id":1,"Post":"a"}}"#).unwrap();
    call("sign", r#"{"kind":"Person","name":"a"}"#).unwrap();
    let with_copy = call("mail", r#"{"kind":"Mail","email":"a@b","town":"a"}"#);
    let exact = call("visit", r#"{"place":{"town":"a","zip":1}}"#);
    assert_eq!([with_copy.unwrap(), exact.unwrap()], [b"true", b"true"]);

    let mut loses = |name, arguments, path: &str| {
        call(name, arguments).assert_refused(&format!("{path}` would be lost"));
    };
    loses(
        "keep",
        r#"{"tagged":{"id":1,"kind":"Mial"}}"#,
        "`tagged.kind",
    );
    loses(
        "keep",
        r#"{"tagged":{"email":"a@b","id":1}}"#,
        "`tagged.email",
    );
    loses("keep", r#"{"name":"a"}"#, "name");
    let two_variants = r#"{"external":{"id":1,"Post":"a","Mail":"a@b"}}"#;
    loses("keep", two_variants, "`external.Mail");
    loses("change", r#"{"it":{"id":1,"name":"a"}}"#, "name");
    loses("change", r#"{"it":{"id":1,"name":"a","email":"a"}}"#, "");
    loses("mail", r#"{"kind":"Mail","email":"a@b","town":1}"#, "`town");
    loses("send", r#"{"to":{"id":1,"email":"a"}}"#, "`to.email");
    let without_data = r#"{"order":{"to":{"id":1,"email":"a@b"}}}"#;
    loses("forward", without_data, "`order.to.email");

    call("keep", r#"{"external":{"Mial":"a@b","id":1}}"#).assert_refused("`external.Mial`");
    call("sign", r#"{"kind":"Firm","name":"a"}"#).assert_refused("`name`");
    call("mail", r#"{"kind":"Mail","email":"a@b","twon":"a"}"#)
        .assert_refused("unknown field `twon`");
    call("visit", r#"{"place":{"town":"a","zip":"1"}}"#).assert_refused("`place.zip`");
    call("visit", r#"{"place":{"town":"a","zip":-1}}"#).assert_refused("`place.zip`");
}

/// The versions differ only in the target of a type alias, which an activation cannot see.
macro_rules! with_address {
    ($module:ident $(($($options:tt)*))?, $text:ty; $($items:item)*) => {
        version!($module $(($($options)*))? { #[key] pub id: u32, #[serde(alias = "former")] pub all: Vec<Outer> }
            type Text = $text;
            #[data] #[derive(Debug, Clone, PartialEq)] #[serde(untagged)]
            pub enum Address { Mail { email: Text } }
            $($items)*
        );
    };
}

#[test]
fn activation_conversion_and_import_detect_a_field_dropped_by_a_plain_serde_type() {
    macro_rules! derived {
        ($module:ident, $text:ty) => {
            with_address!($module, $text;
                #[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
                pub struct Outer { #[serde(flatten)] it: Option<Address> }
            );
        };
    }
    derived!(lenient, String);
    derived!(strict, Email);
    let row = |id| json!({"id": id, "all": [{}, {"email": if id < 2 { "a@b" } else { "a" }}]});
    let last_is_wrong = lenient::V::with_json((0..=2).map(row));
    objection::<strict::V>(&last_is_wrong).assert_contains("`former.1.email` would be lost");

    macro_rules! converted {
        ($module:ident, $($serialize:path)?) => {
            with_address!($module (version = 2, from = Old), Email;
                #[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
                pub struct Outer { #[serde(flatten)] it: Option<Address> }
                #[derive(Deserialize, JsonSchema, $($serialize)?)]
                pub struct Old { id: u32, #[serde(rename = "former")] all: Vec<Outer> }
                conversion!(|old| Self { id: old.id, all: old.all });
            );
            objection::<$module::V>(&last_is_wrong).assert_contains(".1.email` would be lost");
        };
    }
    converted!(with_serialize, Serialize);
    converted!(without_serialize,);

    version!(moved (version = 2, from = Old) { #[key] pub id: u32, pub lengths: Vec<usize> }
        #[derive(Deserialize, JsonSchema)]
        pub struct Old { id: u32, #[serde(rename = "former")] all: Vec<Outer> }
        #[derive(Deserialize, JsonSchema)]
        pub struct Outer { #[serde(flatten)] it: Option<Mail> }
        #[derive(Deserialize, JsonSchema)] #[serde(untagged)]
        pub enum Mail { Mail { email: Email } }
        conversion!(|old| {
            let mails = old.all.into_iter().filter_map(|outer| outer.it);
            Self { id: old.id, lengths: mails.map(|Mail::Mail { email }| json!(email).to_string().len()).collect() }
        });
    );
    let stored = |last: &str| {
        let row = json!({"id": 1, "all": [{"email": "a@b"}, {}, {"email": last}]});
        lenient::V::with_json([row])
    };
    stored("c@d").activate::<moved::V>().unwrap();
    objection::<moved::V>(&stored("c")).assert_contains(".email` would be lost");

    let mut test = importing(Test::<strict::V>::new());
    let mut put = |email| import(&mut test, json!({"id": 1, "all": [{"email": email}]}));
    put("a@b").unwrap();
    put("a").assert_refused("`all.0.email` would be lost");
}

#[test]
fn a_write_is_refused_if_a_flattened_field_is_read_back_as_another_value() {
    version!(shared { #[key] pub id: u8, pub all: Vec<Outer> }
        #[data] #[derive(Debug, Clone, PartialEq)] #[serde(untagged)]
        pub enum Outer {
            Two { two: (), #[serde(flatten)] first: Option<Name>, #[serde(flatten)] second: Option<Name> },
            Optional { optional: (), #[serde(flatten, skip_serializing_if = "Option::is_none")] it: Option<Nick> },
            Open { open: (), #[serde(flatten)] nick: Nick, #[serde(flatten)] rest: BTreeMap<String, String> },
        }
        #[data] #[derive(Debug, Clone, PartialEq)] pub struct Name { pub name: u8 }
        #[data] #[derive(Debug, Default, Clone, PartialEq)]
        pub struct Nick { #[serde(skip_serializing_if = "Option::is_none")] nick: Option<String> }
    );
    use shared::{Item, Name, Nick, Outer};
    let mut test = Test::<shared::V>::new();
    let mut put = |outer| {
        let all = vec![outer];
        test.run(|tx| tx.put(&Item { id: 1, all }))
    };
    let two = |first, second| Outer::Two {
        two: (),
        first,
        second,
    };
    let open = |key: &str| Outer::Open {
        open: (),
        nick: Nick::default(),
        rest: [(key.to_owned(), String::new())].into(),
    };
    put(two(Some(Name { name: 1 }), None)).unwrap();
    put(open("other")).unwrap();
    let as_some = "`None` would be read as `Some`";
    put(two(None, Some(Name { name: 1 }))).assert_refused(as_some);
    let (optional, it) = ((), None);
    put(Outer::Optional { optional, it }).assert_refused(as_some);
    put(open("nick")).assert_refused("would be read into another field");
}

#[test]
fn a_reply_with_a_wrong_value_in_a_flattened_option_is_refused() {
    struct Asking;

    #[service(outboxes(pay(data = u8, reply = Self::paid), edit(data = u8, reply = Self::edited)))]
    impl Asking {
        fn paid(_: &mut Tx, _: u8, reply: With<Address>) -> Result<()> {
            refuse(100, format!("has an address: {}", reply.inner.is_some()))
        }

        fn edited(_: &mut Tx, _: u8, _: Change) -> Result<()> {
            Ok(())
        }
    }

    let answer = |outbox: &str, reply: Value| {
        let mut test = Test::<Asking>::new();
        let sent = test.run(|tx| tx.send(Asking::PAY, &1).and(tx.send(Asking::EDIT, &1)));
        sent.unwrap();
        let receipt = &take(&mut test, outbox)[0]["receipt"];
        let messages = json!({"messages": [{"receipt": receipt, "reply": reply}]});
        format!("{:?}", test.call(&format!("{outbox}_ack"), messages))
    };
    answer("pay", json!({"id": 1, "unknown": 1})).assert_contains("has an address: false");
    answer("pay", json!({"id": 1, "email": "a@b"})).assert_contains("has an address: true");
    let wrong = answer("pay", json!({"id": 1, "email": "a"}));
    wrong.assert_contains("the reply: `email` would be lost");
    // An incomplete `Option` must not turn the reply into the next variant.
    answer("edit", json!({"id": 1, "name": "a"})).assert_contains("`name` would be lost");
}
