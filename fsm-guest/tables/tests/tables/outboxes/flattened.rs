//! Data with a flattened `Option`, which plain serde reads as `None` after any error.

use super::operator::import_error;
use super::*;
use crate::refusal;

#[test]
fn a_version_or_import_is_refused_if_a_flattened_option_would_drop_message_fields() {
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
    let price = Some(Cents { cents: 5 });
    test.send(First::PAY, &Before { price });
    refusal::<Second>(&test).assert_contains("`cents`");
    let error = |data: Value| import_error(&mut Test::<Second>::new(), &data).to_string();
    error(json!({"cents": 5})).assert_contains("`cents`");
    error(json!({"cents": -5, "currency": "EUR"})).assert_contains("`cents`");
    assert_eq!(error(json!({"cents": 5, "currency": "EUR"})), "null");
}

#[test]
fn adding_a_flattened_option_or_skipping_its_empty_field_is_allowed_with_pending_messages() {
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
    first.send(First::PAY, &Plain { id: 1 });
    let mut second = first.activate::<Second>().unwrap();
    let tags = Some(Tags {
        owner: 1,
        tags: vec![],
    });
    second.send(Second::PAY, &With { id: 2, tags });
    second.activate::<Last>().unwrap();
}

#[test]
fn the_verify_command_finds_an_invalid_message_past_the_1000_that_an_activation_checks() {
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
    let faults = Vec::from_iter(test.faults("pay").iter().map(Value::to_string));
    assert_eq!(faults.len(), 1, "{faults:?}");
    faults[0].assert_contains("[1001] of pay cannot take a reply");
}
