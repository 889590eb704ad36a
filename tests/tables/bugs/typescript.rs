//! Fourteen bugs and eight harmless changes in TypeScript.

use std::fs;

use rkv_tests::Cluster;
use rkv_tests::command_line::said;

use super::loads::{self, Users};
use super::{Change, assert_none, bug, edited, example, harmless, misses};

async fn try_all(service: &str, source: &str, load: impl AsyncFn(&Users), changes: Vec<Change>) {
    let cluster = Cluster::start(1).await;
    let write = |folder: &str, source: &str| {
        let folder = cluster.folder().join(folder);
        fs::create_dir(&folder).expect("a folder");
        let file = folder.join(format!("{service}.ts"));
        fs::write(&file, source).expect("a file");
        file
    };
    let original = write("original", source);
    let original = original.to_str().expect("a path in UTF-8");
    let upload = ["--timeout=5m", "module", "upload", original];
    let module = said(&cluster, &upload, 0).await;
    let mut variants = Vec::new();
    for (number, change) in changes.into_iter().enumerate() {
        let file = write(&format!("variant-{number}"), &edited(source, &change.edits));
        variants.push((change, file));
    }
    assert_none(&misses(&cluster, service, module.trim(), load, &variants).await);
}

#[tokio::test]
async fn the_ship_command_distinguishes_bugs_from_harmless_changes_in_the_seats_service() {
    let changes = vec![
        bug(
            "hold",
            "seconds as milliseconds",
            "tx.now + 1000 * Math.min(",
            "tx.now + Math.min(",
        ),
        bug(
            "buy",
            "a sold seat still expires",
            "{ ...held, ticket, until: null }",
            "{ ...held, ticket }",
        ),
        bug(
            "bookings.until",
            "an expired hold stays",
            "tx.delete(bookings, row);",
            "tx.put(bookings, { ...row, until: null });",
        ),
        bug(
            "mine",
            "the cursor is ignored",
            ".page(after, 100)",
            ".page(null, 100)",
        ),
        harmless(
            &["hold", "buy", "bookings.until", "mine"],
            "a new field with a default",
            &[(
                "customer: t.string,",
                "customer: t.string, reduced: t.bool.default(false),",
            )],
        ),
        harmless(
            &["hold", "buy", "bookings.until"],
            "a new index",
            &[(r#"index: ["customer"]"#, r#"index: ["customer", "seat"]"#)],
        ),
    ];
    try_all("seats", &example("seats/seats.ts"), loads::seats, changes).await;
}

/// The examples have no enum and no outbox, so these edits add both to `seats`.
const WITH_MAIL: [(&str, &str); 7] = [
    ("event, query,", "event, outbox, query,"),
    (
        "customer: t.string,",
        r#"customer: t.string, state: t.enum("held", "sold", "mailed"),"#,
    ),
    (
        "customer: tx.caller, until",
        r#"customer: tx.caller, state: "held", until"#,
    ),
    (
        "...held, ticket,",
        r#"...held, state: "sold" as const, ticket,"#,
    ),
    (
        "tx.put(bookings, row);",
        "tx.put(bookings, row); tx.send(mail, { show, seat, ticket });",
    ),
    ("events: [sold],", "events: [sold], outboxes: [mail],"),
    (
        "export default",
        r#"const mail = outbox("mail", {
          data: t.object({ show: t.u32, seat: t.string, ticket: t.string }),
          reply: {
            type: t.bool,
            run(tx, { show, seat }, delivered) {
              if (delivered) tx.put(bookings, { ...tx.require(bookings, [show, seat]), state: "mailed" });
            },
          },
        });
        export default"#,
    ),
];

