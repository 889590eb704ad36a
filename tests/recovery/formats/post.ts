// The service of the sample of format 7.
import { command, outbox, service, t, table } from "rkv";

const people = table("people", { row: { name: t.string }, key: ["name"] });
const mail = outbox("mail", { data: t.string });

export default service({
  name: "post",
  tables: [people],
  outboxes: [mail],
  commands: {
    greet: command({ name: t.string }, (tx, { name }) => {
      tx.put(people, { name });
      tx.send(mail, `hello ${name}`);
    }),
  },
});
