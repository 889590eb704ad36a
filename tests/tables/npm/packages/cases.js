// Each package as its README shows it. Node and a service run this same file.

import { addBusinessDays, addMonths, compareAsc, differenceInDays, format, formatDistance, parseISO } from "date-fns";
import Decimal from "decimal.js";
import _, { chunk } from "lodash-es";
import { marked } from "marked";
import semver from "semver";
import * as v from "valibot";
import { z } from "zod";

const URLS = [
  "https://example.com/a?b=c#d",
  "http://bücher.example:8080",
  "mailto:ann@example.com",
  "example",
  "http://",
];

const Player = z.object({ username: z.string().min(3), xp: z.number().int().default(0), mail: z.email().optional() });
const Link = z.url();
const Login = v.object({ email: v.pipe(v.string(), v.email()), password: v.pipe(v.string(), v.minLength(8)) });
const Address = v.pipe(v.string(), v.url());
const two = new Decimal(2);
const people = [
  { name: "bob", age: 40, team: "red" },
  { name: "ann", age: 36, team: "red" },
  { name: "eve", age: 36, team: "blue" },
];

export const cases = {
  zod: () => [
    Player.parse({ username: "billie", mail: "billie@example.com", other: 1 }),
    Player.safeParse({ username: 42, xp: 1.5, mail: "none" }).error.issues,
    z.array(z.coerce.number()).parse(["1", "2.5"]),
    URLS.map((it) => Link.safeParse(it).success),
  ],
  valibot: () => [
    v.parse(Login, { email: "jane@example.com", password: "12345678" }),
    v.safeParse(Login, { email: "", password: "" }).issues.map((it) => it.message),
    URLS.map((it) => v.is(Address, it)),
  ],
  dateFns: () => [
    format(new Date(2014, 1, 11), "yyyy-MM-dd"),
    [new Date(1995, 6, 2), new Date(1987, 1, 11), new Date(1989, 6, 10)].sort(compareAsc),
    format(addMonths(parseISO("2024-01-31T08:00:00+02:00"), 1), "PPPPpp"),
    differenceInDays(addBusinessDays(new Date(2024, 11, 20), 10), new Date(2024, 11, 20)),
    formatDistance(new Date(2020, 0, 1), new Date(2024, 5, 1), { addSuffix: true }),
  ],
  lodash: () => [
    chunk([1, 2, 3, 4, 5], 2),
    _.groupBy(people, "team"),
    _.chain(people).sortBy(["age", "name"]).map("name").value(),
    _.merge(_.cloneDeep({ a: [{ b: 1 }], at: new Date(0) }), { a: [{ c: 2 }] }),
    [_.get({ a: [{ b: 3 }] }, "a[0].b"), _.camelCase("Déjà vu"), _.isEqual(new Set([1]), new Set([1]))],
    [_.isPlainObject({}), _.isPlainObject(two)],
  ],
  decimal: () => [new Decimal(0.1).plus(0.2), two.sqrt(), two.ln(), two.pow(100).toFixed(), two.div(3).toFixed(5)],
  marked: () => [
    marked.parse("# Marked in Node.js\n\nRendered by **marked**."),
    marked.parse(
      "- [a](https://example.com/ä)\n- `b` & ~~c~~\n\n| x | y |\n| - | -: |\n| 1 | 2 |\n\n```js\n1 < 2\n```",
    ),
  ],
  semver: () => [
    [semver.valid("1.2.3"), semver.valid("a.b.c"), semver.clean("  =v1.2.3   ")],
    [semver.satisfies("1.2.3", "1.x || >=2.5.0 || 5.0.0 - 7.2.3"), semver.gt("1.2.3", "9.8.7")],
    [semver.minVersion(">=1.0.0").version, semver.valid(semver.coerce("v2"))],
  ],
};
