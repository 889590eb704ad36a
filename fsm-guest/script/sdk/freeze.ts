// An instance may be replaced between any two calls, so nothing may stay in its memory. Freezing makes such a mistake an
// exception instead of a value that is sometimes lost.

const kept: unknown[] = [];
/** A regular expression with `g` or `y` must write its `lastIndex`, so it is reset instead. */
const expressions: RegExp[] = [];

/** Registers the top-level variables of a module. The packer adds this call to each module. */
export function keep(values: unknown[]): void {
  for (const value of values) kept.push(value);
}

/** Calls a function with all expressions reset. A conversion can run within a command, so they are restored afterwards. */
export function withNewExpressions<A>(run: (argument: A) => unknown, argument: A): unknown {
  if (expressions.length === 0) return run(argument);
  const before = expressions.map((it) => it.lastIndex);
  for (const it of expressions) it.lastIndex = 0;
  try {
    return run(argument);
  } finally {
    for (const [at, it] of expressions.entries()) it.lastIndex = before[at];
  }
}

export function frozen(): never {
  throw new TypeError("a value of the top level cannot change, because it would be lost: keep state in a table");
}

function mutatorsOf(value: object): string[] {
  if (value instanceof Map || value instanceof WeakMap) {
    return ["set", "delete", "clear", "getOrInsert", "getOrInsertComputed"];
  }
  if (value instanceof Set || value instanceof WeakSet) return ["add", "delete", "clear"];
  if (value instanceof Iterator) return ["next", "return", "throw"];
  return value instanceof Date ? Object.getOwnPropertyNames(Date.prototype).filter((it) => it.startsWith("set")) : [];
}

const guarded = new Set<unknown>();

function disable(value: object, method: string): void {
  if (Reflect.defineProperty(value, method, { value: frozen })) return;
  // The author has frozen the value, which does not stop its methods. A check in the prototype slows all such values down.
  const prototype = Object.getPrototypeOf(value);
  const original = prototype[method];
  if (guarded.has(original)) return;
  prototype[method] = function (this: object, ...args: unknown[]): unknown {
    return Object.isFrozen(this) ? frozen() : original.apply(this, args);
  };
  guarded.add(prototype[method]);
}

/** The globals that packages have added. `null` in a script without packages. */
let ofPackages: string[] | null = null;

export function exemptGlobals(names: string[]): void {
  ofPackages = names;
}

/** A package keeps caches in its functions and in the instances of its classes, such as a schema of zod. */
function isOfPackage(value: object): boolean {
  const maker = typeof value === "function" ? value : value.constructor;
  return typeof maker === "function" && String(Reflect.get(maker, "fileName")).startsWith("npm:");
}

function freezeKept(): void {
  const seen = new Set<unknown>([globalThis]);
  while (kept.length > 0) {
    const value = kept.pop();
    const isObject = (typeof value === "object" && value !== null) || typeof value === "function";
    if (!isObject || seen.has(value) || ArrayBuffer.isView(value)) continue;
    seen.add(value);
    if (ofPackages && isOfPackage(value)) continue;
    if (value instanceof RegExp && (value.global || value.sticky)) {
      expressions.push(value);
      continue;
    }
    for (const key of Reflect.ownKeys(value)) {
      // A frozen prototype would forbid `this.x = 1` in each new object, if the prototype has an `x`.
      const isPrototype = key === "prototype" && typeof value === "function";
      if (!isPrototype) kept.push(Reflect.getOwnPropertyDescriptor(value, key)?.value);
    }
    if (value instanceof Map || value instanceof Set) keep([...value.keys(), ...value.values()]);
    for (const name of mutatorsOf(value)) disable(value, name);
    Object.freeze(value);
  }
}

/** Lets `error.name = ..` or `counts.constructor = 1` create an own property, which a frozen prototype would forbid. */
function allowOverriding(prototype: object, names: string[]): void {
  for (const name of names) {
    const value = Reflect.get(prototype, name);
    Reflect.defineProperty(prototype, name, {
      get: () => value,
      set(own) {
        if (this === prototype) frozen();
        Object.defineProperty(this, name, { value: own, writable: true, enumerable: true, configurable: true });
      },
    });
  }
}

/** Runs once, after the top level of all modules. */
export function seal(): void {
  const inherited = Object.getOwnPropertyNames(Object.prototype).filter((it) => it !== "__proto__");
  allowOverriding(Object.prototype, inherited);
  for (const { prototype } of [Error, TypeError, RangeError, SyntaxError]) {
    allowOverriding(prototype, ["name", "message", "constructor", "toString"]);
  }
  allowOverriding(Function.prototype, ["constructor", "toString", "apply", "bind", "call"]);
  // The enumerable globals are those of the SDK and of the author.
  for (const [name, value] of Object.entries(globalThis)) {
    if (!ofPackages?.includes(name)) kept.push(value);
  }
  freezeKept();
  // One level is enough to stop accidents. A deep walk would make each start of an instance much slower.
  for (const name of Object.getOwnPropertyNames(globalThis)) {
    const value = Reflect.get(globalThis, name);
    if (value instanceof RegExp || ArrayBuffer.isView(value) || ofPackages?.includes(name)) continue;
    Object.freeze(value);
    Object.freeze(value?.prototype);
  }
}
