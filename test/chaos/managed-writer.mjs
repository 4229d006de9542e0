/**
 * Writes numbered keys until its standard input closes, and then checks that every acknowledged write is stored. Each line of input is a
 * JSON object that changes `bundle` or `pauseMs`. Prints `ok N` or `failed N` for each write, and finally `lost N`. Arguments: the first
 * bundle, then the endpoints.
 */
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { createClient } from "../../dist/lib/index.js";

const [firstBundle, ...endpoints] = process.argv.slice(2);
const state = { bundle: firstBundle, pauseMs: 50, isWriting: true };
createInterface(process.stdin)
  .on("line", (line) => Object.assign(state, JSON.parse(line)))
  .on("close", () => (state.isWriting = false));

function connect(bundle) {
  const { ca, cert, key } = JSON.parse(readFileSync(bundle, "utf8"));
  return { bundle, client: createClient({ endpoints, tls: { ca, cert, key } }) };
}

let current = connect(firstBundle);
const acknowledged = [];
for (let number = 0; state.isWriting; number++) {
  if (state.bundle !== current.bundle) {
    await current.client.close();
    current = connect(state.bundle);
    console.log("switched");
  }
  try {
    await current.client.put(`writer/${number}`, "");
    acknowledged.push(`writer/${number}`);
    console.log(`ok ${number}`);
  } catch (error) {
    console.log(`failed ${number}: ${error.message}`);
  }
  await sleep(state.pauseMs);
}
const { kvs } = await current.client.raw.kv.range({ key: Buffer.from("writer/"), rangeEnd: Buffer.from("writer0") });
const stored = new Set(kvs.map(({ key }) => Buffer.from(key).toString()));
console.log(`lost ${acknowledged.filter((key) => !stored.has(key)).length}`);
await current.client.close();
