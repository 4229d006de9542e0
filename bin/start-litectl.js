/** Starts litectl, which is an ES module. This is a separate file because very old Node versions cannot parse `import()`. */
void import("../dist/cli/main.js");
