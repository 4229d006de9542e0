/** Checks the configuration that a plan would leave against a JSON Schema. The values get their types as in the SDK's `createConfig`. */

import { Ajv, type AnySchemaObject, type ErrorObject } from "ajv";
import { Ajv2019 } from "ajv/dist/2019.js";
import { Ajv2020 } from "ajv/dist/2020.js";
import formats from "ajv-formats";
import { errorMessage } from "../../base/error-values.js";
import { type KeyText, keyBytes, keyText } from "../../base/keys/keys.js";
import type { SchemaIssue } from "../../base/schema-issues.js";
import { buildValue } from "../../client/cache/config-value.js";
import { bytes, type StandardSchema } from "../../client/index.js";
import type { ClusterCalls } from "../connected-cluster.js";
import { scanRange } from "../keys/ranges.js";
import { OperationError } from "../operation-error.js";
import { formatMebibytes, limits } from "./entries.js";
import { readFileText } from "./file-text.js";
import type { Planner } from "./plan.js";
import type { ConfigSource } from "./read-file.js";

const objectKeywords = "properties required additionalProperties patternProperties allOf anyOf oneOf if $ref".split(
  " ",
);

/** Compiles a schema of draft 7, 2019-09 or 2020-12. Throws OperationError. */
export async function loadSchema({ name, chunks }: ConfigSource): Promise<StandardSchema<unknown>> {
  try {
    const schema = Object(JSON.parse(await readFileText("json", chunks()), withDiscriminator)) as AnySchemaObject;
    if (!objectKeywords.some((keyword) => keyword in schema))
      throw new Error(`it would accept any keys, because it has none of ${objectKeywords.join(", ")}`);
    const draft = String(schema.$schema);
    const Validator = draft.includes("draft-07") ? Ajv : draft.includes("2019-09") ? Ajv2019 : Ajv2020;
    // As the standard says, unknown keywords and formats are annotations. Defaults are filled in, so that a blank key that hides one is found.
    const ajv = new Validator({
      strict: false,
      strictNumbers: true,
      multipleOfPrecision: 9,
      discriminator: true,
      allErrors: true,
      useDefaults: true,
      logger: false,
    });
    const validate = formats.default(ajv).compile({ ...schema, $async: false });
    return {
      "~standard": {
        validate: (value) => (validate(asJson(value)) ? { value } : { issues: (validate.errors ?? []).map(toIssue) }),
      },
    };
  } catch (cause) {
    throw new OperationError("input", `${name} is not a valid JSON Schema: ${errorMessage(cause)}`, { cause });
  }
}

/** Names the field that selects an alternative of a union. The issues of the other alternatives would otherwise change the values' types. */
function withDiscriminator(_: string, node: AnySchemaObject | null): unknown {
  const { oneOf, anyOf, ...others } = node ?? {};
  const options: unknown = oneOf && anyOf ? undefined : (oneOf ?? anyOf);
  if (!Array.isArray(options)) return node;
  const propertyName = Object.keys(options[0]?.properties ?? {}).find((name) => {
    const tags = options.map((option) => tagOf(option, name));
    return tags.every((tag) => typeof tag === "string") && new Set(tags).size === tags.length;
  });
  return propertyName ? { ...others, type: "object", oneOf: options, discriminator: { propertyName } } : node;
}

function tagOf({ type, required, properties }: AnySchemaObject, name: string): unknown {
  return type === "object" && required?.includes(name) && properties?.[name]?.const;
}

/** Hides the readings that JSON lacks, bytes and dates, which would pass for objects. It is lazy, because the typing observes each access. */
function asJson(value: unknown): unknown {
  if (value instanceof Uint8Array || value instanceof Date) return Symbol("not JSON");
  return typeof value === "object" && value !== null
    ? new Proxy(value, { get: (target, name) => asJson(Reflect.get(target, name)) })
    : value;
}

function toIssue({ instancePath, params, message = "is invalid" }: ErrorObject): SchemaIssue {
  const path = instancePath
    .split("/")
    .slice(1)
    .map((step) => step.replaceAll("~1", "/").replaceAll("~0", "~"));
  const { missingProperty, additionalProperty, allowedValues, tag } = params as Readonly<
    Record<string, string | undefined>
  >;
  if (missingProperty !== undefined) return { path: [...path, missingProperty], message: "is missing" };
  if (additionalProperty !== undefined) return { path: [...path, additionalProperty], message: "is not in the schema" };
  if (tag !== undefined) return { path: [...path, tag], message: "selects none of the alternatives" };
  return { path, message: allowedValues === undefined ? message : `${message}: ${JSON.stringify(allowedValues)}` };
}

/** Throws OperationError unless the keys below the prefix match the schema once the plan is written. Propagates RPC errors. */
export async function checkPlan(
  cluster: ClusterCalls,
  { steps, revision }: Pick<Planner, "steps" | "revision">,
  { prefix, schema }: { readonly prefix: Uint8Array; readonly schema: StandardSchema<unknown> },
): Promise<void> {
  const values = new Map<KeyText, Uint8Array>();
  let size = 0;
  for await (const kv of cluster.client.as(bytes).scan(scanRange(prefix), { ...cluster.longDeadline(), revision })) {
    values.set(keyText(kv.keyBytes), kv.value);
    size += kv.keyBytes.length + kv.value.length;
    if (size > limits.bytes)
      throw new OperationError(
        "failed",
        `--schema cannot check more than ${formatMebibytes(limits.bytes)}: use a longer --prefix`,
      );
  }
  for (const { key, entry } of steps) {
    if (entry === undefined) values.delete(keyText(key));
    else values.set(keyText(key), entry.value);
  }
  const pairs = [...values].toSorted(([one], [other]) => (one < other ? -1 : 1));
  const built = buildValue(
    pairs.map(([key, value]) => [Buffer.from(keyBytes(key.slice(prefix.length))).toString(), value]),
    schema,
  );
  if ("problem" in built)
    throw new OperationError(
      "input",
      `nothing was written, because the configuration would not match the schema: ${built.problem}`,
    );
}
