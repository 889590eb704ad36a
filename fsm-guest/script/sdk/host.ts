// The functions that are written in Rust. Each checks its arguments. Tables, types and services are numbers here.

type Native = (...args: unknown[]) => never;

type Declaring = "type" | "table" | "outbox" | "cron" | "service";
type Reading = "now" | "timestamp" | "caller" | "claims" | "context" | "usage" | "get" | "require" | "page" | "count";
type Writing =
  | "insert"
  | "put"
  | "patch"
  | "delete"
  | "nextId"
  | "setLastId"
  | "uuid"
  | "secret"
  | "due"
  | "emit"
  | "send"
  | "attempt";
type Library = "decimal" | "calculate" | "round" | "compare" | "log" | "encode" | "decode" | "random" | "checkRefusal";
type Web = "parseUrl" | "changeUrl" | "parseForm" | "encodeForm" | "sha256" | "hmacSha256" | "randomBytes";
type Ruling = "changeBytes" | "storeGet" | "storeKeys" | "pairGet" | "pairList" | "pairSet" | "pairDelete";
type Testing =
  | "start"
  | "run"
  | "read"
  | "advance"
  | "setTimestamp"
  | "events"
  | "messages"
  | "acknowledge"
  | "fail"
  | "activate";

type Name = Declaring | Reading | Writing | Library | Web | Ruling | Testing | "setting";

// The result `never` can be assigned to any type: the declarations in rkv.d.ts say what each caller returns.
export const host: Record<Name, Native> = Object.freeze(Reflect.get(globalThis, "rkvHost"));
Reflect.deleteProperty(globalThis, "rkvHost");
