//! For tests: a service with outboxes.

#![allow(
    missing_docs,
    missing_debug_implementations,
    reason = "a guest for tests"
)]

use rkv_tables::prelude::*;

#[table(replies)]
pub struct Replied {
    #[key]
    number: u64,
    text: String,
}

#[data]
pub struct Letter {
    key: u32,
    number: u64,
}

pub struct Post;

#[service(name = "post", tables(Replied), outboxes(mail = Letter, asked(data = u64, reply = Self::replied, attempts = 2)))]
impl Post {
    /// Sends the letters with these numbers, spread over `keys` keys. With `undo`, refuses afterwards.
    pub fn post(
        tx: &mut Tx,
        from: u64,
        to: u64,
        keys: u32,
        #[serde(default)] undo: bool,
    ) -> Result<()> {
        for number in from..to {
            let key = (number % u64::from(keys)) as u32;
            tx.send_in_order(Self::MAIL, key, &Letter { key, number })?;
        }
        if undo { refuse(10, "undone") } else { Ok(()) }
    }

    pub fn ask(tx: &mut Tx, numbers: Vec<u64>) -> Result<()> {
        numbers
            .iter()
            .try_for_each(|number| tx.send(Self::ASKED, number))
    }

    /// A result of `bytes` for each reply so far.
    pub fn padding(db: &Db, bytes: u32) -> Result<String> {
        Ok("x".repeat(bytes as usize * db.range::<Replied>(..).count()))
    }

    fn replied(tx: &mut Tx, number: u64, text: String) -> Result<()> {
        assert!(text != "cursed", "the reply is cursed");
        tx.insert(&Replied { number, text })
    }
}
