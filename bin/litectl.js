#!/usr/bin/env node
// This file is CommonJS because Node's ES module loader alone uses a tenth of the startup budget of `litectl version`. To save a file read,
// Node versions listed in package.json skip the full version check.
const isNamed = /^(20\.(19|2\d)|22\.(1[4-9]|2\d)|2[4-9]|[3-9]\d)\./.test(process.versions.node);
if (!isNamed) require("./node-version.js").requireSupportedNode();
require("./compile-cache.js").setUpCompileCache(process);
require("../dist/cli/main.cjs");
