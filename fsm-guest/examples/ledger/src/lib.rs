//! A ledger with the protocol `rkv:ledger@1`: accounts, deposits, and transfers that never overdraw
//! an account.
//!
//! Amounts are integers in the smallest unit, such as cents. The balances always add up to the sum
//! of all deposits.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

use rkv_tables::prelude::*;

const MAX_NAME_BYTES: usize = 128;
const MAX_PAGE: usize = 1000;

/// Failure codes, besides those of [`rkv_tables::failure`].
pub mod failure {
    /// The account is not open.
    pub const NO_ACCOUNT: u32 = 10;
    /// The account is open already.
    pub const ACCOUNT_EXISTS: u32 = 11;
    /// The name is empty or longer than 128 bytes.
    pub const BAD_NAME: u32 = 12;
    /// The amount is 0.
    pub const BAD_AMOUNT: u32 = 13;
    /// The balance is lower than the amount.
    pub const OVERDRAWN: u32 = 14;
    /// The total would exceed [`MAX_TOTAL`](crate::Ledger::MAX_TOTAL).
    pub const TOO_MUCH: u32 = 15;
    /// Both accounts of a transfer are the same.
    pub const SAME_ACCOUNT: u32 = 16;
}

#[table(accounts)]
struct Account {
    #[key]
    name: String,
    balance: u64,
}

/// The sum of all balances, in the row with the id 0.
#[table(totals)]
struct Total {
    #[key]
    id: u8,
    amount: u64,
}

/// The data of an event: the command, as `/apply` takes it.
#[data]
#[serde(rename_all = "snake_case")]
enum Command {
    Open {
        account: String,
    },
    Deposit {
        account: String,
        amount: u64,
    },
    Transfer {
        from: String,
        to: String,
        amount: u64,
    },
}

/// Balances by account: `{"alice":70,"bob":30}`.
pub type Balances = BTreeMap<String, u64>;

/// Accounts and their balances.
#[derive(Debug)]
pub struct Ledger;

#[service(name = "ledger", protocols("rkv:ledger@1"), tables(Account, Total))]
impl Ledger {
    /// The maximum total: the largest integer that all JSON parsers read exactly. Since no sum of
    /// balances exceeds it, none can overflow.
    pub const MAX_TOTAL: u64 = (1 << 53) - 1;

    /// Opens an account with a balance of 0.
    pub fn open(tx: &mut Tx, account: String) -> Result<Balances> {
        if account.is_empty() || account.len() > MAX_NAME_BYTES {
            let message = format!(
                "a name has 1 to {MAX_NAME_BYTES} bytes, not {}",
                account.len()
            );
            return refuse(failure::BAD_NAME, message);
        }
        if tx.get::<Account>(&account).is_some() {
            return refuse(
                failure::ACCOUNT_EXISTS,
                format!("account {account:?} is open already"),
            );
        }
        let new = Account {
            name: account.clone(),
            balance: 0,
        };
        save(tx, [new], &Command::Open { account })
    }

    /// Adds money to an account.
    pub fn deposit(tx: &mut Tx, account: String, amount: u64) -> Result<Balances> {
        check_amount(amount)?;
        let (mut target, total) = (find(tx, &account)?, Self::total(tx)?);
        let room = Self::MAX_TOTAL - total;
        if amount > room {
            let message = format!("the ledger has room for {room} more, not {amount}");
            return refuse(failure::TOO_MUCH, message);
        }
        tx.put(&Total {
            id: 0,
            amount: total + amount,
        })?;
        target.balance += amount;
        save(tx, [target], &Command::Deposit { account, amount })
    }

    /// Moves money between two accounts.
    pub fn transfer(tx: &mut Tx, from: String, to: String, amount: u64) -> Result<Balances> {
        check_amount(amount)?;
        if from == to {
            return refuse(failure::SAME_ACCOUNT, format!("{from:?} is on both sides"));
        }
        let (mut source, mut target) = (find(tx, &from)?, find(tx, &to)?);
        if source.balance < amount {
            let message = format!("{from:?} has {}, less than {amount}", source.balance);
            return refuse(failure::OVERDRAWN, message);
        }
        source.balance -= amount;
        target.balance += amount;
        save(
            tx,
            [source, target],
            &Command::Transfer { from, to, amount },
        )
    }

    /// The balance of an account.
    pub fn balance(db: &Db, account: String) -> Result<u64> {
        Ok(find(db, &account)?.balance)
    }

    /// Up to 1000 accounts whose names are greater than `after`.
    pub fn accounts(db: &Db, #[serde(default)] after: String) -> Result<Balances> {
        let page = db
            .range::<Account>((Excluded(after), Unbounded))
            .take(MAX_PAGE);
        Ok(page.map(|it| (it.name, it.balance)).collect())
    }

    /// The sum of all balances.
    pub fn total(db: &Db) -> Result<u64> {
        Ok(db.get::<Total>(0).map_or(0, |total| total.amount))
    }
}

fn find(db: &Db, name: &str) -> Result<Account> {
    match db.get(name) {
        Some(account) => Ok(account),
        None => refuse(failure::NO_ACCOUNT, format!("there is no account {name:?}")),
    }
}

/// Writes accounts, and emits an event for each.
fn save<const N: usize>(
    tx: &mut Tx,
    accounts: [Account; N],
    command: &Command,
) -> Result<Balances> {
    accounts.iter().try_for_each(|account| tx.put(account))?;
    let balances = Balances::from(accounts.map(|it| (it.name, it.balance)));
    balances.keys().for_each(|name| tx.emit_json(name, command));
    Ok(balances)
}

fn check_amount(amount: u64) -> Result<()> {
    match amount {
        0 => refuse(failure::BAD_AMOUNT, "an amount is at least 1"),
        _ => Ok(()),
    }
}
