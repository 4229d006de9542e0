#!/usr/bin/env node
/**
 * npm's `prepare` script: builds dist/. `npm install ../litecd` links a clone and runs this script without installing the clone's
 * dependencies. In that case the script runs `npm ci`, which then runs `prepare` again.
 */
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";

const installed = existsSync("node_modules/typescript") && existsSync("node_modules/esbuild");
// The flags override npm options inherited from the user's project.
const task = installed ? ["run", "--silent", "build"] : ["ci", "--include=dev", "--include=optional", "--no-global"];
execFileSync("npm", task, { stdio: "inherit", shell: process.platform === "win32" });
