/** Codecs: encoding and decoding values, and handling values that cannot be decoded. */
import { describe, expect, it } from "vitest";
import {
  bytes,
  type Codec,
  createClient,
  DecodeError,
  isEtcdError,
  json,
  jsonReplacer,
  type StandardSchema,
  utf8,
} from "../../src/client/index.js";
import { StoreTransport } from "../support/clients/store-transport.js";

interface Port {
  readonly port: number;
}
const port = json<Port>({
  "~standard": {
    validate: (value) =>
      typeof value === "object" && value !== null && "port" in value && typeof value.port === "number"
        ? { value: { port: value.port } }
        : { issues: [{ message: "expected a number", path: ["ports", { key: 0 }, "port"] }] },
  },
});

function storeClient() {
  return createClient({ endpoints: "store", transport: new StoreTransport() });
}

describe("validateWrites", () => {
  /** Accepts `{ port: number }`, quotes an invalid port as some validators do, and adds a default. */
  const schema: StandardSchema<{ port: unknown; host?: string }> = {
    "~standard": {
      validate: (value) => {
        const given: unknown = Reflect.get(Object(value), "port");
        if (typeof given === "number") return { value: { port: given, host: "default" } };
        return { issues: [{ message: `expected a number, not ${JSON.stringify(given)}`, path: ["port"] }] };
      },
    },
  };
  const codec = json(schema, { validateWrites: true });

  it("rejects an invalid value in every write that uses the codec, without quoting it", async () => {
    await using client = storeClient();
    const view = client.as(codec);
    const invalid = { port: "secret" };
    const error = new TypeError("the value does not match the schema: port: expected a number, not [redacted]");
    await expect(view.put("a", invalid)).rejects.toThrow(error);
    await expect(view.tryPut("a", invalid, { ifAbsent: true })).rejects.toThrow(error);
    await expect(view.update("a", () => invalid)).rejects.toThrow(error);
    expect(await client.get("a")).toBeUndefined();
  });

  it("checks what a reader will see, and stores the value without the schema's defaults", () => {
    expect(() => codec.encode({ port: { toJSON: () => null } as never })).toThrow("not null");
    expect(utf8.decode(codec.encode({ port: 1 }))).toBe('{"port":1}');
  });

  it("is off by default", () => {
    for (const lenient of [json(schema, {}), ...[schema, schema].map(json)])
      expect(utf8.decode(lenient.encode({ port: "1" }))).toBe('{"port":"1"}');
  });

  it("refuses invalid options and a missing schema", () => {
    for (const options of [true, { validateWrites: "yes" }, { validateWrite: true }, { strict: true }])
      expect(() => json(schema, options as never)).toThrow(TypeError);
    expect(() => json(undefined as never, { validateWrites: true })).toThrow("needs a schema");
  });
});

describe("the utf8, bytes and json codecs", () => {
  it("round-trip values", () => {
    expect(utf8.decode(utf8.encode("\uFEFFgrüße 🌍"))).toBe("\uFEFFgrüße 🌍");
    expect(bytes.decode(bytes.encode(Uint8Array.of(0, 255)))).toEqual(Uint8Array.of(0, 255));
    expect(json().decode(json().encode({ a: [1, null, "é"] }))).toEqual({ a: [1, null, "é"] });
  });

  it("throw for a value that JSON cannot represent", () => {
    expect(() => json().encode(undefined)).toThrow("cannot encode undefined as JSON");
    expect(() => json().encode(Symbol("a"))).toThrow(TypeError);
  });

  it("do not include an invalid JSON value in the error", () => {
    expect(() => json().decode(utf8.encode("secret-token"))).toThrow(
      new TypeError("the value is not valid JSON (12 bytes)"),
    );
    expect(() => json().decode(Uint8Array.of(0x22, 0xff, 0x22))).toThrow("not valid JSON (3 bytes)");
  });
});

describe("a schema", () => {
  it("produces the decoded value, and reports the path of a mismatch", () => {
    expect(port.decode(utf8.encode('{"port":1,"more":2}'))).toEqual({ port: 1 });
    expect(() => port.decode(utf8.encode("{}"))).toThrow(
      "the value does not match the schema: ports.0.port: expected a number",
    );
  });

  it("is rejected if it is asynchronous, without causing an unhandled rejection", () => {
    const slow = json({ "~standard": { validate: () => Promise.reject(new Error("later")) } });
    expect(() => slow.decode(utf8.encode("1"))).toThrow("a codec's schema must validate synchronously");
  });
});

