// The command lines that do the same as a request.

import { BASE, conditionOf, target } from "./api.js";
import { escaped, toPlain } from "./bytes.js";
import { monitor } from "./monitor.js";
import { session } from "./session.js";

/** Linux takes 128 KiB for one argument. */
const MAX_ARGUMENT = 100_000;

/** @param {string} word */
export const quoted = (word) =>
  /^[\w@%+:,./-][\w@%+=:,./-]*$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;

/**
 * Text that a page can show and a shell can take, as it is.
 * @param {string | null} word @returns {word is string}
 */
const isFit = (word) => word !== null && word.length < MAX_ARGUMENT && escaped(word) === word;

/**
 * How a body gets into the commands.
 * @param {Call["body"]} body
 */
function bodyOf(body) {
  if (body === undefined || body === "") return { pipe: "", curl: "", rkv: "" };
  if (body instanceof File) {
    const name = quoted(`./${body.name}`);
    return { pipe: "", curl: ` --data-binary @${name}`, rkv: ` --body - < ${name}` };
  }
  const text = typeof body === "string" ? toPlain(body) : null;
  const word = typeof body !== "string" ? '"$RKV_NEW_PASSWORD"' : isFit(text) && text !== "-" && quoted(text);
  if (word) return { pipe: "", curl: ` --data-raw ${word}`, rkv: ` --body=${word}` };
  return { pipe: `printf %s ${btoa(String(body))} | base64 -d | `, curl: " --data-binary @-", rkv: " --body -" };
}

/** `rkv` knows no path, so behind a proxy that adds one it gets the node's own address. */
function endpoint() {
  if (BASE.pathname !== "/") {
    const address = monitor.members.find((it) => it.id === monitor.own)?.http_addr ?? "HOST:PORT";
    return ` -e ${quoted(`${session.isPermanent && !address.includes("://") ? "https://" : ""}${address}`)}`;
  }
  const isSecure = BASE.protocol === "https:";
  return ` -e ${quoted(`${isSecure ? "https://" : ""}${BASE.hostname}:${BASE.port || (isSecure ? 443 : 80)}`)}`;
}

function credentials() {
  const ca = session.isPermanent && BASE.protocol === "https:" ? ' --cacert "$RKV_CACERT"' : "";
  if (session.by === "certificate") return `${ca} --cert "$RKV_CERT" --key "$RKV_KEY"`;
  return session.by ? `${ca} -H "Authorization: Bearer $RKV_TOKEN"` : ca;
}

/** @param {Call} call @returns {{ rkv: string | null, curl: string | null }} */
export function commandLines(call) {
  const { pipe, curl, rkv } = bodyOf(call.body);
  /**
   * With `set -C`, a request that fails cannot empty an earlier file.
   * @param {string} line
   */
  const saved = (line) => (call.saveAs ? `(set -C; umask 077; ${line} > ${quoted(call.saveAs)})` : line);
  const words = call.rkv?.words ?? [];
  const args = call.rkv?.args ?? [];
  const all = [...words, ...(args.some((it) => it?.startsWith("-")) ? ["--"] : []), ...args];
  const flags = [
    call.method === "GET" ? "" : ` -X ${call.method}`,
    call.accept ? ` -H ${quoted(`Accept: ${call.accept}`)}` : "",
    call.subject ? ` -H ${quoted(`Rkv-Act-As: ${encodeURIComponent(call.subject)}`)}` : "",
    ...conditionOf(call).map(([name, value]) => ` -H ${quoted(`${name}: ${value}`)}`),
    call.saveAs ? " -f" : "",
  ];
  const own = call.rkv && all.every(isFit) && `rkv${endpoint()} ${all.map(quoted).join(" ")}`;
  const api = `${pipe}rkv${endpoint()} api ${call.method} ${quoted(`/${target(call)}`)}${rkv}`;
  const url = quoted(BASE.href + target(call));
  return {
    // `rkv api` cannot ask for another format, or act for an end user.
    rkv: (!call.rkv && call.accept) || (!own && call.subject) ? null : own && call.rkv?.saves ? own : saved(own || api),
    curl: call.isSeries ? null : saved(`${pipe}curl${flags.join("")} ${url}${credentials()}${curl}`),
  };
}
