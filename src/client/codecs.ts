/** Codecs, which convert values to and from bytes. */
import { optionNames } from "../base/option-names.js";
import { formatIssue } from "../base/schema-issues.js";
import { type Bytes, describeType, valueBytes } from "./bytes.js";
import { codecError } from "./errors.js";
import type { Validate } from "./json/json-reads.js";
import { longNumber, parseJson, stringifyJson } from "./json/json-text.js";
import { JsonTransaction } from "./json/json-transaction.js";

/**
 * Converts values to and from bytes. Both methods must be synchronous. Errors that they throw are passed on to the caller (see
 * `KeyValue.value`). `Input` is another type that can be written, such as the input of a schema.
 */
export interface Codec<T, Input = never> {
  /** Encodes a value for storage. If this method throws, the write rejects before anything is sent. */
  encode(value: T | Input): Bytes;
  /** Decodes a stored value. The codec may retain `bytes` unless `borrows` is set. */
  decode(bytes: Bytes): T;
  /** Set to true if `decode` keeps no reference to its input. The client then does not need to copy the input. Defaults to false. */
  readonly borrows?: boolean;
  /**
   * Begins a read-modify-write. Rewrites with the same `transaction` know each other's reads and writes.
   *
   * @internal
   */
  startRewrite?(transaction?: object): Rewrite<T> | undefined;
}

/**
 * Preserves the stored form of the parts that a read-modify-write leaves unchanged.
 *
 * @internal
 */
export interface Rewrite<T> {
  /** Call it before `decoded` can be mutated. */
  read(key: string, stored: Bytes | undefined, decoded: T | undefined): void;
  delete(key: string): void;
  /** Records a write by a codec that has no rewrite. */
  outdate(key: string): void;
  write(key: string, value: T): Bytes;
  /** Call it before the commit. Throws if the writes could together lose data. */
  finish(): void;
}

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true, fatal: true });

/**
 * The codec for UTF-8 text. Decoding throws for invalid UTF-8, so use `bytes` for binary values. Encoding accepts well-formed strings and
 * bytes, writes numbers, bigints and booleans as text, and throws a TypeError for anything else.
 */
export const utf8: Codec<string> = {
  encode: valueBytes,
  decode(value) {
    try {
      return decoder.decode(value);
    } catch {
      throw codecError("the value is not UTF-8 text: read it through as(bytes)");
    }
  },
  borrows: true,
};

/** The codec for raw bytes. */
export const bytes: Codec<Bytes> = {
  encode: valueBytes,
  decode: (value) => value,
};

/** The subset of the Standard Schema interface that `json` uses. Any validator that implements Standard Schema is accepted. */
export interface StandardSchema<T, Input = unknown> {
  /** The entry point defined by Standard Schema. */
  readonly "~standard": {
    /** Validates a value and returns either the parsed value or a list of issues. */
    readonly validate: (value: unknown) => StandardResult<T> | Promise<StandardResult<T>>;
    /** Exists only as a type. */
    readonly types?:
      | {
          /** The type that the schema accepts, in which a field with a default is optional. */
          readonly input: Input;
        }
      | undefined;
  };
}
/** The result of a validation: either a value or a list of issues. */
type StandardResult<T> =
  | {
      /** The output of the schema. */
      readonly value: T;
      /** Absent, because the value is valid. */
      readonly issues?: undefined;
    }
  | {
      /** The validation issues. There is at least one. */
      readonly issues: readonly StandardIssue[];
    };
/** One validation issue. */
interface StandardIssue {
  /** A description of the issue. */
  readonly message: string;
  /** The path to the invalid part of the value. Absent if the issue concerns the whole value. */
  readonly path?:
    | readonly (
        | PropertyKey
        | {
            /** A property name or an array index. */
            readonly key: PropertyKey;
          }
      )[]
    | undefined;
}

/** Options of `json`. */
export interface JsonOptions {
  /**
   * Whether to also validate values before they are written. An invalid value makes the write reject with a TypeError, and nothing is sent.
   * The schema checks the value as a reader would see it, after conversion to JSON. The schema's output is not stored. Defaults to false.
   */
  readonly validateWrites?: boolean | undefined;
}

const transactions = new WeakMap<object, JsonTransaction>();
/** One function for each schema, by which a transaction recognizes it. */
const validators = new WeakMap<object, Validate>();

