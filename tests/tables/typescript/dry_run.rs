//! The dry run of a service, which replays the calls that a node has recorded.

use rkv_tests::assert_contains;
use rkv_tests::wait::{check, eventually};

use super::*;

const SHOP: &str = r#"import { command, event, outbox, query, refuse, service, t, table } from "rkv";
const mail = outbox("mail", { data: t.object({ cents: t.u32 }), reply: { type: t.u32, run() { /* reply */ } } });
const paid = event("paid", t.u32);
const orders = table("orders", {
  row: { id: t.u32, cents: t.u32, due: t.optional(t.steady) },
  key: ["id"],
  timers: { due(tx, row) { tx.send(mail, { cents: row.cents }); } },
});
export default service({
  name: "shop", tables: [orders], outboxes: [mail], events: [paid],
  commands: {
    place: command({ id: t.u32, ms: t.u32 }, (tx, { id, ms }) => { tx.put(orders, { id, cents: 100, due: tx.now + ms }); }),
    pay: command({ id: t.u32 }, (tx, { id }) => { tx.emit(paid, id, tx.require(orders, id).cents); }),
    refund: command({}, () => refuse(10, "no refunds")),
  },
  queries: { price: query({ id: t.u32 }, t.u32, (db, { id }) => db.require(orders, id).cents) },
});"#;

struct Shop(Cluster);

impl Shop {
    async fn start(flags: &[&str]) -> Self {
        let shop = Self(Cluster::start_with(1, flags).await);
        let source = shop.edited("", "");
        let add = ["machine", "add", "shop", &source, "--unchecked"];
        said(&shop.0, &add, 0).await;
        shop
    }

    /// The path of the source with one replacement.
    fn edited(&self, from: &str, to: &str) -> String {
        assert!(SHOP.contains(from), "{from}");
        self.0.write_file("shop.ts", SHOP.replacen(from, to, 1))
    }

    async fn call(&self, name: &str, arguments: Value) {
        let path = format!("/machines/shop/commands/{name}");
        (self.0.client(1).post_ok(&path, arguments.to_string())).await;
    }

    async fn ship(&self, (from, to): (&str, &str), flags: &[&str], code: i32) -> String {
        let source = self.edited(from, to);
        let ship = ["machine", "ship", "shop", &source, "--unchecked"];
        warned(&self.0, &[&ship, flags].concat(), code).await
    }

    async fn wait_for_mail(&self) {
        eventually("the timer has run", async || {
            let backlog = self.0.client(1);
            let backlog = backlog
                .post("/machines/shop/queries/mail_backlog", "")
                .await;
            check(backlog.json::<Value>()["messages"] == 1, || {
                backlog.to_string()
            })
        })
        .await;
    }
}

#[tokio::test]
async fn each_kind_of_difference_is_reported_only_for_the_affected_function() {
    let shop = Shop::start(&[]).await;
    shop.call("place", json!({ "id": 7, "ms": 1 })).await;
    shop.call("pay", json!({ "id": 7 })).await;
    shop.wait_for_mail().await;
    for (edit, function, example) in [
        (
            ("cents: 100", "cents: 1"),
            "place: 1 call, 1 differs\n",
            "rows orders [7].cents: 1 instead of 100\n",
        ),
        (
            ("row.cents", "row.id"),
            "orders.due: 1 call, 1 differs\n",
            "messages mail [1].data.cents: 7 instead of 100\n",
        ),
        (
            ("row.cents }", "row.cents }, { id: 'mine' }"),
            "orders.due: 1 call, 1 differs\n",
            "stop the relays before you go back",
        ),
        (
            ("tx.require(orders, id).cents", "id"),
            "pay: 1 call, 1 differs\n",
            "events paid/7: 7 instead of 100\n",
        ),
        (
            ("db.require(orders, id).cents", "0"),
            "price: 1 call, 1 differs\n",
            "answer: 0 instead of 100\n",
        ),
    ] {
        let told = shop.ship(edit, &["--strict"], 1).await;
        assert_contains!(
            told,
            "3 earlier commands again: 1 difference",
            function,
            example,
            "refund: not tried\n"
        );
    }
}

#[tokio::test]
async fn a_dry_run_runs_pending_timers_and_replays_calls_from_before_restarts_and_upgrades() {
    let mut shop = Shop::start(&["--snapshot-entries", "20", "--keep-entries", "2"]).await;
    shop.call("place", json!({ "id": 7, "ms": 3_600_000 }))
        .await;
    for number in 0..100 {
        shop.0.client(1).put("other", number.to_string()).await;
    }
    shop.0.node(1).wait_for_log("wrote a snapshot").await;
    shop.0.restart_with(1, None).await;

    let told = shop.ship(("row.cents", "rwo.cents"), &[], 1).await;
    assert_contains!(
        told,
        "1 earlier command again",
        "orders.due: 1 call, 1 differs, 1 now throws",
        "rwo"
    );
    let told = shop.ship(("no refunds", "never"), &["--strict"], 0).await;
    assert_contains!(told, "place: 1 call, no difference");
    let told = shop
        .ship(("tx.now + ms", "Date.now() + ms"), &["--strict"], 1)
        .await;
    assert_contains!(told, "place: 1 call, 1 differs", "count from `tx.now`");
}

#[tokio::test]
async fn a_new_index_is_maintained_while_calls_are_replayed() {
    let shop = Shop::start(&[]).await;
    for id in 1..=5 {
        shop.call("place", json!({ "id": id, "ms": 3_600_000 }))
            .await;
        shop.call("pay", json!({ "id": id })).await;
    }
    let indexed = SHOP
        .replace(r#"key: ["id"],"#, r#"key: ["id"], index: ["cents"],"#)
        .replace(
            "tx.require(orders, id).cents",
            r#"tx.find(orders, "cents", 100).toArray().filter((it) => it.id === id)[0].cents"#,
        );
    let told = shop.ship((SHOP, &indexed), &["--strict"], 0).await;
    assert_contains!(
        told,
        "10 earlier commands again: no difference",
        "pay: 5 calls, no difference"
    );
}

#[tokio::test]
async fn an_outbox_reply_handler_that_throws_blocks_deployment_and_counts_as_a_failed_call() {
    let shop = Shop::start(&[]).await;
    let client = shop.0.client(1);
    let deliver = async |id: u32| {
        shop.call("place", json!({ "id": id, "ms": 1 })).await;
        shop.wait_for_mail().await;
        let taken = client
            .post_ok("/machines/shop/commands/mail_take", "")
            .await;
        let receipt = &taken.json::<Value>()["messages"][0]["receipt"];
        let messages = json!([{ "receipt": receipt, "reply": 1 }]);
        shop.call("mail_ack", json!({ "messages": messages })).await;
    };
    deliver(1).await;
    let edit = ("/* reply */", "missing();");
    let told = shop.ship(edit, &[], 1).await;
    assert_contains!(told, "mail_ack: 1 call, 1 differs, 1 now throws");
    shop.ship(edit, &["--yes"], 0).await;
    deliver(2).await;
    let stats: Value = client.get_json("/stats").await;
    let failing = &stats["machines"]["shop"]["active_calls"]["failing"];
    assert_eq!(failing["mail_ack"]["failures"], 1, "{stats}");
}
