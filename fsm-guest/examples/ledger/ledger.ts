// The service of src/lib.rs in TypeScript. Each version can take over the rows of the other.

import { command, type Db, query, type Row, refuse, service, type Tx, t, table } from "rkv";

const NO_ACCOUNT = 10;
const ACCOUNT_EXISTS = 11;
const BAD_NAME = 12;
const BAD_AMOUNT = 13;
const OVERDRAWN = 14;
const TOO_MUCH = 15;
const SAME_ACCOUNT = 16;

const MAX_NAME_BYTES = 128;
const MAX_PAGE = 1000;
/** The largest integer that all JSON parsers read exactly. */
const MAX_TOTAL = 2n ** 53n - 1n;

const accounts = table("accounts", { row: { name: t.string, balance: t.u64 }, key: ["name"] });
/** The sum of all balances, in the row with the id 0. */
const totals = table("totals", { row: { id: t.u8, amount: t.u64 }, key: ["id"] });

type Account = Row<typeof accounts>;

const balances = t.record(t.string, t.u64);

const find = (db: Db, name: string): Account =>
  db.get(accounts, name) ?? refuse(NO_ACCOUNT, `there is no account ${JSON.stringify(name)}`);

const total = (db: Db): bigint => db.get(totals, 0)?.amount ?? 0n;

const balancesOf = (all: Account[]): Record<string, bigint> =>
  Object.fromEntries(all.map((it) => [it.name, it.balance]));

/** Writes accounts, and emits the command as an event for each. */
function save(tx: Tx, all: Account[], command: object): Record<string, bigint> {
  for (const account of all) {
    tx.put(accounts, account);
    tx.emitJson(account.name, command);
  }
  return balancesOf(all);
}

function checkAmount(amount: bigint): void {
  if (amount === 0n) refuse(BAD_AMOUNT, "an amount is at least 1");
}

export default service({
  name: "ledger",
  protocols: ["rkv:ledger@1"],
  tables: [accounts, totals],
  commands: {
    open: command({ account: t.string }, balances, (tx, open) => {
      const bytes = new TextEncoder().encode(open.account).length;
      if (bytes === 0 || bytes > MAX_NAME_BYTES)
        refuse(BAD_NAME, `a name has 1 to ${MAX_NAME_BYTES} bytes, not ${bytes}`);
      if (tx.get(accounts, open.account)) {
        refuse(ACCOUNT_EXISTS, `account ${JSON.stringify(open.account)} is open already`);
      }
      return save(tx, [{ name: open.account, balance: 0n }], { open });
    }),

    deposit: command({ account: t.string, amount: t.u64 }, balances, (tx, deposit) => {
      checkAmount(deposit.amount);
      const [target, before] = [find(tx, deposit.account), total(tx)];
      const room = MAX_TOTAL - before;
      if (deposit.amount > room) refuse(TOO_MUCH, `the ledger has room for ${room} more, not ${deposit.amount}`);
      tx.put(totals, { id: 0, amount: before + deposit.amount });
      target.balance += deposit.amount;
      return save(tx, [target], { deposit });
    }),

    transfer: command({ from: t.string, to: t.string, amount: t.u64 }, balances, (tx, transfer) => {
      const { from, to, amount } = transfer;
      checkAmount(amount);
      if (from === to) refuse(SAME_ACCOUNT, `${JSON.stringify(from)} is on both sides`);
      const source = find(tx, from);
      const target = find(tx, to);
      if (source.balance < amount)
        refuse(OVERDRAWN, `${JSON.stringify(from)} has ${source.balance}, less than ${amount}`);
      source.balance -= amount;
      target.balance += amount;
      return save(tx, [source, target], { transfer });
    }),
  },
  queries: {
    balance: query({ account: t.string }, t.u64, (db, { account }) => find(db, account).balance),
    accounts: query({ after: t.string.default("") }, balances, (db, { after }) =>
      balancesOf(db.all(accounts).range({ gt: after }).take(MAX_PAGE)),
    ).doc("Up to 1000 accounts whose names are greater than `after`."),
    total: query({}, t.u64, total),
  },
});
