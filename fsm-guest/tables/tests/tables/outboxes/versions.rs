//! Outboxes across versions of a service.

use super::*;
use crate::refusal;

#[test]
fn a_version_that_would_misread_waiting_messages_is_refused_or_warns() {
    struct Retyped;
    #[service(tables(Order), outboxes(mail = String, charge(data = String, reply = Self::charged)))]
    impl Retyped {
        fn charged(_: &mut Tx, _: String, _: String) -> Result<()> {
            Ok(())
        }
    }

    struct Asking;
    #[service(tables(Order), outboxes(mail(data = String, reply = Retyped::charged)))]
    impl Asking {}

    let mut test = Test::<Shop>::new();
    send(&mut test, "a", 1);
    let retyped = test.activate::<Retyped>().unwrap();
    retyped
        .warnings()
        .assert_contains("the messages that wait in mail keep their old data");
    refusal::<Asking>(&retyped).assert_contains("the messages that wait in mail");
    test.send(Shop::CHARGE, &1);
    refusal::<Retyped>(&test).assert_contains("the messages that wait in charge");
}

#[test]
fn a_changed_data_type_stops_blocking_activation_once_old_messages_are_delivered() {
    struct Retyped;
    #[service(tables(Order), outboxes(mail = String))]
    impl Retyped {}

    struct Asking;
    #[service(tables(Order), outboxes(mail(data = String, reply = Self::mailed)))]
    impl Asking {
        fn mailed(_: &mut Tx, _: String, _: String) -> Result<()> {
            Ok(())
        }
    }

    let mut test = Test::<Shop>::new();
    send(&mut test, "a", 1);
    let mut retyped = test.activate::<Retyped>().unwrap();
    retyped.send(Retyped::MAIL, &"new".to_owned());
    refusal::<Asking>(&retyped.activate::<Retyped>().unwrap())
        .assert_contains("keep their old data");
    retyped.acknowledge("mail", &()).unwrap();
    assert_eq!(
        retyped.activate::<Asking>().unwrap().messages("mail"),
        ["new"]
    );
}

#[test]
fn rolling_back_an_added_required_field_is_allowed_while_old_messages_are_pending() {
    #[data]
    struct Short {
        to: u32,
    }

    #[data]
    struct Long {
        to: u32,
        subject: String,
    }

    struct Asking;
    #[service(outboxes(mail(data = Short, reply = Self::mailed)))]
    impl Asking {
        fn mailed(_: &mut Tx, _: Short, _: String) -> Result<()> {
            Ok(())
        }
    }

    struct Telling;
    #[service(outboxes(mail = Long))]
    impl Telling {}

    let mut test = Test::<Asking>::new();
    test.send(Asking::MAIL, &Short { to: 1 });
    let telling = test.activate::<Telling>().unwrap();
    telling
        .warnings()
        .assert_contains("mail.subject is required");
    telling.activate::<Asking>().unwrap();
}

#[test]
fn an_ack_without_a_reply_is_refused_after_an_activation_adds_a_reply_handler() {
    struct Asking;
    #[service(tables(Order), outboxes(mail(data = u32, reply = Self::mailed)))]
    impl Asking {
        fn mailed(_: &mut Tx, _: u32, _: Option<String>) -> Result<()> {
            Ok(())
        }
    }

    let mut test = Test::<Shop>::new();
    send(&mut test, "a", 1);
    let receipt = take(&mut test, "mail").remove(0)["receipt"].take();
    let mut asking = test.activate::<Asking>().unwrap();
    let late = asking
        .call("mail_ack", json!({"messages": [{"receipt": receipt}]}))
        .unwrap();
    assert_eq!(late["refused"][0]["receipt"], receipt);
    assert_eq!(asking.messages("mail").len(), 1);
}

