use super::*;

async fn detail_of(rest: &'static str, has_adviser: bool) -> String {
    let node = node(move |_, _| problem(409, rest)).await;
    let plain = client(&[&node]);
    let advised = plain.with_advice(|it| Some(format!("{}: {:?}", it.reason, it.actions)));
    let client = if has_adviser { advised } else { plain };
    match client.put("a", "1").await {
        Err(Error::Refused { problem, .. }) => problem.detail,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn custom_formatting_of_error_advice_is_used_even_if_a_suggested_action_is_unknown() {
    let rest = r#""remedy":{"reason":"full","actions":["delete_data","from_the_future"]}"#;
    assert_eq!(detail_of(rest, true).await, "full: [DeleteData, Unknown]");
    assert_eq!(detail_of(rest, false).await, "the reason");
}

#[tokio::test]
async fn the_server_message_is_kept_if_the_remedy_is_missing_or_malformed() {
    for rest in [r#""code":"full""#, r#""remedy":7"#] {
        assert_eq!(detail_of(rest, true).await, "the reason");
    }
}

#[tokio::test]
async fn a_refused_module_activation_reports_its_dry_run_result_and_the_suggested_fix() {
    let rest = r#""remedy":{"reason":"it throws","actions":["confirm"]},"dry_run":{"accepted":true,"state_bytes":9,
        "elapsed_ms":1,"state_changed":false,"stops":[{"kind":"throws","text":"it throws"}]}"#;
    let node = node(move |_, _| problem(422, rest)).await;
    let (sender, reports) = std::sync::mpsc::channel();
    let client = client(&[&node]).with_report(move |report| sender.send(report).unwrap());
    client
        .activate("m", machine::Start::State)
        .await
        .unwrap_err();
    let report = reports.try_recv().unwrap();
    assert_eq!(report.stops[0].kind, "throws");
    assert_eq!(report.remedy.unwrap().actions, [remedy::Action::Confirm]);
}
