/**
 * Configuration that programs take over while they run, with its history and a way back. A value that does not fit changes
 * nothing, whoever wrote it.
 *
 *   npx --no -- litecd                               # in one terminal: the store
 *   node config-service.mjs run                      # in another: a program that follows its configuration
 *   node config-service.mjs set requestsMax 50       # in a third: changes one setting, and leaves the others
 *   node config-service.mjs set requestsMax many     # refused, and never written
 *   npx --no -- litectl put config/server garbage    # written by somebody else: the program keeps what it has
 *   node config-service.mjs history                  # what it was, and at which revision
 *   node config-service.mjs back REVISION            # makes it that again
 *
 * ETCDCTL_ENDPOINTS says where the store is, if not at 127.0.0.1:2379.
 */
import { createClient, isEtcdError, optionsFromEnv, utf8 } from "litecd";

/** @typedef {{ readonly logLevel: string, readonly requestsMax: number }} Config */

const key = "config/server";
const defaults = /** @type {Config} */ ({ logLevel: "info", requestsMax: 100 });
const logLevels = ["debug", "info", "error"];

/** The value, if it is a configuration. Otherwise throws what is wrong, in words for whoever wrote it. @returns {Config} */
function checked(/** @type {any} */ value) {
  const { logLevel, requestsMax, ...others } = Object(value);
  const [unknown] = Object.keys(others);
  if (unknown !== undefined) throw new TypeError(`there is no setting "${unknown}", but logLevel and requestsMax`);
  if (!logLevels.includes(logLevel))
    throw new TypeError(`logLevel is one of ${logLevels.join(", ")}, not "${logLevel}"`);
  if (!Number.isInteger(requestsMax) || requestsMax < 1) {
    throw new TypeError(`requestsMax is a whole number from 1 on, not "${requestsMax}"`);
  }
  return { logLevel, requestsMax };
}

/** Checks both ways: what this program writes, and what it reads. @type {import("litecd").Codec<Config>} */
const codec = {
  encode: (config) => utf8.encode(JSON.stringify(checked(config))),
  decode: (bytes) => checked(JSON.parse(utf8.decode(bytes))),
};

const [, , command = "", ...words] = process.argv;
const client = createClient(optionsFromEnv());
const configs = client.as(codec);
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => void client.close());

/** A program that is configured: it goes on with the last good value. */
async function run() {
  let current = defaults;
  const take = (/** @type {import("litecd").KeyValue<Config> | undefined} */ stored) => {
    try {
      // A value that cannot be decoded throws when it is read.
      current = stored?.value ?? defaults;
      console.log(`in force: ${JSON.stringify(current)}`);
    } catch (error) {
      console.log(`refused: ${reason(error)}; still in force: ${JSON.stringify(current)}`);
    }
  };
  for await (const step of configs.follow(key)) {
    if (step.kind === "snapshot") take(step.kvs.get(key));
    else for (const event of step.events) take(event.type === "put" ? event.kv : undefined);
  }
}

/** Changes one setting, also while others change other ones. */
async function set() {
  const [name = "", text = ""] = words;
  const value = /^\d+$/.test(text) ? Number(text) : text;
  const written = await configs.update(key, (config = defaults) => ({ ...config, [name]: value }));
  console.log(`revision ${written.modRevision}: ${JSON.stringify(written.value)}`);
}

async function history() {
  for await (const change of configs.history(key)) {
    if (change.type === "compacted") console.log("what was before is forgotten");
    else if (change.type === "delete") console.log(`revision ${change.modRevision}: removed`);
    else console.log(`revision ${change.kv.modRevision}: ${shown(change.kv)}`);
  }
}

/** @param {import("litecd").KeyValue<Config>} stored */
function shown(stored) {
  try {
    return JSON.stringify(stored.value);
  } catch (error) {
    return `no configuration: ${reason(error)}`;
  }
}

/** Writes what was in force at a revision, unless somebody changes the configuration at this moment. */
async function back() {
  if (!/^[1-9]\d*$/.test(words[0] ?? "")) throw new Error("say to which revision: history lists them");
  const revision = BigInt(words[0] ?? "");
  const old = await configs.get(key, { revision });
  if (old === undefined) throw new Error(`nothing was configured at revision ${revision}`);
  const present = await configs.get(key);
  const { header } = await configs.put(key, old.value, { ifRevision: present?.modRevision ?? 0n });
  console.log(`revision ${header.revision}: ${JSON.stringify(old.value)}`);
}

/** The client's error names the key; what is wrong with the value is its cause. */
function reason(/** @type {unknown} */ error) {
  return isEtcdError(error, "Decode") ? `${error.message}: ${String(error.cause)}` : String(error);
}

const act = { run, set, history, back }[command];
try {
  if (act === undefined) throw new Error("say what to do: run, set NAME VALUE, history, or back REVISION");
  await act();
} catch (error) {
  console.error(reason(error));
  process.exitCode = 1;
} finally {
  await client.close();
}
