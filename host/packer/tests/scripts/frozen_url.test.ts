import { command, service, t } from "rkv";
import { assert, start, test } from "rkv/test";

const HOME = new URL("https://example.com/a?b=1");

const links = service({
  name: "links",
  commands: {
    link: command({ path: t.string }, (_, { path }) => `${new URL(path, HOME)} ${HOME.searchParams.get("b")}`),
    move: command({}, () => {
      HOME.pathname = "/moved";
    }),
    append: command({}, () => HOME.searchParams.append("c", "2")),
  },
});

test("a URL of the top level can be read, and cannot change", () => {
  const { commands } = start(links);
  for (const change of [commands.move, commands.append]) {
    assert.ok(assert.refused(2, () => change()).includes("top level"));
  }
  assert.equal(commands.link({ path: "#c" }), "https://example.com/a?b=1#c 1");
});
