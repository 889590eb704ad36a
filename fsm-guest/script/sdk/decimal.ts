import type * as Api from "rkv";
import { host } from "./host.ts";

export class Decimal implements Api.Decimal {
  readonly #text: string;

  constructor(text: string) {
    this.#text = text;
  }

  plus(other: unknown): Decimal {
    return host.calculate("+", this, other);
  }

  minus(other: unknown): Decimal {
    return host.calculate("-", this, other);
  }

  times(other: unknown): Decimal {
    return host.calculate("*", this, other);
  }

  dividedBy(other: unknown): Decimal {
    return host.calculate("/", this, other);
  }

  round(places: number): Decimal {
    return host.round(this, places);
  }

  compare(other: unknown): number {
    return host.compare(this, other);
  }

  toString(): string {
    return this.#text;
  }

  toJSON(): string {
    return this.#text;
  }

  /** `a + b` would join two strings, and `a < b` would compare them as text. */
  valueOf(): never {
    throw new TypeError("a Decimal has no operators: use plus, minus, times, dividedBy or compare");
  }

  get [Symbol.toStringTag](): string {
    return "Decimal";
  }
}