#[test]
fn reactivating_a_change_feed_warns_of_missed_writes() {
    #[table(notes)]
    struct Note {
        #[key]
        id: u32,
    }

    struct Without;
    #[service(tables(Order))]
    impl Without {}

    struct Other;
    #[service(tables(Order, Note), outboxes(feed(changes(Note))))]
    impl Other {}

    fn warns<Next: rkv_tables::Service>(test: &Test<impl rkv_tables::Service>) -> bool {
        let warnings = test.activate::<Next>().unwrap().warnings();
        warnings.contains("the outbox feed lacks the changes of")
    }

    let test = Test::<Shop>::new();
    assert!(!warns::<Shop>(&test) && !warns::<Other>(&test));
    assert!(warns::<Shop>(&test.activate::<Without>().unwrap()));
    assert!(warns::<Shop>(&test.activate::<Other>().unwrap()));
}

#[test]
fn the_changes_of_a_row_stay_in_order_when_its_table_is_renamed() {
    #[table(purchases, alias = orders)]
    struct Purchase {
        #[key]
        id: u32,
        note: String,
    }

    struct Renamed;
    #[service(tables(Purchase), outboxes(feed(changes(Purchase))))]
    impl Renamed {}

    let mut test = Test::<Shop>::new();
    test.store(&Order {
        id: 1,
        note: String::new(),
    });
    let mut renamed = test.activate::<Renamed>().unwrap();
    let note = String::new();
    renamed
        .run(|tx| tx.delete(&Purchase { id: 1, note }))
        .unwrap();
    let mut back = renamed.activate::<Shop>().unwrap();
    assert_eq!(
        (back.messages("feed").len(), take(&mut back, "feed").len()),
        (2, 1)
    );
}

#[test]
fn a_renamed_outbox_keeps_its_messages_and_a_taken_name_is_refused() {
    struct Renamed;
    #[service(tables(Order), outboxes(post(data = u32, alias = mail)))]
    impl Renamed {}

    struct Forgetful;
    #[service(tables(Order), outboxes(post = u32))]
    impl Forgetful {}

    struct Clashing;
    #[service(tables(Order), outboxes(mail = u32))]
    impl Clashing {
        pub fn mail_take(tx: &mut Tx) -> Result<()> {
            tx.send(Self::MAIL, &1)
        }
    }

    let mut test = Test::<Shop>::new();
    send(&mut test, "a", 1);
    let mut renamed = test.activate::<Renamed>().unwrap();
    renamed.send(Renamed::POST, &2);
    renamed.acknowledge("post", &()).unwrap();
    assert_eq!(renamed.messages("post"), [2]);
    refusal::<Forgetful>(&test).assert_contains("the option `alias` of the outbox post");
    refusal::<Clashing>(&test).assert_contains("adds the function mail_take");
}

#[test]
fn changing_a_field_that_pending_messages_may_have_omitted_gives_a_warning() {
    #[data]
    struct Skipped {
        #[serde(default, skip_serializing_if = "String::is_empty")]
        currency: String,
    }

    #[data]
    struct Defaulted {
        #[serde(default = "euro")]
        currency: String,
    }

    #[data]
    struct Renamed {
        #[serde(default = "euro")]
        unit: String,
    }

    #[data]
    struct Required {
        currency: String,
    }

    fn euro() -> String {
        "EUR".to_owned()
    }

    telling!(Before, Skipped);

    macro_rules! warnings {
        ($test:expr, $data:ident) => {{
            telling!(After, $data);
            $test.activate::<After>().unwrap().warnings()
        }};
    }

    let (mut test, currency) = (Test::<Before>::new(), String::new());
    test.send(Before::PAY, &Skipped { currency });
    assert!(!warnings!(test, Skipped).contains("keep their old data"));
    warnings!(test, Defaulted).assert_contains("pay.currency would read as");
    warnings!(test, Renamed).assert_contains("`currency` may have become `unit`");
    warnings!(test, Required).assert_contains("may have been omitted");
}

#[test]
fn narrowing_the_data_type_is_allowed_only_if_all_pending_messages_fit() {
    asking!(Narrow, u8);
    asking!(Wide, u32);

    let mut test = Test::<Narrow>::new().activate::<Wide>().unwrap();
    (test.schema()["way_back"].to_string())
        .assert_contains("once a message has a value outside `u8`");
    test.send(Wide::PAY, &255);
    assert_eq!(test.activate::<Narrow>().unwrap().messages("pay"), [255]);
    test.send(Wide::PAY, &256);
    refusal::<Narrow>(&test).assert_contains("has 256 in");
}
