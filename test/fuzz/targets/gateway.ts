/** Fuzzes the JSON gateway: splits an untrusted stream into objects and decodes each as one of etcd's message types. */
import { isDeepStrictEqual } from "node:util";
import * as authpb from "../../../proto/gen/etcd/auth.js";
import * as v3electionpb from "../../../proto/gen/etcd/election.js";
import * as health from "../../../proto/gen/etcd/health.js";
import { type JsonField, messages, methods } from "../../../proto/gen/etcd/json-fields.js";
import * as mvccpb from "../../../proto/gen/etcd/kv.js";
import * as leasepb from "../../../proto/gen/etcd/lease.js";
import * as v3lockpb from "../../../proto/gen/etcd/lock.js";
import * as etcdserverpb from "../../../proto/gen/etcd/rpc.js";
import * as backup from "../../../proto/gen/litecd/backup.js";
import * as clients from "../../../proto/gen/litecd/clients.js";
import * as space from "../../../proto/gen/litecd/space.js";
import * as times from "../../../proto/gen/litecd/times.js";
import { type Codec, decodeMessage, encodeFrame } from "../../../src/grpc/frames.js";
import {
  JsonProblem,
  JsonSplitter,
  type JsonValue,
  parseJson,
  TooLong,
} from "../../../src/server/json-gateway/json-parser.js";
import {
  ChunkedMessage,
  decodeToJson,
  encodeJson,
  enumType,
  messageType,
} from "../../../src/server/json-gateway/protobuf-json.js";
import { assertSameResult, expandRepeats, type ParseResult, splitIntoChunks } from "../chunks.js";
import { isSameMessage, isSameValue } from "../json-oracle.js";
import { must, mustBePrintable, type Target, tryParsePrintable } from "../target.js";

/** Object size limits; the input selects one. Segments between zero bytes are repeated, so an object can exceed even the larger limit. */
const limits = [64 * 1024, 1024] as const;
/** An error message must describe the problem without echoing the whole input. */
const errorCharactersMax = 300;

const packages: Readonly<Record<string, object>> = {
  authpb,
  etcdserverpb,
  "grpc.health.v1": health,
  leasepb,
  litecdpb: { ...backup, ...clients, ...space, ...times },
  mvccpb,
  v3electionpb,
  v3lockpb,
};
const types = Object.keys(messages);
const codecs = types.map((type) => {
  const dot = type.lastIndexOf(".");
  const codec: unknown = Reflect.get(packages[type.slice(0, dot)] ?? {}, type.slice(dot + 1));
  must(codec !== undefined, `generated code exists for ${type}`);
  return codec as Codec<unknown>;
});
const responses = new Set(Object.values(methods).map(({ response }) => response));

/** The first byte selects the message type. The second selects the chunk size and the object size limit. */
const seed = (type: string, text: string): Uint8Array =>
  Buffer.concat([Buffer.of(types.indexOf(type), 2), Buffer.from(text)]);

/** Builds a message with all fields set, including nested messages down to `levels`. */
function sampleMessage(type: string, levels = 2): object {
  const fields = [...messageType(type).byNumber.values()].filter(({ kind }) => kind !== "message" || levels > 0);
  return Object.fromEntries(
    fields.map((field, at) => {
      const isTaken = field.oneof !== undefined && fields.findIndex(({ oneof }) => oneof === field.oneof) !== at;
      const value = isTaken ? null : valueFor(field, levels - 1);
      return [at % 2 === 0 ? field.name : (field.alias ?? field.name), field.repeated === true ? [value] : value];
    }),
  );
}

function valueFor({ kind, type = "" }: JsonField, levels: number): unknown {
  switch (kind) {
    case "message":
      return sampleMessage(type, levels);
    case "bytes":
      return "a_8=";
    case "string":
      return "é";
    case "bool":
      return true;
    case "enum":
      return [...enumType(type).numbers.keys()].at(-1);
    case "int64":
    case "uint64":
      return "9007199254740993";
    case "uint32":
      return 7;
    case "double":
      return 0.5;
  }
}

const txn = {
  compare: [{ result: "GREATER", target: "MOD", key: "aw==", mod_revision: "4", rangeEnd: "AA" }],
  success: [{ requestPut: { key: "_-8", value: "aw==", lease: "-9223372036854775808", prevKv: true } }],
  failure: [{ request_txn: { success: [{ request_range: { key: "aw==", limit: 12, sort_order: 1 } }] } }],
};
const header = { cluster_id: "18446744073709551615", revision: "7" };
const kv = { key: "aw==", create_revision: "9007199254740993", value: "eA==" };

