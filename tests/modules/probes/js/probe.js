// tests/modules/wasi.rs explains the commands. This runtime has no files.
import { get, set, wakeAt } from "rkv:stored/state@0.1.0";

const encode = (text) => new TextEncoder().encode(text);

async function observe(word, argument) {
  switch (word) {
    case "clock":
      return Date.now();
    case "random":
      return crypto.getRandomValues(new Uint8Array(16));
    case "generator":
      return Math.random();
    case "order":
      return [...new Set("abcdefghi")];
    case "print":
      console.log("printed", argument);
      return "done";
    case "socket":
      return fetch(`http://${argument}/`).then(
        () => true,
        () => false,
      );
    case "fail":
      // jco makes a refusal of any exception in a function that can refuse, and `wake` cannot.
      wakeAt(0n);
      return argument;
  }
  throw { code: 1, message: "unknown" };
}

export const machine = {
  describe: () => ({ name: "probe", version: "js", schema: 1, readsSchemas: [1], protocols: [] }),
  adopt() {},
  async apply(_now, command) {
    const [word, argument] = new TextDecoder().decode(command).split(" ");
    const response = encode(String(await observe(word, argument)));
    set(encode(word), response);
    return { response, events: [] };
  },
  wake(_now, traps) {
    if (traps === 0) throw new Error(`failed ${new TextDecoder().decode(get(encode("fail")))}`);
    return [];
  },
  query: (_now, request) => get(request) ?? encode(""),
};
