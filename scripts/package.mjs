#!/usr/bin/env node
/** `npm run package`: writes the tarballs of `litecd` and `litecd-client` into release/. Unlike a release, it needs no other tools. */
import { readFileSync } from "node:fs";
import { packForNpm } from "./release/npm-packages.mjs";

const { version } = JSON.parse(readFileSync("package.json", "utf8"));
await packForNpm("release");
for (const name of ["litecd", "litecd-client"]) console.log(`release/${name}-${version}.tgz`);
