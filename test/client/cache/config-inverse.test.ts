/** `createConfig` returns what a YAML file says, for any schema that describes the file. */
import * as v from "valibot";
import { expect, it } from "vitest";
import { z } from "zod";
import { buildValue } from "../../../src/client/cache/config-value.js";
import type { StandardSchema } from "../../../src/client/index.js";
import { read } from "../../admin/config/read.js";
import { fc } from "../../support/fast-check.js";

/** A part of a file, its value, and its schema in both libraries. Every field has a default, which must never be used. */
interface Part {
  readonly yaml: string;
  readonly value: unknown;
  readonly zod: z.ZodType;
  readonly valibot: v.GenericSchema;
}

const kind = (zod: z.ZodType, valibot: v.GenericSchema, values: Record<string, unknown>): Part[] =>
  Object.entries(values).map(([yaml, value]) => ({ yaml, value, zod, valibot }));
const texts = ["True", "0x1F", "007", "1.10", "5432", "false", "no", "12345678901234567890", "2020-01-02", "x"];
const scalars = fc.constantFrom(
  ...kind(z.boolean(), v.boolean(), { true: true, True: true, FALSE: false, no: false }),
  ...kind(z.number(), v.number(), {
    "0x1F": 31,
    "0o17": 15,
    "+5": 5,
    ".5": 0.5,
    "1.": 1,
    "1e3": 1000,
    "-7": -7,
    "1.10": 1.1,
  }),
  ...kind(z.bigint(), v.bigint(), { "12345678901234567890": 12_345_678_901_234_567_890n, "5": 5n }),
  ...kind(z.date(), v.date(), { "2020-01-02": new Date("2020-01-02") }),
  ...kind(z.string(), v.string(), Object.fromEntries(texts.map((text) => [text, text]))),
  ...kind(z.string(), v.string(), { '""': "", '"null"': "null", '"[1]"': "[1]", '"{}"': "{}" }),
);
const names = fc.uniqueArray(fc.constantFrom("a", "b/c", "b/d/e", "/api", "/api/v1", "x.y", "0", "1", "é", "z/"), {
  minLength: 1,
  maxLength: 4,
});

function mapOf(fields: readonly (readonly [string, Part])[]): Part {
  const each = <T>(pick: (part: Part) => T) => Object.fromEntries(fields.map(([name, part]) => [name, pick(part)]));
  return {
    yaml: `{ ${fields.map(([name, { yaml }]) => `"${name}": ${yaml}`).join(", ")} }`,
    value: each(({ value }) => value),
    zod: z.object(each(({ zod }) => zod.default("default"))),
    valibot: v.object(each(({ valibot }) => v.optional(valibot, "default"))),
  };
}

const listOf = ({ yaml, value, zod, valibot }: Part): Part => ({
  yaml: `[${yaml}, ${yaml}]`,
  value: [value, value],
  zod: z.array(zod),
  valibot: v.array(valibot),
});

function recordOf([keys, part]: readonly [readonly string[], Part]): Part {
  const map = mapOf(keys.map((key) => [key, part]));
  return { ...map, zod: z.record(z.string(), part.zod), valibot: v.record(v.string(), part.valibot) };
}

const maps = (parts: fc.Arbitrary<Part>) =>
  names.chain((keys) => fc.tuple(...keys.map((key) => fc.tuple(fc.constant(key), parts)))).map(mapOf);
const routes = fc.subarray(["/api", "/api/v1/x", "/web/v1", "/web/v2", "plain"], { minLength: 1 });
const settings = scalars.map((part) => mapOf([["port", part]]));
const flat = fc.oneof(scalars, scalars.map(listOf), maps(scalars).map(listOf));
const records = fc.oneof(fc.tuple(names, scalars), fc.tuple(routes, settings)).map(recordOf);

it.each(["zod", "valibot"] as const)("is the inverse of apply, with %s", async (library) => {
  const property = fc.asyncProperty(maps(fc.oneof(flat, maps(flat), records)), async (part) => {
    const { entries } = await read("yaml", part.yaml);
    const sorted = entries.toSorted((one, other) => (one.name < other.name ? -1 : 1));
    const pairs = sorted.map(({ name, value }) => [Buffer.from(name, "latin1").toString(), value] as const);
    expect(buildValue(pairs, part[library] as StandardSchema<unknown>), part.yaml).toEqual({ value: part.value });
  });
  await fc.assert(property, { numRuns: 300 });
});

it("does not read an impossible date as a later one", () => {
  expect(buildValue([["x", Buffer.from("2026-02-30")]], z.object({ x: z.date() }))).toHaveProperty("problem");
});