const knownJsonOptions = optionNames<JsonOptions>()("json()", ["validateWrites"]);

/** Returns a codec for JSON text that validates decoded values and, with `validateWrites`, encoded values too. */
export function json<T, Input = never>(schema: StandardSchema<T, Input>, options: JsonOptions): Codec<T, Input>;
/** Like the other overload, for a schema whose output type is given explicitly. */
export function json<T>(schema: StandardSchema<T>, options: JsonOptions): Codec<T>;
/**
 * Returns a codec for JSON text. If `schema` is given, decoded values are validated and replaced by the schema's output. The schema must be
 * synchronous. An integer beyond ±(2^53 - 1) is a bigint. Encoding throws a TypeError for a part that JSON cannot represent, such as a Set
 * or NaN. Decoding throws a TypeError for invalid JSON or a value that fails validation. A write accepts the schema's input type too, and
 * stores the value as given.
 */
export function json<T = unknown, Input = never>(schema?: StandardSchema<T, Input>): Codec<T, Input>;
/** Like the other overload, for a schema whose output type is given explicitly. */
export function json<T = unknown>(schema?: StandardSchema<T>): Codec<T>;
export function json<T>(schema?: StandardSchema<T>, options: JsonOptions = {}): Codec<T> {
  const writeSchema = validatesWrites(options) ? (schema ?? refuseMissingSchema()) : undefined;
  const validate = (parsed: unknown): T => (schema === undefined ? (parsed as T) : validated(schema, parsed));
  const stringify = (value: T): string => {
    const text = stringifyJson(value);
    if (writeSchema !== undefined) validated(writeSchema, parseJson(text));
    return text;
  };
  const plain: Codec<T> = {
    encode: (value) => encoder.encode(stringify(value)),
    decode: (value) => validate(parse(value)),
    borrows: true,
  };
  // A codec that was derived from this one, for example to encrypt, has its own stored form.
  const isDerived = (codec: Codec<T>): boolean => codec.encode !== plain.encode || codec.decode !== plain.decode;
  return {
    ...plain,
    startRewrite(transaction = {}) {
      if (isDerived(this)) return undefined;
      const rewrites = transactions.get(transaction) ?? new JsonTransaction();
      transactions.set(transaction, rewrites);
      if (schema !== undefined && !validators.has(schema)) validators.set(schema, validate);
      const validator = schema && validators.get(schema);
      return {
        read(key, stored, decoded) {
          const text = stored && decoder.decode(stored);
          if (schema !== undefined || longNumber.test(text ?? "") || rewrites.hasRead(key))
            rewrites.read(key, validator, text, decoded);
        },
        delete: (key) => rewrites.delete(key),
        outdate: (key) => rewrites.outdate(key),
        finish: () => rewrites.finish(),
        write: (key, value) => encoder.encode(rewrites.write(key, validator, value, stringify)),
      };
    },
  };
}

function validatesWrites(options: JsonOptions): boolean {
  // Allow `schemas.map(json)`, which passes an index.
  if (typeof options === "number") return false;
  if (typeof options !== "object" || options === null) {
    throw new TypeError(`json() takes options such as { validateWrites: true }, not ${describeType(options)}`);
  }
  knownJsonOptions.check(options);
  const { validateWrites = false } = options;
  if (typeof validateWrites !== "boolean") throw new TypeError("validateWrites must be true or false");
  return validateWrites;
}

function refuseMissingSchema(): never {
  throw new TypeError("validateWrites needs a schema: use json(schema, { validateWrites: true })");
}

/** Parses JSON. Replaces any error from `JSON.parse`, because its message quotes the input and could leak a secret. */
function parse(value: Bytes): unknown {
  try {
    return parseJson(decoder.decode(value));
  } catch (error) {
    throw codecError(
      error instanceof RangeError ? error.message : `the value is not valid JSON (${value.length} bytes)`,
    );
  }
}

export function validated<T>(schema: StandardSchema<T>, parsed: unknown): T {
  const result = schema["~standard"].validate(parsed);
  if (result instanceof Promise) {
    // An unhandled rejection would terminate the process.
    result.catch(() => {});
    throw codecError("a codec's schema must validate synchronously");
  }
  if (result.issues === undefined) return result.value;
  const issues = result.issues.map((issue) => formatIssue(issue, parsed));
  throw codecError(`the value does not match the schema: ${issues.join("; ")}`);
}
