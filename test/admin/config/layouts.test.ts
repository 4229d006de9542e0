/** Tests `--layout traefik`, `--depth` and `--lists`, in both directions. test/docs/configuration-recipes.test.ts runs Traefik and CoreDNS. */
import { describe, expect, it } from "vitest";
import { parse } from "yaml";
import { detectFormat } from "../../../src/admin/config/detect-format.js";
import { formatConfig } from "../../../src/admin/config/export-config.js";
import type { ExportLayout } from "../../../src/admin/config/export-layout.js";
import { fc } from "../../support/fast-check.js";
import { chunksOf, pairsIn, read } from "./read.js";

const toEntries = (pairs: Record<string, string>) =>
  Object.entries(pairs)
    .map(([name, value]) => ({ name, value: Buffer.from(value), origin: name }))
    .toSorted((one, other) => (one.name < other.name ? -1 : 1));

describe("--layout traefik", () => {
  const layout = { isTraefik: true };
  const file = {
    http: {
      routers: { app: { entryPoints: ["web", "secure"], middlewares: [], tls: {} } },
      middlewares: { zip: { compress: {} } },
      services: {
        app: { loadBalancer: { passHostHeader: true, servers: [{ url: "http://a" }, { url: "http://b" }] } },
      },
    },
  };

  it("numbers the items of lists and keeps empty maps, and the export gives the file back", async () => {
    const pairs = pairsIn(await read("json", JSON.stringify(file), "", layout));
    expect(pairs).toEqual({
      "http/middlewares/zip/compress": "true",
      "http/routers/app/entryPoints/0": "web",
      "http/routers/app/entryPoints/1": "secure",
      "http/routers/app/middlewares": "",
      "http/routers/app/tls": "true",
      "http/services/app/loadBalancer/passHostHeader": "true",
      "http/services/app/loadBalancer/servers/0/url": "http://a",
      "http/services/app/loadBalancer/servers/1/url": "http://b",
    });
    expect(parse(await formatConfig("yaml", toEntries(pairs), layout))).toEqual(file);
  });

  it("names the items of a long list so that their order as text is the list's order", async () => {
    const list = Array.from({ length: 12 }, (_, at) => `m${at}`);
    const pairs = pairsIn(await read("json", JSON.stringify({ list }), "", layout));
    expect(toEntries(pairs).map(({ value }) => String(value))).toEqual(list);
    expect(parse(await formatConfig("yaml", toEntries(pairs), layout))).toEqual({ list });
  });

  it("leaves out what Traefik would reject or misread", async () => {
    const text = "http: {middlewares: {}, routers: {a: {rule: r, tls: }}}\ntcp: {}\ntls: {}";
    const config = await read("yaml", text, "traefik/", layout);
    expect(pairsIn(config)).toEqual({ "traefik/http/routers/a/rule": "r" });
    expect(config.emptyMaps).toEqual(["traefik/http/middlewares", "traefik/tcp", "traefik/tls"]);
  });

  it("is not misled by the prefix or by names that the user chose", async () => {
    const config = await read("yaml", "tls: {}\nhttp: {serversTransports: {http: {}}}", "/services/t/", layout);
    expect(pairsIn(config)).toEqual({ "/services/t/http/serversTransports/http": "true" });
  });

  it("stores integers in decimal digits", async () => {
    const text = "{a: 2_000_000, b: 0x10, c: -010, d: '010', e: 0, f: 1_a, g: 08}";
    expect(Object.values(pairsIn(await read("yaml", text, "", layout))).join()).toBe("2000000,16,-8,010,0,1_a,08");
  });

  const checked = { ...layout, checksTraefik: true };

  it.each([
    ["traefik/", JSON.stringify(file)],
    ["", JSON.stringify({ traefik: file })],
    ["a/b/http/", JSON.stringify(file.http)],
    ["traefik/", "HTTP: {middlewares: {a: {plugin: {p: {any: [{thing: 1}]}}}, b: {retry: {initialInterval: 1m30s}}}}"],
  ])("accepts valid settings below %j: %s", async (prefix, text) => {
    expect((await read("yaml", text, prefix, checked)).entries).not.toEqual([]);
  });

  it("refuses a file without Traefik's root key", async () => {
    await expect(read("json", JSON.stringify(file), "", checked)).rejects.toThrow("a --prefix such as traefik/");
  });

  it.each([
    ["http: {routers: {r: {rule: a}, R: {service: b}}}", "Traefik ignores the case"],
    ["http: {middlewares: {m: {errors: {statusRewrites: {418: 404}}}}}", "as a list index"],
    ["entryPoints: {web: {address: ':80'}}", 'no setting "t/entryPoints": expected http'],
    ["http: {routers: {a: {rules: x}}}", 'no setting "t/http/routers/a/rules"'],
    ["http: {routers: {a/b: {rule: x}}}", 'no setting "t/http/routers/a/b"'],
    ["http: {routers: {404: {rule: x}}}", '"t/http/routers/404" as a list index'],
    ["http: {routers: {a: {priority: high}}}", "needs an integer"],
    ["http: {middlewares: {a: {headers: {frameDeny: yes}}}}", "needs true or false"],
    ["http: {middlewares: {a: {retry: {initialInterval: 1d}}}}", "needs a duration"],
    ["http: {services: {a: {loadBalancer: {servers: [http://a]}}}}", "needs settings below"],
    ["http: {services: {a: {failover: {healthCheck: {}}}}}", "needs settings below"],
    ["http: {routers: {a: {entryPoints: ['x,y']}}}", "has a comma"],
    ["http: {routers: {a: {rule: '{{ x }}'}}}", "has a template"],
  ])("refuses %s, unless the layout is unchecked", async (text, problem) => {
    await expect(read("yaml", text, "t/", checked)).rejects.toThrow(problem);
    await read("yaml", text, "t/", layout);
  });
});

