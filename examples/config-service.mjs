/**
 * Configuration with hot reload, history and rollback. A running program ignores an invalid value, whichever client wrote it.
 *
 *   npx --no -- litecd                               # terminal 1: start the server
 *   node config-service.mjs run                      # terminal 2: run a program that reloads its configuration
 *   node config-service.mjs set requestsMax 50       # terminal 3: change one setting
 *   node config-service.mjs set requestsMax many     # rejected before it is written
 *   npx --no -- litectl put config/server garbage    # bypasses validation; the program keeps its last valid value
 *   node config-service.mjs history                  # list earlier values and their revisions
 *   node config-service.mjs rollback REVISION        # restore an earlier value
 *
 * Set ETCDCTL_ENDPOINTS if the server is not at 127.0.0.1:2379.
 */
import { createClient, isEtcdError, optionsFromEnv, utf8 } from "litecd";

/** @typedef {{ readonly logLevel: string, readonly requestsMax: number }} Config */

const key = "config/server";
const defaults = /** @type {Config} */ ({ logLevel: "info", requestsMax: 100 });
const logLevels = ["debug", "info", "error"];

/** Returns the value if it is a valid configuration, and throws a TypeError otherwise. @returns {Config} */
function validate(/** @type {any} */ value) {
  const { logLevel, requestsMax, ...others } = Object(value);
  const [unknown] = Object.keys(others);
  if (unknown !== undefined) throw new TypeError(`unknown setting "${unknown}": use logLevel or requestsMax`);
  if (!logLevels.includes(logLevel))
    throw new TypeError(`logLevel must be one of ${logLevels.join(", ")}, not "${logLevel}"`);
  if (!Number.isInteger(requestsMax) || requestsMax < 1) {
    throw new TypeError(`requestsMax must be a positive integer, not "${requestsMax}"`);
  }
  return { logLevel, requestsMax };
}

/** Validates values on both write and read. @type {import("litecd").Codec<Config>} */
const codec = {
  encode: (config) => utf8.encode(JSON.stringify(validate(config))),
  decode: (bytes) => validate(JSON.parse(utf8.decode(bytes))),
};

const [, , command = "", ...args] = process.argv;
const client = createClient(optionsFromEnv());
const configs = client.as(codec);
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => void client.close());

/** Follows the configuration, and keeps the last valid value. */
async function run() {
  let current = defaults;
  const apply = (/** @type {import("litecd").KeyValue<Config> | undefined} */ stored) => {
    try {
      // Accessing `value` throws if it cannot be decoded.
      current = stored?.value ?? defaults;
      console.log(`active: ${JSON.stringify(current)}`);
    } catch (error) {
      console.log(`rejected: ${formatError(error)}; still active: ${JSON.stringify(current)}`);
    }
  };
  for await (const step of configs.follow(key)) {
    if (step.kind === "snapshot") apply(step.kvs.get(key));
    else for (const event of step.events) apply(event.type === "put" ? event.kv : undefined);
  }
}

/** Changes one setting without overwriting concurrent changes to the others. */
async function set() {
  const [name = "", text = ""] = args;
  const value = /^\d+$/.test(text) ? Number(text) : text;
  const written = await configs.update(key, (config = defaults) => ({ ...config, [name]: value }));
  console.log(`revision ${written.modRevision}: ${JSON.stringify(written.value)}`);
}

async function history() {
  for await (const change of configs.history(key)) {
    if (change.type === "compacted") console.log("earlier history was compacted");
    else if (change.type === "delete") console.log(`revision ${change.modRevision}: deleted`);
    else console.log(`revision ${change.kv.modRevision}: ${formatEntry(change.kv)}`);
  }
}

/** @param {import("litecd").KeyValue<Config>} stored */
function formatEntry(stored) {
  try {
    return JSON.stringify(stored.value);
  } catch (error) {
    return `invalid configuration: ${formatError(error)}`;
  }
}

/** Restores the value from an earlier revision. Fails if the configuration changes concurrently. */
async function rollback() {
  if (!/^[1-9]\d*$/.test(args[0] ?? "")) throw new Error("rollback needs a revision: run history to list them");
  const revision = BigInt(args[0] ?? "");
  const old = await configs.get(key, { revision });
  if (old === undefined) throw new Error(`no configuration existed at revision ${revision}`);
  const current = await configs.get(key);
  const { header } = await configs.put(key, old.value, { ifRevision: current?.modRevision ?? 0n });
  console.log(`revision ${header.revision}: ${JSON.stringify(old.value)}`);
}

/** A DecodeError's message identifies the key, and its cause describes the problem with the value. */
function formatError(/** @type {unknown} */ error) {
  return isEtcdError(error, "Decode") ? `${error.message}: ${String(error.cause)}` : String(error);
}

const action = { run, set, history, rollback }[command];
try {
  if (action === undefined) throw new Error("expected a command: run, set NAME VALUE, history or rollback REVISION");
  await action();
} catch (error) {
  console.error(formatError(error));
  process.exitCode = 1;
} finally {
  await client.close();
}
