#!/usr/bin/env node
/**
 * Patches the generated request types to share one empty Uint8Array instead of allocating one per bytes field and call. Responses keep
 * their own arrays, because applications may transfer them to another thread. Part of `npm run generate`.
 */
import { readFileSync, writeFileSync } from "node:fs";

const path = "proto/gen/etcd/rpc.ts";
const text = readFileSync(path, "utf8").replaceAll(/^function createBase\w+Request\(\).*?^\}/gms, (made) =>
  made.replaceAll("new Uint8Array(0)", "noBytes"),
);
const firstImport = text.indexOf("import ");
const added = 'import { noBytes } from "../../no-bytes.js";\n';
writeFileSync(path, text.slice(0, firstImport) + added + text.slice(firstImport));