#[tokio::test]
async fn the_ship_command_distinguishes_bugs_from_harmless_changes_in_the_seats_service_with_mail()
{
    let changes = vec![
        bug(
            "buy",
            "the message has swapped values",
            "tx.send(mail, { show, seat, ticket })",
            "tx.send(mail, { show, seat: ticket, ticket: seat })",
        ),
        bug(
            "mail_ack",
            "the reply is ignored",
            "if (delivered) tx.put(",
            "tx.put(",
        ),
        harmless(
            &["buy", "mail_ack", "mine"],
            "a renamed variant",
            &[
                (
                    r#""sold", "mailed")"#,
                    r#""paid", "mailed").renamed({ sold: "paid" })"#,
                ),
                (r#"state: "sold""#, r#"state: "paid""#),
            ],
        ),
        harmless(
            &["hold", "buy", "mail_ack", "mine"],
            "a new variant",
            &[(r#"t.enum("held", "#, r#"t.enum("held", "refunded", "#)],
        ),
    ];
    let source = edited(&example("seats/seats.ts"), &WITH_MAIL);
    try_all("seats", &source, loads::seats_with_mail, changes).await;
}

#[tokio::test]
async fn the_ship_command_distinguishes_bugs_from_harmless_changes_in_the_billing_service() {
    let changes = vec![
        bug(
            "subscribe",
            "the plan is not checked",
            "tx.require(plans, args.plan);",
            "tx.get(plans, args.plan);",
        ),
        bug(
            "record",
            "the usage is overwritten",
            "units: before + BigInt(units)",
            "units: BigInt(units)",
        ),
        bug(
            "subscriptions.bills_at",
            "a misspelt field",
            "plan.per_unit.times(",
            "plan.perUnit.times(",
        ),
        bug(
            "subscriptions.bills_at",
            "the event has the wrong key",
            "tx.emit(invoiced, invoice.number,",
            "tx.emit(invoiced, subscription,",
        ),
        bug(
            "invoices",
            "the oldest comes first",
            ".backwards().page(",
            ".page(",
        ),
        harmless(
            &["subscriptions.bills_at", "invoices"],
            "a renamed field",
            &[
                ("total: t.decimal", r#"amount: t.decimal.alias("total")"#),
                ("month, units, total }", "month, units, amount: total }"),
            ],
        ),
        harmless(
            &["record", "subscriptions.bills_at"],
            "a renamed table",
            &[(
                r#"table("usage", {"#,
                r#"table("readings", { alias: "usage","#,
            )],
        ),
    ];
    try_all(
        "billing",
        &example("billing/billing.ts"),
        loads::billing,
        changes,
    )
    .await;
}

#[tokio::test]
async fn the_ship_command_distinguishes_bugs_from_harmless_changes_in_the_ledger_service() {
    let changes = vec![
        bug(
            "transfer",
            "an account cannot be emptied",
            "source.balance < amount",
            "source.balance <= amount",
        ),
        bug(
            "deposit",
            "the total is not written",
            "tx.put(totals, { id: 0, amount: before + deposit.amount });",
            "",
        ),
        bug(
            "accounts",
            "a page repeats an account",
            "{ gt: after }",
            "{ gte: after }",
        ),
        harmless(
            &["transfer"],
            "an extracted helper",
            &[
                (
                    "source.balance -= amount;\n      target.balance += amount;",
                    "move(source, target, amount);",
                ),
                (
                    "export default",
                    "function move(source: Account, target: Account, amount: bigint): void {
                      source.balance -= amount;
                      target.balance += amount;
                    }
                    export default",
                ),
            ],
        ),
        harmless(
            &["deposit"],
            "the writes in another order",
            &[
                (
                    "tx.put(totals, { id: 0, amount: before + deposit.amount });",
                    "",
                ),
                (
                    "return save(tx, [target], { deposit });",
                    "const saved = save(tx, [target], { deposit });
                    tx.put(totals, { id: 0, amount: before + deposit.amount });
                    return saved;",
                ),
            ],
        ),
    ];
    try_all(
        "ledger",
        &example("ledger/ledger.ts"),
        loads::ledger,
        changes,
    )
    .await;
}
