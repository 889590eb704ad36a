//! A field of the data that is renamed in several steps, while the outbox takes replies.

use super::operator::{import, import_error};
use super::*;
use crate::refusal;

macro_rules! version {
    ($name:ident, $data:ident { $($field:ident),+ }) => {
        #[data]
        #[derive(Default)]
        struct $data {
            $($field: Option<u32>,)+
        }

        struct $name;
        #[service(outboxes(pay(data = $data, reply = Self::paid)))]
        impl $name {
            pub fn send(tx: &mut Tx) -> Result<()> {
                tx.send(Self::PAY, &<$data>::default())
            }

            fn paid(_: &mut Tx, _: $data, _: String) -> Result<()> {
                Ok(())
            }
        }
    };
}

version!(First, Old { amount });
version!(Second, Both { amount, cents });
version!(
    Third,
    More {
        amount,
        cents,
        note
    }
);
version!(Other, Noted { amount, note });
version!(Last, New { cents });

telling!(Telling, New);

fn with_an_old_message() -> Test<First> {
    let mut first = Test::<First>::new();
    first.run(First::send).unwrap();
    first
}

fn old_data() -> Value {
    json!({"amount": 5})
}

#[test]
fn finishing_a_field_rename_is_refused_while_messages_with_the_old_name_are_pending() {
    let mut second = with_an_old_message().activate::<Second>().unwrap();
    second.run(Second::send).unwrap();
    refusal::<Last>(&second).assert_contains("number 1 has `amount`, and lacks `cents`");
    second.acknowledge("pay", &"paid").unwrap();
    let mut last = second.activate::<Last>().unwrap();

    let error = import_error(&mut last, &old_data()).to_string();
    error.assert_contains("has `amount`, and lacks `cents`");
}

#[test]
fn finishing_a_field_rename_is_refused_while_imported_messages_have_the_old_name() {
    let mut second = Test::<Second>::new();
    import(&mut second, &old_data()).unwrap();
    refusal::<Last>(&second).assert_contains("number 1 has `amount`");

    // Without replies, the rename is only warned about.
    let mut telling = second.activate::<Telling>().unwrap();
    assert_eq!(import_error(&mut telling, &old_data()), Value::Null);
    refusal::<Last>(&telling).assert_contains("number 1 has `amount`");
}

#[test]
fn messages_past_the_first_1000_are_checked_for_field_renames_by_their_declared_types() {
    let mut second = Test::<Second>::new();
    second
        .run(|tx| (0..1_000).try_for_each(|_| Second::send(tx)))
        .unwrap();
    second.activate::<Last>().unwrap();
    let mut first = second.activate::<First>().unwrap();
    first.run(First::send).unwrap();
    refusal::<Last>(&first).assert_contains("may have another field instead of `cents`");
}

#[test]
fn a_rollback_with_pending_messages_is_not_mistaken_for_a_field_rename() {
    let second = with_an_old_message().activate::<Second>().unwrap();
    let mut third = second.activate::<Third>().unwrap();
    third.run(Third::send).unwrap();
    third.activate::<Second>().unwrap();
}

#[test]
fn rename_detection_considers_only_versions_that_have_sent_a_message() {
    let mut second = with_an_old_message().activate::<Second>().unwrap();
    second.activate::<Other>().unwrap();
    second.run(Second::send).unwrap();
    refusal::<Other>(&second).assert_contains("number 2 has `cents`, and lacks `note`");
}

#[test]
fn data_with_a_flattened_map_is_compared_as_a_whole_type_and_a_change_warns() {
    #[data]
    struct Flat {
        id: u32,
        #[serde(flatten)]
        rest: BTreeMap<String, u32>,
    }

    #[data]
    struct Plain {
        id: u32,
    }

    telling!(Open, Flat);
    telling!(Closed, Plain);

    let (mut open, rest) = (Test::<Open>::new(), BTreeMap::new());
    open.send(Open::PAY, &Flat { id: 1, rest });
    let warnings = open.activate::<Closed>().unwrap().warnings();
    warnings.assert_contains("pay.id is required");
}

#[test]
fn an_empty_struct_can_gain_a_field_but_an_option_cannot_become_a_struct() {
    #[data]
    struct Nothing {}

    telling!(Empty, Nothing);

    type Maybe = Option<New>;

    telling!(Optional, Maybe);

    let mut empty = Test::<Empty>::new();
    empty.send(Empty::PAY, &Nothing {});
    empty.activate::<Last>().unwrap();
    let mut optional = Test::<Optional>::new();
    let data = Some(New::default());
    optional.send(Optional::PAY, &data);
    refusal::<Last>(&optional).assert_contains("becomes a plain object");
}
