//! The commands, queries and timer of the inventory.

use std::collections::BTreeMap;

use rkv_fsm::stored::json::{JsonStoredMachine, decode};
use rkv_fsm::stored::{Map, Span};
use rkv_fsm::{Context, Description, Events, Failure};
use serde::{Deserialize, Serialize};

use crate::{Command, Query, Refusal, Stock, Stocks};

const ITEMS: &str = "item/";
const DUE: &str = "due/";
const NEXT_DUE: &[u8] = b"next-due";

const MAX_NAME_BYTES: usize = 128;
const MAX_ITEMS_OF_ORDER: usize = 100;
const MAX_PAGE: usize = 1_000;
/// The maximum number of orders that expire in one log entry. The rest wait for the next entry, so that no entry is
/// slow.
const MAX_EXPIRED: usize = 100;

/// The state machine. It has no fields, because its state is the map.
#[derive(Debug)]
pub struct Inventory;

#[derive(Serialize, Deserialize)]
struct Order {
    items: BTreeMap<String, u32>,
    until_ms: u64,
}

impl JsonStoredMachine for Inventory {
    type Command = Command;
    type Reply = Stocks;
    type Query = Query;
    type Answer = Stocks;

    fn description() -> Description {
        Description {
            name: "inventory".to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            schema: 1,
            reads_schemas: vec![1],
            protocols: vec!["rkv:inventory@1".to_owned()],
        }
    }

    fn execute(
        map: &mut Map,
        now: &Context,
        command: Command,
        _: &mut Events,
    ) -> Result<Stocks, Failure> {
        match command {
            Command::Receive { item, count } => receive(map, item, count),
            Command::Reserve {
                order,
                items,
                for_ms,
            } => {
                let until_ms = now.steady_ms + u64::from(for_ms);
                reserve(map, &order, &Order { items, until_ms })
            }
            Command::Ship { order } => close(map, &order, true),
            Command::Cancel { order } => close(map, &order, false),
        }
    }

    fn wake(map: &mut Map, now: &Context, _traps: u32, events: &mut Events) {
        // Start at the earliest due time, so that the scan does not have to skip recently deleted keys.
        let start = due_key(map.get_json(NEXT_DUE).unwrap_or_default(), "");
        let first = map
            .scan(Span::prefix(DUE).starting_at(start))
            .take(MAX_EXPIRED + 1);
        let names: Vec<String> = first.map(|(key, name)| decode(&key, &name)).collect();
        for (expired, name) in names.iter().enumerate() {
            let order: Order = map.get_json(&order_key(name)).expect("it is open");
            if order.until_ms > now.steady_ms || expired == MAX_EXPIRED {
                return wake_at(map, order.until_ms);
            }
            let stocks = close(map, name, false).expect("it is open");
            events.emit_json(format!("expired/{name}"), &stocks);
        }
        map.delete(NEXT_DUE);
    }

    fn answer(map: &Map, _: &Context, query: Query) -> Result<Stocks, Failure> {
        match query {
            Query::Item(item) => Ok([(item.clone(), stock(map, &item)?)].into()),
            Query::List { after, limit } => {
                let limit = limit.unwrap_or(MAX_PAGE).min(MAX_PAGE);
                let mut items = Span::prefix(ITEMS);
                if let Some(after) = after {
                    items = items.after(&item_key(&after));
                }
                let page = map.scan(items).expecting(limit).take(limit);
                let named = page.map(|(key, stock)| {
                    let name = String::from_utf8_lossy(&key[ITEMS.len()..]);
                    (name.into_owned(), decode(&key, &stock))
                });
                Ok(named.collect())
            }
        }
    }
}

fn receive(map: &mut Map, item: String, count: u32) -> Result<Stocks, Failure> {
    check_name(&item)?;
    let mut stock: Stock = map.get_json(&item_key(&item)).unwrap_or_default();
    if count > u32::MAX - stock.available - stock.reserved {
        return Err(Refusal::TooLarge.because("the stock would exceed 32 bits"));
    }
    stock.available += count;
    map.set_json(&item_key(&item), &stock);
    Ok([(item, stock)].into())
}

fn reserve(map: &mut Map, name: &str, order: &Order) -> Result<Stocks, Failure> {
    check_name(name)?;
    if order.items.len() > MAX_ITEMS_OF_ORDER {
        return Err(
            Refusal::TooLarge.because(format!("an order has at most {MAX_ITEMS_OF_ORDER} items"))
        );
    }
    if map.get(&order_key(name)).is_some() {
        return Err(Refusal::OrderExists.because(format!("the order {name:?} is open")));
    }
    let mut stocks = Stocks::new();
    for (item, &count) in &order.items {
        // After a refusal, the host undoes what was written for the items before this one.
        let mut stock = stock(map, item)?;
        if stock.available < count {
            let message = format!("{} of {item:?} are available, not {count}", stock.available);
            return Err(Refusal::TooFew.because(message));
        }
        stock.available -= count;
        stock.reserved += count;
        map.set_json(&item_key(item), &stock);
        stocks.insert(item.clone(), stock);
    }
    map.set_json(&order_key(name), order);
    map.set_json(&due_key(order.until_ms, name), &name);
    if map
        .get_json(NEXT_DUE)
        .is_none_or(|next: u64| order.until_ms < next)
    {
        wake_at(map, order.until_ms);
    }
    Ok(stocks)
}

fn close(map: &mut Map, name: &str, is_shipped: bool) -> Result<Stocks, Failure> {
    check_name(name)?;
    let order: Option<Order> = map.get_json(&order_key(name));
    let order =
        order.ok_or_else(|| Refusal::NoOrder.because(format!("there is no order {name:?}")))?;
    map.delete(&order_key(name));
    map.delete(&due_key(order.until_ms, name));
    let mut stocks = Stocks::new();
    for (item, count) in order.items {
        let mut stock = stock(map, &item)?;
        stock.reserved -= count;
        if !is_shipped {
            stock.available += count;
        }
        map.set_json(&item_key(&item), &stock);
        stocks.insert(item, stock);
    }
    Ok(stocks)
}

fn stock(map: &Map, item: &str) -> Result<Stock, Failure> {
    check_name(item)?;
    let stock = map.get_json(&item_key(item));
    stock.ok_or_else(|| Refusal::NoItem.because(format!("there is no item {item:?}")))
}

fn wake_at(map: &mut Map, steady_ms: u64) {
    map.set_json(NEXT_DUE, &steady_ms);
    map.wake_at(Some(steady_ms));
}

fn check_name(name: &str) -> Result<(), Failure> {
    if name.len() > MAX_NAME_BYTES {
        return Err(Refusal::TooLarge.because(format!("a name has at most {MAX_NAME_BYTES} bytes")));
    }
    Ok(())
}

fn item_key(item: &str) -> Vec<u8> {
    format!("{ITEMS}{item}").into_bytes()
}

fn order_key(order: &str) -> Vec<u8> {
    format!("order/{order}").into_bytes()
}

/// Leading zeros make the keys sort by time.
fn due_key(until_ms: u64, order: &str) -> Vec<u8> {
    format!("{DUE}{until_ms:020}/{order}").into_bytes()
}
