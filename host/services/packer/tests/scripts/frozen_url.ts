import { command, service, t } from "rkv";

const HOME = new URL("https://example.com/a?b=1");

export const links = service({
  name: "links",
  commands: {
    link: command({ path: t.string }, (_, { path }) => `${new URL(path, HOME)} ${HOME.searchParams.get("b")}`),
    move: command({}, () => {
      HOME.pathname = "/moved";
    }),
    append: command({}, () => HOME.searchParams.append("c", "2")),
  },
});
