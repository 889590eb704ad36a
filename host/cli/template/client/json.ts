/** The part of a JSON Schema that tells which integers are `bigint`. */
interface Shape {
  $ref?: string;
  type?: string;
  big?: boolean;
  /** The value of a property that a result leaves out. */
  absent?: unknown;
  enum?: unknown[];
  required?: string[];
  properties?: Record<string, Shape>;
  values?: Shape;
  items?: Shape;
  tuple?: Shape[];
  any?: Shape[];
  all?: Shape[];
}

const isObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === "object" && value !== null && !Array.isArray(value);

const mapEntries = (object: object, change: (name: string, value: unknown) => [string, unknown]): object =>
  Object.fromEntries(Object.entries(object).map(([name, value]) => change(name, value)));

/** Like `JSON.stringify`, but writes a `bigint`, and throws for a value that would be sent as another. */
function stringify(value: unknown): string {
  if (typeof value === "bigint") return value.toString();
  if (typeof value === "number" && !Number.isFinite(value)) throw new TypeError(`JSON has no ${value}`);
  // Without the exponent, the service could take a rounded number for an exact integer.
  if (typeof value === "number" && Math.abs(value) > Number.MAX_SAFE_INTEGER) return value.toExponential();
  if (Array.isArray(value)) return `[${Array.from(value, stringify).join(",")}]`;
  if (["function", "symbol"].includes(typeof value)) throw new TypeError(`JSON has no ${typeof value}`);
  if (!isObject(value)) return JSON.stringify(value ?? null);
  if (typeof value.toJSON === "function") {
    const written: unknown = value.toJSON();
    if (written === null) throw new TypeError(`JSON has no ${value}`);
    return stringify(written);
  }
  // A plain object has at most one prototype, also if it is from another realm.
  if (Object.getPrototypeOf(Object.getPrototypeOf(value) ?? Object.prototype)) {
    throw new TypeError("an instance of a class is not data: pass a plain object, and bytes as a string in base64");
  }
  const members = Object.entries(value).filter(([, it]) => it !== undefined);
  return `{${members.map(([name, it]) => `${JSON.stringify(name)}:${stringify(it)}`).join(",")}}`;
}

/** Like `JSON.parse`, but an integer beyond 2^53 is a `bigint`. Marks such integers and all strings to tell them apart. */
function parse(json: string): unknown {
  const marked = json.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g, (token) => {
    if (token.startsWith('"')) return `"s${token.slice(1)}`;
    return /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)) ? `"n${token}"` : token;
  });
  const restore = (value: unknown): unknown => {
    if (typeof value === "string") return value.startsWith("n") ? BigInt(value.slice(1)) : value.slice(1);
    if (Array.isArray(value)) return value.map(restore);
    return isObject(value) ? mapEntries(value, (name, it) => [name.slice(1), restore(it)]) : value;
  };
  return restore(JSON.parse(marked));
}

/** Returns a function that makes each integer of 64 bits a `bigint`, also a small one. */
function decoder(types: Record<string, Shape>): (shape: Shape | undefined, value: unknown) => unknown {
  const partsOf = (shape: Shape): Shape[] => [
    ...(shape.all ?? []),
    ...(shape.$ref ? [types[shape.$ref.slice(shape.$ref.lastIndexOf("/") + 1)] ?? {}] : []),
  ];
  const memberOf = (shape: Shape, name: string): Shape | undefined =>
    Object.entries(shape.properties ?? {}).find(([own]) => own === name)?.[1] ?? shape.values;

  function fits(shape: Shape | undefined, value: unknown): boolean {
    if (!shape || (value === null && !shape.enum)) return true;
    const isInteger = typeof value === "bigint" || Number.isInteger(value);
    const kinds = [Array.isArray(value) ? "array" : typeof value, isInteger && "integer"];
    if ((shape.type && !kinds.includes(shape.type)) || shape.enum?.includes(value) === false) return false;
    if (isObject(value)) {
      if (shape.required?.some((name) => !(name in value))) return false;
      if (!Object.entries(value).every(([name, it]) => fits(memberOf(shape, name), it))) return false;
    }
    return partsOf(shape).every((it) => fits(it, value)) && (shape.any?.some((it) => fits(it, value)) ?? true);
  }

  return function decode(shape, value): unknown {
    if (!shape || value === null) return value;
    let own: unknown = value;
    for (const part of [...partsOf(shape), shape.any?.find((it) => fits(it, value))]) own = decode(part, own);
    if (shape.big && Number.isInteger(own)) return BigInt(own as number);
    if (shape.type === "number" && typeof own === "bigint") return Number(own);
    if (Array.isArray(own)) return own.map((it, at) => decode(shape.tuple?.[at] ?? shape.items, it));
    if (!isObject(own)) return own;
    const absent = Object.entries(shape.properties ?? {}).filter(([, it]) => "absent" in it);
    const whole = { ...Object.fromEntries(absent.map(([name, it]) => [name, it.absent])), ...own };
    return mapEntries(whole, (name, it) => [name, decode(memberOf(shape, name), it)]);
  };
}

export { decoder, isObject, parse, type Shape, stringify };
