import { assert, start, test } from "rkv/test";
import { links } from "./frozen_url.ts";

test("a URL of the top level can be read, and cannot change", () => {
  const { commands } = start(links);
  for (const change of [commands.move, commands.append]) {
    assert.ok(assert.refused(2, () => change()).includes("top level"));
  }
  assert.equal(commands.link({ path: "#c" }), "https://example.com/a?b=1#c 1");
});
