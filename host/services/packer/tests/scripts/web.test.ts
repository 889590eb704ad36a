// The expected values of the web globals are those of Node.

import { hex, hmacSha256, service, sha256 } from "rkv";
import { assert, start, test } from "rkv/test";

function errorOf(call: () => unknown): string {
  try {
    call();
  } catch (error) {
    return (error as Error).name;
  }
  return "none";
}

test("a URL is parsed and changed", () => {
  const url = new URL("../c d?q=é#top", "HTTPS://ann:pw@Example.com:443/a/b/");
  assert.equal(url.href, "https://ann:pw@example.com/a/c%20d?q=%C3%A9#top");
  assert.equal([url.origin, url.port, url.searchParams.get("q")], ["https://example.com", "", "é"]);
  url.port = "8080";
  url.hash = "";
  url.searchParams.append("r", "1 + 1");
  assert.equal(JSON.stringify(url), '"https://ann:pw@example.com:8080/a/c%20d?q=%C3%A9&r=1+%2B+1"');
  url.search = "x=1";
  assert.equal([...url.searchParams], [["x", "1"]]);
  assert.equal(
    ["mailto:a@example.com", "/a", "http://"].map((it) => URL.canParse(it)),
    [true, false, false],
  );
  assert.equal([URL.parse("a b"), errorOf(() => new URL("a b"))], [null, "TypeError"]);
});

test("search parameters keep their order", () => {
  const all = new URLSearchParams("?b=1&a=x+y&b=2&c&d=%zz");
  assert.equal([all.size, all.getAll("b"), all.get("a"), all.get("c"), all.get("e")], [5, ["1", "2"], "x y", "", null]);
  all.set("b", "~*");
  all.delete("c");
  assert.equal(`${all}`, "b=%7E*&a=x+y&d=%25zz");
  all.sort();
  assert.equal([...all.keys()], ["a", "b", "d"]);
  assert.equal(`${new URLSearchParams({ a: "&" })}`, "a=%26");
});

test("structuredClone copies deeply, with cycles", () => {
  const parts = [new Date(5), new Map([[1n, { a: 1 }]]), new Set([2]), new Uint8Array([3]), /a/g];
  const whole = { parts, self: {} };
  whole.self = whole;
  const copy = structuredClone(whole);
  assert.equal(copy.parts, parts);
  assert.ok(copy.self === copy && copy.parts.every((it, at) => it !== parts[at]));
  assert.equal(
    errorOf(() => structuredClone({ run() {} })),
    "DataCloneError",
  );
});

test("atob and btoa use Latin-1", () => {
  assert.equal([btoa("aÿ"), btoa(""), atob("Yf8="), atob(" Yf\n8")], ["Yf8=", "", "aÿ", "aÿ"]);
  for (const call of [() => btoa("€"), () => atob("Y"), () => atob("Y-8=")]) {
    assert.equal(errorOf(call), "InvalidCharacterError");
  }
});

test("hashes match FIPS 180 and RFC 4231", () => {
  assert.equal(hex(sha256("abc")), "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
  assert.equal(sha256("é"), sha256(new Uint8Array([0xc3, 0xa9])));
  assert.equal(
    hex(hmacSha256("Jefe", "what do ya want for nothing?")),
    "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843",
  );
  assert.equal(
    hex(hmacSha256(new Uint8Array(131).fill(0xaa), "Test Using Larger Than Block-Size Key - Hash Key First")),
    "60e431591ee0b67f0d8a26aacbf5b77f8e0bc6213728c5140546040f0ee37f54",
  );
});

test("random values fill only the given view of an array of integers", () => {
  start(service({ name: "a" })).read(() => {
    const bytes = new Uint8Array(40);
    const view = new Uint32Array(bytes.buffer, 4, 8);
    assert.equal(crypto.getRandomValues(view) === view, true);
    assert.equal([new Set(view).size, hex(bytes.slice(0, 4)), hex(bytes.slice(36))], [8, "00000000", "00000000"]);
    const wrong = [new Float64Array(1), new Uint8Array(65_537)];
    const errors = wrong.map((it) => errorOf(() => crypto.getRandomValues(it as Uint8Array)));
    assert.equal(errors, ["TypeMismatchError", "QuotaExceededError"]);
    assert.equal(
      /^[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/.test(crypto.randomUUID()),
      true,
    );
  });
});
