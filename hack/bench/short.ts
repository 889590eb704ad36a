// The small rule of `count.py`.

import { refuse, rule } from "rkv";

export default rule((change) => {
  if (change.after !== null && change.after.length > 1000) refuse(30, `${change.key} is too long`);
});
