// A rule that counts its keys, and does what a new value tells it to.

import { refuse, rule } from "rkv";

export default rule((change, data) => {
  const count = Number(data.pair("count")) + Number(change.after !== null) - Number(change.before !== null);
  data.setPair("count", String(count));
  const [word, key = ""] = (change.after ?? "").split(" ");
  if (word === "count") refuse(40, `${count - 1} keys`);
  if (word === "read") refuse(41, `${data.get(key)} for ${change.caller}`);
  if (word === "throw") throw new Error("thrown");
  if (word === "fill") data.setPair(change.key, "x".repeat(40_000));
  while (word === "loop" || (change.cause === "expiry" && change.before === "fuse"));
});
