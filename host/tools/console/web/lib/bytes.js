// Keys and values are bytes. They become text only to be shown.

// Without `ignoreBOM`, a value that begins with a byte-order mark would lose it.
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Characters that hide, or that move the text around them. */
const INVISIBLE = /(?![\n\t])[\p{Cc}\p{Bidi_Control}\u200b\u2028\u2029\ufeff]/gu;

/** @param {Uint8Array} array @returns {Bytes} */
export function fromArray(array) {
  let bytes = "";
  for (let at = 0; at < array.length; at += 8192) bytes += String.fromCharCode(...array.subarray(at, at + 8192));
  return bytes;
}

/** @param {Bytes} bytes */
export function toArray(bytes) {
  const array = new Uint8Array(bytes.length);
  for (let at = 0; at < bytes.length; at++) array[at] = bytes.charCodeAt(at);
  return array;
}

/** @param {string} text @returns {Bytes} */
export const fromText = (text) => fromArray(new TextEncoder().encode(text));

/** @param {Blob} blob @returns {Promise<Bytes>} */
export const fromBlob = async (blob) => fromArray(new Uint8Array(await blob.arrayBuffer()));

/**
 * Null unless the bytes are UTF-8.
 * @param {Bytes} bytes
 */
export function toText(bytes) {
  try {
    return decoder.decode(toArray(bytes));
  } catch {
    return null;
  }
}

/** @param {string} byte */
export const hexOf = (byte) => byte.charCodeAt(0).toString(16).padStart(2, "0");

/**
 * Writes invisible characters as JSON would.
 * @param {string} text
 */
export const escaped = (text) =>
  text.replace(INVISIBLE, (it) => (it === "\r" ? "\\r" : `\\u${it.charCodeAt(0).toString(16).padStart(4, "0")}`));

/**
 * Null unless the bytes are text that looks like what it is.
 * @param {Bytes} bytes
 */
export function toPlain(bytes) {
  const text = toText(bytes);
  return text !== null && escaped(text) === text ? text : null;
}

/**
 * Any bytes as text.
 * @param {Bytes} bytes
 */
export const readable = (bytes) => escaped(toText(bytes) ?? bytes.replace(/[^ -~\n]/g, (it) => `\\x${hexOf(it)}`));

/**
 * A key in one line. No two keys look the same, so a space that a page would not show is escaped.
 * @param {Bytes} key
 */
export const shown = (key) =>
  readable(key.replaceAll("\\", "\\\\"))
    .replaceAll("\n", "\\n")
    .replaceAll("\t", "\\t")
    .replace(/^ | $|(?<= ) /g, "\\x20")
    .replace(/(?! )[\p{Zs}\u00ad\u2060]/gu, (it) => `\\u${it.charCodeAt(0).toString(16).padStart(4, "0")}`);

/**
 * The same for the name of a user, a role or a token.
 * @param {string} name
 */
export const shownName = (name) => shown(fromText(name));

/** @param {string | undefined} text @param {string | undefined} base64 @returns {Bytes} */
export const either = (text, base64) => (base64 === undefined ? fromText(text ?? "") : atob(base64));

/** @param {Named} named */
export const keyOf = (named) => either(named.key, named.key_base64);

/** @param {Item} item @returns {Entry} */
export function entryOf(item) {
  const value = either(item.value, item.value_base64);
  const { revision, version, lease } = item;
  return {
    key: keyOf(item),
    value,
    size: item.size ?? value.length,
    revision,
    created: item.create_revision,
    version,
    lease,
  };
}

/**
 * The field of JSON with these bytes.
 * @param {string} name @param {Bytes} bytes
 */
export function field(name, bytes) {
  const text = toPlain(bytes);
  return text === null ? { [`${name}_base64`]: btoa(bytes) } : { [name]: text };
}

/**
 * For a query or the fragment.
 * @param {Bytes} bytes
 */
export const percent = (bytes) => bytes.replace(/[^\w.~/-]/g, (it) => `%${hexOf(it).toUpperCase()}`);

/** @param {string} text @returns {Bytes} */
export const unpercent = (text) =>
  fromText(text).replace(/%([\da-f]{2})/gi, (_, digits) => String.fromCharCode(Number.parseInt(digits, 16)));

/** @param {Query} query */
export function queryText(query) {
  const pairs = Object.entries(query).flatMap(([name, values]) => [values ?? []].flat().map((it) => [name, it]));
  return pairs.map(([name, value], at) => `${at ? "&" : "?"}${name}=${percent(String(value))}`).join("");
}

/**
 * The first key after all with a prefix. `\0` stands for no end, as in etcd.
 * @param {Bytes} prefix
 */
export function prefixEnd(prefix) {
  const rest = prefix.replace(/\xff+$/, "");
  return rest ? rest.slice(0, -1) + String.fromCharCode(rest.charCodeAt(rest.length - 1) + 1) : "\0";
}

/**
 * The folder that a key is in.
 * @param {Bytes} key
 */
export const folderOf = (key) => key.slice(0, key.lastIndexOf("/") + 1);

/** 128 random bits. `crypto.randomUUID` is missing on plain HTTP. */
export const randomId = () => [...fromArray(crypto.getRandomValues(new Uint8Array(16)))].map(hexOf).join("");
