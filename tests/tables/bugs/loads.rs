//! Normal use of the examples, with refusals, queries and timers that fire.

use rkv_tests::Client;
use serde_json::{Value, json};

/// The users of one machine.
pub(super) struct Users {
    pub(super) client: Client,
    pub(super) machine: String,
}

impl Users {
    pub(super) async fn active_module(&self) -> String {
        self.client.module_of(&self.machine).await
    }

    async fn call(&self, route: &str, arguments: Value, status: u16) -> Value {
        let path = format!("/machines/{}/{route}", self.machine);
        let answer = self.client.post(&path, arguments.to_string()).await;
        serde_json::from_slice(&answer.expect(status).body).expect("JSON")
    }

    async fn command(&self, name: &str, arguments: Value) -> Value {
        self.call(&format!("commands/{name}"), arguments, 200).await
    }

    async fn refused(&self, name: &str, arguments: Value) {
        self.call(&format!("commands/{name}"), arguments, 422).await;
    }

    async fn query(&self, name: &str, arguments: Value) -> Value {
        self.call(&format!("queries/{name}"), arguments, 200).await
    }

    /// Waits until timers have brought every row of a table into the expected state.
    async fn wait_for_rows(&self, table: &str, is_settled: impl Fn(&Value) -> bool) {
        let path = format!("/machines/{}/tables/{table}?limit=10000", self.machine);
        let are_settled = |page: &Value| {
            page["items"]
                .as_array()
                .expect("rows")
                .iter()
                .all(&is_settled)
        };
        self.client.wait_for_json(&path, are_settled).await;
    }
}

pub(super) async fn seats(users: &Users) {
    for order in 0..60 {
        let show = 1 + order % 3;
        let (left, right) = (format!("A{order}"), format!("B{order}"));
        let buy = |seat: &str, ticket: &str| json!({ "show": show, "seat": seat, "ticket": format!("{ticket}-{order}") });
        let seconds = (order % 2 == 0).then_some(500);
        let hold = json!({ "show": show, "seats": [left, right], "seconds": seconds });
        users.command("hold", hold.clone()).await;
        users.command("buy", buy(&left, "first")).await;
        match order % 6 {
            0 => users.refused("hold", hold).await,
            1 => users.refused("buy", buy(&left, "again")).await,
            2 => users.refused("buy", buy("Z1", "not held")).await,
            3 => users.refused("buy", buy(&right, "first")).await,
            4 => {
                let abandoned = json!({ "show": 9, "seats": [left], "seconds": 1 });
                users.command("hold", abandoned).await;
            }
            _ => {
                let page = users.query("mine", json!({})).await;
                if !page["next"].is_null() {
                    users.query("mine", json!({ "after": page["next"] })).await;
                }
            }
        }
    }
    users
        .wait_for_rows("bookings", |row| row["show"] != 9)
        .await;
}

/// The load of [`seats`], and a consumer that delivers the mails.
pub(super) async fn seats_with_mail(users: &Users) {
    seats(users).await;
    for _ in 0..10 {
        let taken = users.command("mail_take", json!({ "limit": 5 })).await;
        let messages = taken["messages"].as_array().expect("messages").iter();
        let replies: Vec<Value> = messages
            .enumerate()
            .map(|(at, message)| json!({ "receipt": message["receipt"], "reply": at != 3 }))
            .collect();
        assert_eq!(replies.len(), 5);
        users
            .command("mail_ack", json!({ "messages": replies }))
            .await;
    }
}

pub(super) async fn billing(users: &Users) {
    let plan = |name: &str, monthly: &str| json!({ "name": name, "monthly": monthly, "per_unit": "0.004" });
    users.command("set_plan", plan("team", "19.90")).await;
    users.command("set_plan", plan("solo", "4.99")).await;
    users.refused("set_plan", plan("gift", "-5")).await;
    let first = json!({ "customer": "acme", "plan": "team" });
    users.command("subscribe", first).await;
    let acme = json!({ "customer": "acme" });
    let page = users.query("subscriptions", acme).await;
    let next_month = page["items"][0]["bills_at"].as_str().expect("a time");
    let year: u32 = next_month[..4].parse().expect("a year");

    let mut ids = Vec::new();
    for number in 0..20 {
        let customer = format!("customer-{}", number % 8);
        let plan = ["team", "solo"][number % 2];
        // The months since then are billed at once.
        let since = (number % 5 == 0).then(|| format!("{}-11-15T09:30:00Z", year - 2));
        let subscribe = json!({ "customer": customer, "plan": plan, "since": since });
        ids.push(users.command("subscribe", subscribe).await);
        users
            .query("subscriptions", json!({ "customer": customer }))
            .await;
    }
    let misspelt = json!({ "customer": "acme", "plan": "teams" });
    users.refused("subscribe", misspelt).await;
    let future = format!("{}-01-01T00:00:00Z", year + 1);
    let early = json!({ "customer": "acme", "plan": "team", "since": future });
    users.refused("subscribe", early).await;
    let is_billed = |row: &Value| {
        row["bills_at"]
            .as_str()
            .is_some_and(|time| time >= next_month)
    };
    users.wait_for_rows("subscriptions", is_billed).await;

    for (at, id) in ids.iter().cycle().take(100).enumerate() {
        let record = json!({ "subscription": id, "units": 10 + 7 * at });
        users.command("record", record).await;
    }
    let unknown = json!({ "subscription": 999, "units": 1 });
    users.refused("record", unknown).await;
    for id in &ids {
        users.query("invoices", json!({ "subscription": id })).await;
    }
    // Two customers cancel twice.
    for id in ids[..6].iter().chain(&ids[..2]) {
        users.command("cancel", json!({ "subscription": id })).await;
    }
}

pub(super) async fn ledger(users: &Users) {
    let name = |number: u64| format!("account-{:02}", number % 20);
    let transfer = |from: u64, to: u64, amount: Value| json!({ "from": name(from), "to": name(to), "amount": amount });
    for number in 0..20 {
        users
            .command("open", json!({ "account": name(number) }))
            .await;
        let deposit = json!({ "account": name(number), "amount": 1000 + number });
        users.command("deposit", deposit).await;
    }
    users.refused("open", json!({ "account": name(3) })).await;
    users.refused("open", json!({ "account": "" })).await;
    for step in 0..120 {
        let (from, to) = (step, step + 1 + step % 7);
        let deposit = json!({ "account": name(from), "amount": 100 });
        users.command("deposit", deposit).await;
        let balance = users
            .query("balance", json!({ "account": name(from) }))
            .await;
        // Now and then a user empties an account.
        let amount = if step % 15 == 0 {
            balance
        } else {
            json!(1 + step % 90)
        };
        users.command("transfer", transfer(from, to, amount)).await;
        match step % 20 {
            3 => {
                users
                    .refused("transfer", transfer(from, to, json!(1_000_000)))
                    .await
            }
            7 => {
                users
                    .refused("transfer", transfer(from, from, json!(5)))
                    .await
            }
            11 => {
                users
                    .refused("transfer", transfer(from, to, json!(0)))
                    .await
            }
            15 => {
                let misspelt = json!({ "account": "acount-01" });
                users.call("queries/balance", misspelt, 422).await;
            }
            19 => {
                users.query("accounts", json!({})).await;
                users.query("accounts", json!({ "after": name(9) })).await;
                users.query("total", json!({})).await;
            }
            _ => {}
        }
    }
}