export const gateway: Target = {
  name: "gateway",
  seeds: [
    ...types.map((type) => seed(type, JSON.stringify(sampleMessage(type)))),
    seed("etcdserverpb.TxnRequest", JSON.stringify(txn)),
    seed("etcdserverpb.RangeResponse", JSON.stringify({ header, kvs: [kv, kv], more: true, count: "2" })),
    seed("etcdserverpb.PutRequest", '{"key":"aw==", "lease":12e2}\r\n{"key":"aw==","lease":7587862094606489093}'),
    seed("etcdserverpb.AuthUserAddRequest", String.raw`{"name":"a\"\\\u00e9\ud83d\ude00é😀","x":[true,null,-1.5e-3]}`),
    seed("etcdserverpb.AuthUserGrantRoleRequest", '{"user":"\0a\0","role":"\0\\\\\0"}'),
    seed("etcdserverpb.TxnRequest", '\0{"success":[{"request_txn":\0{}\0}]}\0'),
    seed("etcdserverpb.LeaseGrantRequest", '{"ID":9.007199254740993e15}{"TTL":1.00000000000000000001}'),
    seed("etcdserverpb.HashKVRequest", '{"x":\0[\0\0]\0}'),
  ],
  words: [
    ..."{} [] , : null true false -0 1e18 0.1e1 .00000000000000000001".split(" "),
    "9223372036854775807",
    "18446744073709551616",
    '"__proto__":',
    '"constructor":',
    "\\ud800",
    "\\u0000",
    "\u0085",
    "\u2028",
    '\0"\0',
  ],
  run: (input) => {
    const [type = 0, chunkBytes = 0] = input;
    const stream = expandRepeats(input.subarray(2));
    const bytesMax = limits[chunkBytes % 2] ?? 0;
    const whole = parseChunks([stream], bytesMax);
    must(
      whole.items.every((text) => Buffer.byteLength(text) <= bytesMax),
      "no object exceeds the size limit",
    );
    assertSameResult(whole, parseChunks(splitIntoChunks(stream, 1 + (chunkBytes >> 1)), bytesMax));
    for (const text of whole.items) checkMessage(type % types.length, text);
    must(Reflect.ownKeys(Object.prototype).length === ownKeys, "no field name pollutes Object.prototype");
  },
};
const ownKeys = Reflect.ownKeys(Object.prototype).length;
// Check that the seeds are valid messages: this throws if one is rejected.
for (const type of types) encodeJson(type, parseJson(JSON.stringify(sampleMessage(type))));

function parseChunks(chunks: readonly Buffer[], bytesMax: number): ParseResult<string> {
  const splitter = new JsonSplitter(bytesMax);
  const items: string[] = [];
  try {
    for (const chunk of chunks) for (const text of splitter.push(chunk)) items.push(text);
    return { items, refusal: splitter.leftBytes > 0 ? `incomplete object of ${splitter.leftBytes} bytes` : undefined };
  } catch (error) {
    if (!(error instanceof JsonProblem || error instanceof TooLong)) throw error;
    mustBePrintable(error);
    return { items, refusal: error.message };
  }
}

function checkMessage(index: number, text: string): void {
  const [type = "", codec] = [types[index], codecs[index]];
  must(codec !== undefined, "every message type has a codec");
  const given = parseAndCompare(text);
  if (given === undefined) return;
  const bytes = tryParseWithShortError(() => encodeJson(type, given));
  if (bytes === undefined) return;
  const written = parseJson(decodeToJson(type, bytes));
  must(isSameMessage(messageType(type), given, written), "the encoded message has exactly the values of its JSON");
  must(Buffer.compare(encodeJson(type, written), bytes) === 0, "an accepted message survives a JSON round trip");
  const message = decodeMessage(codec, bytes);
  const frame = encodeFrame(codec, message).subarray(5);
  const reencoded = parseJson(decodeToJson(type, frame));
  must(
    isDeepStrictEqual(decodeMessage(codec, encodeJson(type, reencoded)), message),
    "the message survives a round trip through the gRPC codec",
  );
  if (responses.has(type))
    must(
      isDeepStrictEqual(encodeInChunks(type, frame), reencoded),
      "chunked encoding of a response gives the same JSON",
    );
}

/** Parses `text` and checks the result against `JSON.parse`. Returns `undefined` if the text is rejected. */
function parseAndCompare(text: string): JsonValue | undefined {
  let refusal = "";
  const value = tryParseWithShortError(() => {
    try {
      return parseJson(text);
    } catch (error) {
      refusal = String(error);
      throw error;
    }
  });
  if (/duplicate field|nested deeper/.test(refusal)) return undefined;
  let plain: unknown;
  try {
    plain = JSON.parse(text);
  } catch {
    must(value === undefined, "invalid JSON is rejected");
    return undefined;
  }
  must(value !== undefined, `valid JSON is accepted (got ${refusal})`);
  must(isSameValue(value, plain), "the value equals the result of JSON.parse");
  return value;
}

function tryParseWithShortError<T>(parse: () => T): T | undefined {
  return tryParsePrintable([JsonProblem], () => {
    try {
      return parse();
    } catch (error) {
      must(String(error).length <= errorCharactersMax, "an error message is short");
      throw error;
    }
  });
}

function encodeInChunks(type: string, frame: Uint8Array): JsonValue {
  const chunks = [...new ChunkedMessage(type).chunks(frame, { isFirst: true, isLast: true })];
  return parseJson(chunks.map(({ json }) => json).join(""));
}
