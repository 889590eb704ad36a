// A node on loopback with a query `get`, a paged query `list` (the highest number first) and a command `put`. The function
// `echo` returns its arguments, or fails with their `problem`.

import { createHash } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";

export const problem = (status, code, more) => ({ type: `urn:rkv:problem:${code}`, status, code, ...more });

/** With `isRising`, the lowest number is first, and cursors begin with "+". */
function page({ rows, isRising }, after) {
  const [start, end] = (after ?? "").split(".");
  const order = (a, b) => (isRising ? a - b : b - a);
  const all = rows.filter((it) => (!start || order(it, +start) > 0) && (!end || order(it, +end) <= 0)).sort(order);
  if (end && all.length <= 6) return { items: all, next: end };
  return { items: all.slice(0, 3), next: all.length > 3 ? `${isRising ? "+" : ""}${all[2]}` : null };
}

/** The texts of a client's frames, which are masked, and shorter than 126 bytes in these tests. */
async function* textsOf(socket) {
  let bytes = Buffer.alloc(0);
  for await (const piece of socket) {
    bytes = Buffer.concat([bytes, piece]);
    while (bytes.length >= 6 + (bytes[1] & 127)) {
      if ((bytes[0] & 15) === 8) return;
      const end = 6 + (bytes[1] & 127);
      yield String(bytes.subarray(6, end).map((it, at) => it ^ bytes[2 + (at % 4)]));
      bytes = bytes.subarray(end);
    }
  }
}

export async function startNode(context, settings = {}) {
  const node = { rows: [], value: 0, index: 1, upgrades: true, expiresInMs: null, accepts: () => true, ...settings };
  Object.assign(node, { requests: [], auths: [], answers: [], watches: new Set(), sockets: new Set() });
  const run = (name, args) => (name === "list" ? page(node, args.after) : name === "echo" ? args : node.value);
  const runInBatch = ({ function: name, arguments: args }) =>
    args.problem ? { error: args.problem } : { result: run(name, args) };
  const isForeign = (cursor) => cursor && cursor.startsWith("+") !== Boolean(node.isRising);
  const failureOf = ({ after }) =>
    (node.refuses?.(after) || after?.split(".").some(isForeign)) && { code: 1, message: "invalid arguments" };
  const refused = problem(401, "invalid_credentials");

  const server = createServer(async (request, response) => {
    let body = "";
    for await (const piece of request) body += piece;
    node.requests.push(Object.assign(request, { body }));
    const isAccepted = node.accepts(request.headers.authorization?.slice(7) ?? null);
    const { pathname, searchParams } = new URL(request.url, node.url);
    const name = pathname.split("/").pop();
    if (name === "batch" && node.onBatch) return node.onBatch(response);
    const [answer, headers] = node.answers.shift() ?? [isAccepted ? JSON.parse(body).problem : refused];
    if (answer) {
      response.writeHead(answer.status, { "content-type": "application/problem+json", ...headers });
      return response.end(JSON.stringify(answer));
    }
    if (name === "batch") {
      const { commands, queries } = JSON.parse(body);
      const results = (commands ?? queries).map(runInBatch);
      return response.writeHead(200, { "x-request-id": "1" }).end(JSON.stringify({ results }));
    }
    const result = () => JSON.stringify(run(name, JSON.parse(body)));
    if (!searchParams.has("watch")) return response.writeHead(200, { "x-request-id": "1" }).end(result());
    response.writeHead(200, { "x-request-id": "1", "content-type": "text/event-stream" });
    const send = () => {
      const failure = failureOf(JSON.parse(body));
      const [event, data] = failure ? ["refused", JSON.stringify(failure)] : ["result", result()];
      response.write(`event: ${event}\nid: ${node.index}\ndata: ${data}\n\n`);
    };
    node.watches.add(send);
    response.on("close", () => node.watches.delete(send));
    send();
  });

  server.on("upgrade", async (request, socket) => {
    socket.on("error", () => {});
    if (!node.upgrades) return socket.end("HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n");
    const hash = createHash("sha1").update(
      `${request.headers["sec-websocket-key"]}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`,
    );
    socket.write("HTTP/1.1 101 Switching Protocols\r\nupgrade: websocket\r\nconnection: upgrade\r\n");
    socket.write(`sec-websocket-accept: ${hash.digest("base64")}\r\n\r\n`);
    socket.say = (message) => {
      const text = Buffer.from(JSON.stringify(message));
      const size = text.length < 126 ? [text.length] : [126, text.length >> 8, text.length & 255];
      socket.write(Buffer.concat([Buffer.from([129, ...size]), text]));
    };
    const own = new Map();
    node.sockets.add(socket);
    try {
      for await (const text of textsOf(socket)) {
        const { type, id, query, args, ...auth } = JSON.parse(text);
        if (type === "auth") {
          node.auths.push(auth);
          if (node.accepts(auth.token)) socket.say({ type: "ready", expires_in_ms: node.expiresInMs });
          else socket.say({ type: "error", id: null, status: 401, ends: true, problem: refused });
        } else if (type === "unsubscribe") node.watches.delete(own.get(id));
        else if (node.answers.length > 0) socket.say({ type: "error", id, ...node.answers.shift() });
        else {
          own.set(id, () => {
            const failure = failureOf(args);
            if (failure) socket.say({ type: "error", id, status: 422, ends: false, problem: { failure } });
            else socket.say({ type: "result", id, index: node.index, value: run(query, args) });
          });
          node.watches.add(own.get(id));
          // A new subscription answers late, so that a gap would show.
          setTimeout(own.get(id), node.delayMs ?? 30);
        }
      }
    } catch (error) {
      if (!socket.destroyed) throw error;
    }
    node.sockets.delete(socket);
    for (const it of own.values()) node.watches.delete(it);
  });

  node.change = (changes) => {
    Object.assign(node, changes, { index: node.index + 1 });
    for (const send of node.watches) send();
  };
  node.cut = () => {
    for (const it of node.sockets) it.destroy();
    server.closeAllConnections();
  };
  node.stop = () => {
    server.close();
    node.cut();
  };
  node.start = (port = new URL(node.url).port) => once(server.listen(port, "127.0.0.1"), "listening");
  await node.start(0);
  node.url = `http://127.0.0.1:${server.address().port}`;
  context.after(node.stop);
  return node;
}