describe("--depth", () => {
  const text = "a:\n  b: {n: 1.10, s: '1', blank: , none: ~, m: {}, l: [x]}\n  c: text\n  d: {}\ne: 007";

  it.each([
    [1, { a: '{"b":{"n":1.10,"s":"1","blank":"","none":null,"m":{},"l":["x"]},"c":"text","d":{}}', e: "007" }],
    [2, { "a/b": '{"n":1.10,"s":"1","blank":"","none":null,"m":{},"l":["x"]}', "a/c": "text", "a/d": "{}", e: "007" }],
  ])("%i stores the maps below as JSON", async (depth, pairs) => {
    expect(pairsIn(await read("yaml", text, "", { depth }))).toEqual(pairs);
  });

  it("counts a name with slashes as one level, and exports JSON values as maps", async () => {
    const pairs = pairsIn(await read("yaml", "com/example/www: {host: 192.0.2.1}", "", { depth: 1 }));
    expect(pairs).toEqual({ "com/example/www": '{"host":"192.0.2.1"}' });
    expect(await formatConfig("yaml", toEntries(pairs), { depth: 1 })).toBe("com/example/www:\n  host: 192.0.2.1\n");
  });
});

it("reads JSON in a file that is named like a properties file as JSON, as released versions do", async () => {
  expect(await detectFormat("a.properties", chunksOf('{\n  "a": 1\n}')())).toBe("json");
});

it("takes the format from a name that has another suffix", async () => {
  expect(await detectFormat("app.properties.prod", chunksOf("pw: ab #cd")())).toBe("properties");
  expect(await detectFormat("prod.env.local", chunksOf("A=1")())).toBe("env");
});

describe("--lists", () => {
  it("writes a list only if applying it stores the same bytes", async () => {
    const pairs = { a: '["x",1.10,"007",{"k":null}]', b: '["x", "y"]', c: "[1,", d: '{"k":1}', e: "[]" };
    expect(parse(await formatConfig("yaml", toEntries(pairs), { lists: true }))).toEqual({
      ...pairs,
      a: ["x", 1.1, "007", { k: null }],
      e: [],
    });
    expect(parse(await formatConfig("yaml", toEntries(pairs)))).toEqual(pairs);
  });
});

const segment = fc.constantFrom(
  "a",
  "b",
  "0",
  "1",
  "00",
  "",
  "tls",
  "http",
  "routers",
  "middlewares",
  "kvs",
  "$base64",
  "$config",
  "<<",
);
const scalar = fc.constantFrom(
  "",
  "true",
  "null",
  "~",
  "1",
  "1.10",
  "007",
  "1e3",
  "1_0",
  "0x10",
  "0o7",
  "+1",
  "a,b",
  "@a@",
  "#x",
  " a",
  "\n",
  "é",
  "\ud800",
);
const { structure } = fc.letrec<{ structure: string; item: string }>((tie) => ({
  item: fc.oneof(
    { maxDepth: 3 },
    scalar.map((text) => JSON.stringify(text)),
    fc.constantFrom("null", "true", "1.10", "-0", "1E+2", "12345678901234567890", '"\\u0041"'),
    tie("structure"),
  ),
  structure: fc.oneof(
    fc.array(tie("item"), { maxLength: 3 }).map((items) => `[${items.join()}]`),
    fc
      .array(fc.tuple(fc.oneof(segment, scalar), tie("item")), { maxLength: 3 })
      .map((members) => `{${members.map(([name, item]) => `${JSON.stringify(name)}:${item}`).join()}}`),
  ),
}));
const store = fc.dictionary(
  fc.array(segment, { minLength: 1, maxLength: 4 }).map((segments) => segments.join("/")),
  fc.oneof(
    scalar.filter((text) => text !== "\ud800"),
    structure,
  ),
  { minKeys: 1, maxKeys: 6 },
);

describe.each(["yaml", "json"] as const)("an export as %s", (format) => {
  it.each<ExportLayout>([{ lists: true }, { isTraefik: true }, { depth: 1 }, { depth: 2 }])(
    "applies to the same keys and bytes with %j",
    async (layout) => {
      const property = fc.asyncProperty(store, async (pairs) => {
        const entries = toEntries(pairs).map((entry) => ({ ...entry, origin: `p/${entry.name}` }));
        const text = await formatConfig(format, entries, layout);
        expect(await detectFormat(`config.${format}`, chunksOf(text)())).toBe(format);
        const stored = Object.entries(pairs).map(([name, value]) => [`p/${name}`, value]);
        expect(pairsIn(await read(format, text, "p/", { ...layout, isRelative: true }))).toEqual(
          Object.fromEntries(stored),
        );
      });
      await fc.assert(property, { numRuns: 500, examples: [[{ "kvs/0/a": "" }]] });
    },
  );
});
