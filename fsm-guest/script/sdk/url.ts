// `URL` and `URLSearchParams`. Only a script that mentions them loads this module.

import { frozen } from "./freeze.ts";
import { host } from "./host.ts";

type Pair = [name: string, value: string];
type Parts = Record<string, string>;

const SETTABLE = "href protocol username password host hostname port pathname search hash".split(" ");

const textOf = (value: unknown): string => `${value}`.toWellFormed();
const pairsOf = (query: string): Pair[] => host.parseForm(query.startsWith("?") ? query.slice(1) : query);
const queryOf = (pairs: Pair[]): string =>
  pairs.map((pair) => pair.map((it) => host.encodeForm(it)).join("=")).join("&");

/** Private fields cannot be frozen. */
function expectMutable(value: object): void {
  if (Object.isFrozen(value)) frozen();
}

/** Makes parameters a view of the query of a URL. */
let link: (parameters: URLSearchParams, url: URL) => URLSearchParams;

class URLSearchParams {
  #own: Pair[];
  #url: URL | null = null;
  /** The query from which `#own` was read. */
  #search = "";

  static {
    link = (parameters, url) => {
      parameters.#url = url;
      return parameters;
    };
  }

  constructor(init: unknown = "") {
    if (typeof init !== "object" || init === null) {
      this.#own = pairsOf(textOf(init));
      return;
    }
    const pairs = Symbol.iterator in init ? [...(init as Iterable<Iterable<unknown>>)] : Object.entries(init);
    this.#own = pairs.map((it) => [...it].map(textOf) as Pair);
    if (this.#own.some((it) => it.length !== 2)) throw new TypeError("each query pair must be a name and a value");
  }

  get #pairs(): Pair[] {
    if (this.#url && this.#url.search !== this.#search) {
      this.#search = this.#url.search;
      this.#own = pairsOf(this.#search);
    }
    return this.#own;
  }

  set #pairs(pairs: Pair[]) {
    expectMutable(this);
    if (this.#url) this.#url.search = queryOf(pairs);
    else this.#own = pairs;
  }

  #matcher(name: unknown, value?: unknown): (pair: Pair) => boolean {
    const [wanted, only] = [textOf(name), value === undefined ? null : textOf(value)];
    return (it) => it[0] === wanted && (only === null || it[1] === only);
  }

  get size(): number {
    return this.#pairs.length;
  }

  append(name: unknown, value: unknown): void {
    this.#pairs = [...this.#pairs, [textOf(name), textOf(value)]];
  }

  delete(name: unknown, value?: unknown): void {
    const matches = this.#matcher(name, value);
    this.#pairs = this.#pairs.filter((it) => !matches(it));
  }

  get(name: unknown): string | null {
    return this.getAll(name)[0] ?? null;
  }

  getAll(name: unknown): string[] {
    return this.#pairs.filter(this.#matcher(name)).map((it) => it[1]);
  }

  has(name: unknown, value?: unknown): boolean {
    return this.#pairs.some(this.#matcher(name, value));
  }

  set(name: unknown, value: unknown): void {
    const matches = this.#matcher(name);
    const [first, others] = [this.#pairs.findIndex(matches), this.#pairs.filter((it) => !matches(it))];
    this.#pairs = others.toSpliced(first < 0 ? others.length : first, 0, [textOf(name), textOf(value)]);
  }

  sort(): void {
    this.#pairs = this.#pairs.toSorted(([a], [b]) => Number(a > b) - Number(a < b));
  }

  forEach(visit: (value: string, name: string, all: URLSearchParams) => void, self?: unknown): void {
    for (const [name, value] of this.#pairs) visit.call(self, value, name, this);
  }

  entries(): IterableIterator<Pair> {
    return this.#pairs.map((it): Pair => [...it]).values();
  }

  keys(): IterableIterator<string> {
    return this.#pairs.map((it) => it[0]).values();
  }

  values(): IterableIterator<string> {
    return this.#pairs.map((it) => it[1]).values();
  }

  [Symbol.iterator](): IterableIterator<Pair> {
    return this.entries();
  }

  toString(): string {
    return queryOf(this.#pairs);
  }

  get [Symbol.toStringTag](): string {
    return "URLSearchParams";
  }
}

const parse = (url: unknown, base: unknown): Parts | null =>
  host.parseUrl(textOf(url), base === undefined ? null : textOf(base));

function expectValid(parts: Parts | null): Parts {
  if (parts === null) throw new TypeError("Invalid URL");
  return parts;
}

class URL {
  #parts: Parts;
  #parameters: URLSearchParams | undefined;
  declare search: string;

  static {
    for (const name of SETTABLE) {
      Object.defineProperty(URL.prototype, name, {
        get(this: URL): string {
          return this.#parts[name];
        },
        set(this: URL, value: unknown): void {
          expectMutable(this);
          this.#parts = expectValid(host.changeUrl(this.#parts.href, name, textOf(value)));
        },
      });
    }
  }

  constructor(url: unknown, base?: unknown) {
    this.#parts = expectValid(parse(url, base));
  }

  static canParse(url: unknown, base?: unknown): boolean {
    return parse(url, base) !== null;
  }

  static parse(url: unknown, base?: unknown): URL | null {
    return URL.canParse(url, base) ? new URL(url, base) : null;
  }

  get origin(): string {
    return this.#parts.origin;
  }

  get searchParams(): URLSearchParams {
    this.#parameters ??= link(new URLSearchParams(), this);
    return this.#parameters;
  }

  toString(): string {
    return this.#parts.href;
  }

  toJSON(): string {
    return this.#parts.href;
  }

  get [Symbol.toStringTag](): string {
    return "URL";
  }
}

Object.assign(globalThis, { URL, URLSearchParams });
