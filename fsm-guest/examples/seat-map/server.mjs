// The backend of the seat map, and the receiver of its mails. start.sh writes client.mts beside this file.

import { createHmac, timingSafeEqual } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { connect, Refusal } from "./client.mts";

const MAX_BODY_BYTES = 4096;
const MAX_SIGNATURE_AGE_SECONDS = 300;

const read = (name) => readFileSync(new URL(name, import.meta.url), "utf8");
const seats = connect({ endpoints: [process.env.RKV_ENDPOINTS] });
const secret = Buffer.from(read("relay.secret").replace("whsec_", ""), "base64");
/** The idempotency keys of the mails so far. A real receiver stores each key together with its work. */
const delivered = new Set();

async function bodyOf(request) {
  let body = "";
  for await (const piece of request.setEncoding("utf8")) {
    body += piece;
    if (body.length > MAX_BODY_BYTES) throw new RangeError("the request is too large");
  }
  return body;
}

function isSigned({ headers }, body) {
  const signed = `${headers["webhook-id"]}.${headers["webhook-timestamp"]}.${body}`;
  const expected = Buffer.from(`v1,${createHmac("sha256", secret).update(signed).digest("base64")}`);
  const found = Buffer.from(headers["webhook-signature"] ?? "");
  const isRecent = Math.abs(Date.now() / 1000 - Number(headers["webhook-timestamp"])) < MAX_SIGNATURE_AGE_SECONDS;
  return isRecent && found.length === expected.length && timingSafeEqual(found, expected);
}

async function receiveMail(request, response) {
  const body = await bodyOf(request);
  if (!isSigned(request, body)) return response.writeHead(401).end();
  const [key, { to, seat }] = [request.headers["webhook-id"], JSON.parse(body)];
  if (!delivered.has(key)) console.log(`mail to ${JSON.stringify(to)}: your ticket for seat ${seat}`);
  delivered.add(key);
  response.writeHead(204).end();
}

/** Passes a live query on to the browser. A real backend takes the customer from its session. */
async function streamMap(request, response) {
  const customer = new URL(request.url, "http://localhost").searchParams.get("customer") ?? "";
  const closed = new AbortController();
  const { signal } = closed;
  response.on("close", () => closed.abort());
  response.writeHead(200, { "content-type": "text/event-stream" });
  for await (const { result } of seats.live.map({ customer }, { signal })) {
    if (result && !response.write(`data: ${JSON.stringify(result)}\n\n`)) await once(response, "drain", { signal });
  }
}

const command = (name) => async (request, response) => {
  // Another site cannot send this type without the backend's consent.
  if (request.headers["content-type"] !== "application/json") return response.writeHead(415).end();
  await seats.commands[name](JSON.parse(await bodyOf(request)));
  response.writeHead(204).end();
};

const file = (name, type) => (_, response) => response.writeHead(200, { "content-type": type }).end(read(name));

const routes = new Map([
  ["GET /", file("index.html", "text/html; charset=utf-8")],
  ["GET /page.js", file("page.js", "text/javascript")],
  ["GET /map", streamMap],
  ["POST /hold", command("hold")],
  ["POST /buy", command("buy")],
  ["POST /mail", receiveMail],
]);

const server = createServer(async (request, response) => {
  try {
    const route = routes.get(`${request.method} ${request.url.split("?")[0]}`);
    await (route ? route(request, response) : response.writeHead(404).end());
  } catch (error) {
    if (response.headersSent) return response.end();
    response.writeHead(error instanceof Refusal ? 409 : 500, { "content-type": "text/plain" }).end(error.message);
  }
});
server.listen(Number(process.env.PORT), "127.0.0.1", () => console.log(`open http://127.0.0.1:${process.env.PORT}`));
