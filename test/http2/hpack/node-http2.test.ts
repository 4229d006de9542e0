/** Interoperability with node:http2 in both directions, with enough requests per connection to cause table evictions. */
import type { OutgoingHttpHeaders } from "node:http2";
import { describe, expect, it } from "vitest";
import { writeHuffman } from "../../../src/http2/hpack/huffman.js";
import { staticNames, staticValues } from "../../../src/http2/hpack/tables.js";
import { fc } from "../../support/fast-check.js";
import { NodeServer } from "./node-server.js";

const head = [":method", "GET", ":scheme", "http", ":path", "/", ":authority", "a"];

/** Bytes that a value may contain. Space is excluded, because a value must not start or end with one. */
const visible = Array.from({ length: 256 }, (_, byte) => byte).filter((byte) => byte > 0x20 && byte !== 0x7f);
const character = fc.constantFrom(...visible).map((byte) => String.fromCharCode(byte));
const value = fc.oneof(
  { weight: 4, arbitrary: fc.constantFrom("", "a", "application/grpc", "identity, deflate, gzip", "00000000") },
  { weight: 3, arbitrary: fc.string({ unit: character, maxLength: 40 }) },
  { weight: 1, arbitrary: fc.string({ unit: character, minLength: 200, maxLength: 3000 }) },
);
const name = fc.oneof(
  fc.constantFrom("accept", "content-type", "user-agent", "server", "vary", "allow", "cookie", "authorization", "date"),
  fc.constantFrom("grpc-encoding", "grpc-accept-encoding", "grpc-timeout", "hasleader", "client-api-version", "token"),
  fc
    .string({
      unit: fc.constantFrom("a", "b", "x", "0", "9", "-", "_", ".", "~", "!", "#"),
      minLength: 1,
      maxLength: 12,
    })
    .map((text) => `x-${text}`),
);
const field = fc.tuple(name, value);

const request = fc
  .tuple(
    fc.constantFrom("/", "/index.html", "/etcdserverpb.KV/Range", "/etcdserverpb.KV/Txn"),
    fc.array(field, { maxLength: 12 }),
  )
  .map(([path, fields]) => [
    ":method",
    "POST",
    ":scheme",
    "http",
    ":path",
    path,
    ":authority",
    "a:1",
    ...fields.flat(),
  ]);

const status = fc.constantFrom(200, 204, 206, 304, 400, 404, 415, 500, 503);
/** Names are unique because the headers are an object. node:http2 writes the status first. */
const responseHeaders: fc.Arbitrary<OutgoingHttpHeaders> = fc
  .tuple(status, fc.uniqueArray(field, { selector: ([key]) => key, maxLength: 12 }))
  .map(([code, fields]) => ({ ":status": code, ...Object.fromEntries(fields) }));

const tableBytes = fc.oneof(fc.constantFrom(0, 4096, 65_536), fc.nat({ max: 5000 }));
const step = fc.record({
  offers: fc.array(tableBytes, { maxLength: 2 }),
  request,
  response: responseHeaders,
  times: fc.integer({ min: 1, max: 4 }),
});

const toFieldList = (headers: OutgoingHttpHeaders): readonly string[] =>
  Object.entries(headers).flatMap(([key, content]) => [key, String(content)]);

describe("node:http2", () => {
  it("interoperates with our encoder and decoder for any fields and table sizes", async () => {
    const connection = fc.tuple(tableBytes, fc.array(step, { minLength: 10, maxLength: 25 }));
    await fc.assert(
      fc.asyncProperty(connection, async ([ourTableBytes, steps]) => {
        await using server = new NodeServer(ourTableBytes);
        for (const { offers, request: fields, response: headers, times } of steps) {
          await Promise.all(offers.map((bytes) => server.offer(bytes)));
          for (let n = 0; n < times; n++) {
            const { request: received, response } = await server.exchange(fields, headers);
            expect(received.fields).toEqual(fields);
            expect(response).toEqual(toFieldList(headers));
          }
        }
      }),
      { seed: 7541, numRuns: 20 },
    );
  });

  it("recognizes our never-indexed fields (RFC 7541 6.2.3)", async () => {
    await using server = new NodeServer(4096);
    const { request: received } = await server.exchange([...head, "x-a", "1", "authorization", "b", "token", "c"], {});
    expect(received.secrets).toEqual(["authorization", "token"]);
  });

  it("has the same static table (RFC 7541 Appendix A)", async () => {
    await using server = new NodeServer(4096);
    const [pseudo, forbidden] = [14, "transfer-encoding"];
    const names = staticNames.slice(pseudo + 1).filter((known) => known !== undefined && known !== forbidden);
    expect(names).toHaveLength(61 - pseudo - 1);
    const staticHeaders = Object.fromEntries(names.map((known) => [known ?? "", "0"]));
    expect((await server.exchange(head, staticHeaders)).response).toEqual([
      ":status",
      "200",
      ...toFieldList(staticHeaders),
    ]);
    const post = [":method", "POST", ":scheme", "https", ":path", "/index.html", ":authority", "a"];
    const whole = [...post, "accept-encoding", "gzip, deflate"];
    expect((await server.exchange(whole, {})).request.fields).toEqual(whole);
    for (const code of staticValues.slice(8, pseudo + 1)) {
      expect((await server.exchange(head, { ":status": Number(code) })).response).toEqual([":status", code]);
    }
  });

  it("has the same Huffman code (RFC 7541 Appendix B)", async () => {
    await using server = new NodeServer(4096);
    // The run of short codes makes Huffman coding shorter overall, however long the code of the tested byte is.
    const values = visible.map((byte) => `${"0".repeat(16)}${String.fromCharCode(byte)}0`);
    const fields = values.flatMap((text) => ["x-a", text]);
    expect(writeHuffman(values[0] ?? "", Buffer.alloc(32), 0)).toBeLessThan(18);
    const { request: received, response } = await server.exchange([...head, ...fields], { "x-a": values });
    expect(received.fields).toEqual([...head, ...fields]);
    expect(response).toEqual([":status", "200", ...fields]);
  });
});
