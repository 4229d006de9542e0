/** Starts litecd, which is an ES module. This is a separate file because very old Node versions cannot parse `import()`. */
void import("../dist/server/main.js").then(({ main }) => main(process));
