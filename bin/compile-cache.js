/** Code that was compiled once need not be compiled again: Node 22.8 and later keep it, where there is a place for it. */
const { mkdirSync, statSync } = require("node:fs");
const { enableCompileCache } = require("node:module");
// oxlint-disable-next-line typescript/unbound-method -- the functions of node:path do not use `this`
const { isAbsolute, join } = require("node:path");

/**
 * Node believes what it finds, so the place must be the user's own. Node's default is below the temporary directory, where
 * another user may have been first; and under sudo, HOME may still be that of somebody else.
 */
function cacheDirectory({ env, getuid }) {
  const given = env.XDG_CACHE_HOME ?? "";
  const base =
    getuid === undefined ? env.LOCALAPPDATA : isAbsolute(given) ? given : env.HOME && join(env.HOME, ".cache");
  if (!base) return undefined;
  // What is still to be made will be ours if the folder around it is.
  const found = statSync(base, { throwIfNoEntry: false }) ?? statSync(join(base, ".."), { throwIfNoEntry: false });
  return found !== undefined && (getuid === undefined || found.uid === getuid()) ? join(base, "litecd") : undefined;
}

/** Nobody else may put code there, whatever the umask, which is all that Node goes by; a place that others may write to is not used. */
function isMadeForUs(directory, getuid) {
  try {
    mkdirSync(directory, { recursive: true, mode: 0o700 });
    const { uid, mode } = statSync(directory);
    return getuid === undefined || (uid === getuid() && (mode & 0o022) === 0);
  } catch {
    return false; // a directory that cannot be made is no failure
  }
}

/** Takes the process, and Node's function if it has one. What NODE_COMPILE_CACHE and its like say goes before. */
function keepCompiledCode({ env, getuid }, enable = enableCompileCache) {
  if (enable === undefined || env.NODE_COMPILE_CACHE || env.NODE_DISABLE_COMPILE_CACHE) return;
  const directory = cacheDirectory({ env, getuid });
  if (directory !== undefined && isMadeForUs(directory, getuid)) enable(directory);
}

module.exports = { cacheDirectory, keepCompiledCode };
