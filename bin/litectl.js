#!/usr/bin/env node
require("./node-version.js").requireSupportedNode();
require("./compile-cache.js").setUpCompileCache(process);
require("./start-litectl.js");