describe("a value that cannot be decoded", () => {
  it("throws on access without affecting the other values in the list", async () => {
    const client = storeClient();
    await client.put("ports/a", '{"port":1}');
    const { header } = await client.put("ports/b", "no secret in errors");
    await client.put("ports/c", '{"port":3}');
    const { kvs } = await client.as(port).list({ prefix: "ports/" });
    expect(kvs.map((kv) => kv.key)).toEqual(["ports/a", "ports/b", "ports/c"]);
    expect([kvs[0]?.value.port, kvs[2]?.value.port]).toEqual([1, 3]);
    const failure = thrownBy(() => kvs[1]?.value);
    expect(failure).toBeInstanceOf(DecodeError);
    expect(failure).toMatchObject({ code: "Decode", key: "ports/b", modRevision: header.revision });
    expect(isEtcdError(failure, "Decode")).toBe(true);
    expect(messagesWithCauses(failure)).not.toContain("secret");
    await client.close();
  });

  it("does not fail a put that returns it as the previous value", async () => {
    const client = storeClient();
    await client.put("k", "?");
    const put = await client.as(port).put("k", { port: 2 }, { previous: true });
    expect(put.previous?.version).toBe(1);
    expect(() => put.previous?.value).toThrow(DecodeError);
    const { previous } = await client.as(port).delete("k", { previous: true });
    expect(previous[0]?.value).toEqual({ port: 2 });
    await client.close();
  });

  it("throws in a scan only when it is accessed", async () => {
    const client = storeClient();
    for (const key of ["a", "b", "c"]) await client.put(key, key === "b" ? "?" : "1");
    const seen: string[] = [];
    for await (const kv of client.as(json<number>()).scan({ all: true })) {
      seen.push(
        isEtcdError(
          thrownBy(() => kv.value),
          "Decode",
        )
          ? `${kv.key}!`
          : `${kv.key}${kv.value}`,
      );
    }
    expect(seen).toEqual(["a1", "b!", "c1"]);
    await client.close();
  });
});

describe("a codec", () => {
  it("receives a copy of the bytes unless it sets borrows", async () => {
    const client = storeClient();
    await client.put("k", "value");
    const received: Uint8Array[] = [];
    const keeping: Codec<Uint8Array> = { encode: (value) => value, decode: (value) => (received.push(value), value) };
    await client.as(keeping).get("k");
    await client.as({ ...keeping, borrows: true }).get("k");
    const [own, borrowed] = received;
    expect(own?.buffer.byteLength).toBe(5);
    expect(borrowed?.buffer.byteLength).toBeGreaterThan(5);
    await client.close();
  });

  it("that throws while encoding fails the put before anything is sent", async () => {
    const transport = new StoreTransport();
    const client = createClient({ endpoints: "store", transport });
    const view = client.as<string>({
      encode: () => {
        throw new RangeError("too long");
      },
      decode: (value) => utf8.decode(value),
    });
    await expect(view.put("k", "v")).rejects.toThrow(new RangeError("too long"));
    expect(transport.requests).toEqual([]);
    await client.close();
  });
});

describe("jsonReplacer", () => {
  it("serializes bigints as decimal strings and bytes as base64", async () => {
    const client = storeClient();
    await client.as(bytes).put(Uint8Array.of(107), Uint8Array.of(1, 2));
    const text = JSON.stringify(await client.as(bytes).get("k"), jsonReplacer);
    expect(JSON.parse(text)).toEqual({
      key: "k",
      keyBytes: "aw==",
      value: "AQI=",
      createRevision: "2",
      modRevision: "2",
      version: 1,
    });
    await client.close();
  });
});

function thrownBy(act: () => unknown): unknown {
  try {
    act();
  } catch (error) {
    return error;
  }
  return undefined;
}

/** Returns the messages of an error and its causes. */
function messagesWithCauses(error: unknown): string {
  return error instanceof Error ? `${error.message} ${messagesWithCauses(error.cause)}` : "";
}
