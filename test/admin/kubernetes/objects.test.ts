/** Decodes, formats and summarizes Kubernetes' objects. test/cli/kubernetes/ compares the results with a real API server. */
import { encode } from "cborg";
import { load } from "js-yaml";
import { describe, expect, it } from "vitest";
import { matchIn } from "../../../src/admin/keys/search.js";
import { decodeObject, formatObject, summarizeObjects } from "../../../src/admin/kubernetes/objects.js";
import { formatForDisplay, summarizeChange } from "../../../src/console/host/format-values.js";
import { configMap, deployment, field, small, stored } from "../values/sample-values.js";

const json = (object: object) =>
  Buffer.from(JSON.stringify({ apiVersion: "example.com/v1", kind: "Widget", ...object }));
const pod = (...container: Buffer[]) => stored("v1", "Pod", field(2, field(2, field(1, "web"), ...container)));
const secret = stored("v1", "Secret", field(2, field(1, "a"), field(2, "hunter2")));

const probe = (number: number, port: Buffer) => field(number, field(1, field(3, field(1, port))));

const bytes = (item: unknown) => (typeof item === "string" ? Buffer.from(item) : item);

describe("decodeObject", () => {
  it("names the fields of a built-in kind, and omits the empty ones that the API server omits", () => {
    expect(decodeObject(configMap)).toEqual({
      apiVersion: "v1",
      kind: "ConfigMap",
      metadata: {
        name: "web-1",
        namespace: "shop",
        creationTimestamp: "1970-01-01T00:01:00Z",
        labels: { app: "web" },
        finalizers: ["keep"],
        managedFields: [{ manager: "kubectl" }],
      },
      data: { port: "80" },
      immutable: true,
    });
    expect(decodeObject(deployment(0))).toMatchObject({ spec: { replicas: 0, selector: null } });
  });

  it("inlines messages, and gives quantities, ports and bytes their JSON form", () => {
    const limits = field(8, field(1, field(1, "cpu"), field(2, field(1, "100m"))));
    const named = Buffer.concat([small(1, 1), field(3, "http")]);
    expect(decodeObject(pod(limits, probe(10, small(2, 80)), probe(11, named)))?.["spec"]).toEqual({
      containers: [
        {
          name: "web",
          resources: { limits: { cpu: "100m" } },
          livenessProbe: { tcpSocket: { port: 80 } },
          readinessProbe: { tcpSocket: { port: "http" } },
        },
      ],
    });
    expect(decodeObject(secret)).toMatchObject({ data: { a: btoa("hunter2") } });
  });

  it("keeps the numbers of unknown kinds, of unknown fields, and of fields with another type", () => {
    const metadata = field(1, field(1, "a"), field(99, "new"));
    expect(decodeObject(stored("later/v9", "Later", metadata, field(2, small(1, 5))))).toEqual({
      apiVersion: "later/v9",
      kind: "Later",
      metadata: { name: "a", 99: "new" },
      fields: { 2: { 1: 5n } },
    });
    expect(decodeObject(pod(small(2, 7), field(10, field(1, field(9, "inlined")))))?.["spec"]).toEqual({
      containers: [{ name: "web", 2: 7n, livenessProbe: { 1: { 9: "inlined" } } }],
    });
  });

  it("reads JSON and CBOR without rounding integers", () => {
    const text = '{"apiVersion":"a/v1","kind":"A","n":[-9007199254740993,0.12345678901234567,"9007199254740993"]}';
    const object = {
      apiVersion: "a/v1",
      kind: "A",
      n: [-9_007_199_254_740_993n, 0.123_456_789_012_345_66, "9007199254740993"],
    };
    const cbor = encode(new Map(Object.entries(object).map((entry) => entry.map(bytes) as [unknown, unknown])));
    for (const value of [Buffer.from(text), Buffer.concat([Buffer.from("d9d9f7", "hex"), cbor])])
      expect(decodeObject(value)).toEqual(object);
    expect(formatObject(object, "yaml")).toContain("- -9007199254740993\n- 0.12345678901234566\n- '9007199254740993'");
    expect(formatObject(object, "k8s")).toContain("    -9007199254740993,\n");
  });

  it("returns undefined for other values, and never throws for a truncated or altered one", () => {
    for (const text of [
      "",
      "{",
      '{"kind":"A"}',
      "k8s:enc:aescbc:v1:a:b",
      "\xd9\xd9\xf7\xff",
      `{"a":${"[".repeat(100_000)}`,
    ])
      expect(decodeObject(Buffer.from(text, "latin1"))).toBeUndefined();
    for (let at = 0; at < configMap.length; at++) {
      for (const value of [
        configMap.subarray(0, at),
        ...[0, 8, 0x7f, 0xff].map((byte) => Buffer.from(configMap).fill(byte, at, at + 1)),
      ]) {
        const object = decodeObject(value);
        if (object !== undefined) expect(load(formatObject(object, "yaml"))).toHaveProperty("kind");
      }
    }
  });
});

it("formats managedFields only on request", () => {
  const texts = (["yaml", "k8s", "k8s-all"] as const).map((format) =>
    formatObject(decodeObject(configMap) ?? {}, format),
  );
  expect(texts.map((text) => text.includes("managedFields"))).toEqual([false, false, true]);
});

it.each([
  [deployment(5, 1), deployment(3, 2), "spec.replicas 5 → 3"],
  [
    json({ spec: { list: [{ a: 1 }] } }),
    json({ spec: { list: [{ a: "1" }, null] } }),
    'spec.list[0].a 1 → "1", spec.list[1] (none) → null',
  ],
  [json({ spec: {} }), json({ status: { ready: "" } }), 'spec {} → (none), status.ready (none) → ""'],
  [json({ a: "x" }), json({ a: "x\ny" }), undefined],
  [json({}), json({ a: 1, b: 1, c: 1, d: 1, e: 1 }), undefined],
  [deployment(5, 1), deployment(5, 2), undefined],
])("summarizes change %#", (before, after, summary) => {
  expect(summarizeObjects(before, after)).toBe(summary);
});

it("searches an object as YAML and as stored", () => {
  expect(matchIn(deployment(5), /replicas: 5$/m)).toMatchObject({ before: "  ", text: "replicas: 5" });
  expect(matchIn(json({ spec: { replicas: 5 } }), /replicas: 5/)).toBeDefined();
  expect(matchIn(json({ spec: { replicas: 5 } }), /replicas/)).toMatchObject({ after: '":5}}' });
  expect(matchIn(secret, /hunter/)).toMatchObject({ after: expect.stringMatching(/^2/) });
  expect(matchIn(deployment(5), /replicas: 3/)).toBeUndefined();
});

it("shows objects in the console as YAML, and masks a Secret or a password under any key", async () => {
  expect(await formatForDisplay("a", deployment(5))).toMatchObject({
    syntax: "YAML",
    text: expect.stringContaining("replicas: 5"),
    raw: undefined,
  });
  expect(summarizeChange("a", { before: deployment(5), after: deployment(3) })).toEqual({
    summary: "spec.replicas 5 → 3",
  });
  const password = pod(field(7, field(1, "DB_PASSWORD"), field(2, "hunter2")));
  const flags = await Promise.all(
    [secret, password, pod()].map(async (value) => (await formatForDisplay("a", value)).isSecret),
  );
  expect(flags).toEqual([true, true, undefined]);
});
