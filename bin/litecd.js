#!/usr/bin/env node
require("./node-version.js").requireSupportedNode();
require("./compile-cache.js").setUpCompileCache(process);
require("./closed-terminal.js");
require("./start.js")("litecd");
