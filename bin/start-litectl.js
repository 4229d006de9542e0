/** Starts litectl, which is an ES module. This is a separate file because very old Node versions cannot parse `import()`. */
if (process.platform !== "win32" && __dirname.includes("\\")) require("./backslash-path.js");
void import("../dist/cli/main.js");
