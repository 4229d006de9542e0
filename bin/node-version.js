/** Checks that Node can load litecd. This runs on very old versions, so this file and its callers use no syntax newer than ES2019. */

/**
 * Returns an error message if this Node version cannot run litecd, otherwise undefined. The newest API in use,
 * `process.getBuiltinModule`, exists from 20.16 and 22.3. package.json is stricter, and npm warns about the difference.
 */
function nodeProblem(version) {
  const [major, minor] = version.split(".").map(Number);
  const canRun = major > 22 || (major === 22 && minor >= 3) || (major === 20 && minor >= 16);
  return canRun ? undefined : `litecd requires Node 20.19+ or 22.14+, but this is Node ${version}.`;
}

/** Exits with a one-line message if Node cannot load litecd, before a syntax or import error can occur. */
function requireSupportedNode() {
  const problem = nodeProblem(process.versions.node);
  if (problem === undefined) return;
  process.stderr.write(`${problem}\n`);
  process.exit(1);
}

/** The library's check, which throws instead of exiting. */
function assertSupportedNode() {
  const problem = nodeProblem(process.versions.node);
  if (problem !== undefined) throw new Error(problem);
}

module.exports = { assertSupportedNode, requireSupportedNode, nodeProblem };
