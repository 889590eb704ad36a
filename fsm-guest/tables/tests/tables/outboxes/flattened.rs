//! Data with a flattened `Option`, which plain serde reads as `None` after any error.

use super::operator::import_error;
use super::*;
use crate::refusal;

#[test]
fn a_flattened_option_does_not_swallow_the_fields_of_a_message() {
    #[data]
    struct Cents {
        cents: u32,
    }

    #[data]
    struct Money {
        cents: u32,
        currency: String,
    }

    #[data]
    struct Before {
        #[serde(flatten)]
        price: Option<Cents>,
    }

    #[data]
    struct After {
        #[serde(flatten)]
        price: Option<Money>,
    }

    asking!(First, Before);
    asking!(Second, After);

    let mut test = Test::<First>::new();
    test.run(|tx| {
        tx.send(
            First::PAY,
            &Before {
                price: Some(Cents { cents: 5 }),
            },
        )
    })
    .unwrap();
    refusal::<Second>(&test).assert_contains("`cents`");
    let error = |data: Value| import_error(&mut Test::<Second>::new(), &data).to_string();
    error(json!({"cents": 5})).assert_contains("`cents`");
    error(json!({"cents": -5, "currency": "EUR"})).assert_contains("`cents`");
    assert_eq!(error(json!({"cents": 5, "currency": "EUR"})), "null");
}

#[test]
fn a_flattened_option_can_be_added_and_skip_a_field() {
    #[data]
    struct Tags {
        owner: u8,
        #[serde(default)]
        tags: Vec<u8>,
    }

    mod skipping {
        #[rkv_tables::data]
        pub struct Tags {
            owner: u8,
            #[serde(default, skip_serializing_if = "Vec::is_empty")]
            tags: Vec<u8>,
        }
    }

    #[data]
    struct Plain {
        id: u8,
    }

    #[data]
    struct With<T> {
        id: u8,
        #[serde(flatten)]
        tags: Option<T>,
    }

    asking!(First, Plain);
    asking!(Second, With<Tags>);
    asking!(Last, With<skipping::Tags>);

    let mut first = Test::<First>::new();
    first
        .run(|tx| tx.send(First::PAY, &Plain { id: 1 }))
        .unwrap();
    let mut second = first.activate::<Second>().unwrap();
    let tags = Some(Tags {
        owner: 1,
        tags: vec![],
    });
    second
        .run(|tx| tx.send(Second::PAY, &With { id: 2, tags }))
        .unwrap();
    second.activate::<Last>().unwrap();
}

#[test]
fn a_reply_with_a_wrong_value_in_a_flattened_option_is_refused() {
    use crate::flattened_values::{Address, With};

    struct Asking;

    #[service(outboxes(pay(data = u8, reply = Self::paid)))]
    impl Asking {
        fn paid(_: &mut Tx, _: u8, reply: With<Address>) -> Result<()> {
            refuse(100, format!("has an address: {}", reply.it.is_some()))
        }
    }

    for (reply, expected) in [
        (json!({"id": 1, "unknown": 1}), "has an address: false"),
        (json!({"id": 1, "email": "a@b"}), "has an address: true"),
        (
            json!({"id": 1, "email": "a"}),
            "the reply: `email` would be lost",
        ),
    ] {
        let mut test = Test::<Asking>::new();
        test.run(|tx| tx.send(Asking::PAY, &1)).unwrap();
        let receipt = &take(&mut test, "pay")[0]["receipt"];
        let messages = json!({"messages": [{"receipt": receipt, "reply": reply}]});
        let answer = format!("{:?}", test.call("pay_ack", messages));
        assert!(answer.contains(expected), "{answer}");
    }
}

#[test]
fn a_reply_with_an_incomplete_option_is_not_read_as_another_variant() {
    struct Asking;

    #[service(outboxes(pay(data = u8, reply = Self::paid)))]
    impl Asking {
        fn paid(_: &mut Tx, _: u8, _: crate::flattened_calls::Change) -> Result<()> {
            Ok(())
        }
    }

    let mut test = Test::<Asking>::new();
    test.run(|tx| tx.send(Asking::PAY, &1)).unwrap();
    let receipt = &take(&mut test, "pay")[0]["receipt"];
    let messages = json!({"messages": [{"receipt": receipt, "reply": {"id": 1, "name": "a"}}]});
    let answer = format!("{:?}", test.call("pay_ack", messages));
    answer.assert_contains("`name` would be lost");
}

#[test]
fn verify_finds_a_message_that_the_activation_has_not_read() {
    macro_rules! with_address {
        ($module:ident, $text:ty) => {
            mod $module {
                type Text = $text;

                #[rkv_tables::data]
                pub struct Letter {
                    pub to: Text,
                }
            }
        };
    }
    with_address!(lenient, String);
    with_address!(strict, crate::readable::Email);
    asking!(Lenient, lenient::Letter);
    asking!(Strict, strict::Letter);

    let mut test = Test::<Lenient>::new();
    let mut letters = std::iter::repeat_n("a@b", 1_000).chain(["a"]);
    let send = |tx: &mut Tx, to: &str| tx.send(Lenient::PAY, &lenient::Letter { to: to.into() });
    test.run(|tx| letters.try_for_each(|to| send(tx, to)))
        .unwrap();
    let mut test = test.activate::<Strict>().unwrap();
    let (mut faults, mut query) = (Vec::new(), json!({"verify": {"table": "pay"}}));
    loop {
        let page = crate::inquire(&mut test, query.clone());
        faults.extend(
            page["faults"]
                .as_array()
                .unwrap()
                .iter()
                .map(Value::to_string),
        );
        if page["after"].is_null() {
            break;
        }
        query["verify"]["after"] = page["after"].clone();
    }
    assert!(
        matches!(&faults[..], [one] if one.contains("[1001] of pay cannot take a reply")),
        "{faults:?}"
    );
}
