/** Enables Node's on-disk compile cache (Node 22.8 and later) if a safe directory is available. */
const { mkdirSync, statSync } = require("node:fs");
const { enableCompileCache } = require("node:module");
// oxlint-disable-next-line typescript/unbound-method -- the functions of node:path do not use `this`
const { isAbsolute, join } = require("node:path");

/**
 * Returns a cache directory that belongs to the current user, because Node trusts the cache's contents. Node's default is under the
 * temporary directory, where another user could create it first. Under sudo, HOME may belong to another user.
 */
function cacheDirectory({ env, getuid }) {
  const given = env.XDG_CACHE_HOME ?? "";
  const base =
    getuid === undefined ? env.LOCALAPPDATA : isAbsolute(given) ? given : env.HOME && join(env.HOME, ".cache");
  if (!base) return undefined;
  // If the base directory does not exist yet, check the owner of its parent.
  const found = statSync(base, { throwIfNoEntry: false }) ?? statSync(join(base, ".."), { throwIfNoEntry: false });
  return found !== undefined && (getuid === undefined || found.uid === getuid()) ? join(base, "litecd") : undefined;
}

/** Creates the directory and returns whether only the current user can write to it. Node itself would rely on the umask. */
function ensurePrivateDirectory(directory, getuid) {
  try {
    mkdirSync(directory, { recursive: true, mode: 0o700 });
    const { uid, mode } = statSync(directory);
    return getuid === undefined || (uid === getuid() && (mode & 0o022) === 0);
  } catch {
    return false; // run without a cache
  }
}

/** Enables the cache if this Node supports it. NODE_COMPILE_CACHE and NODE_DISABLE_COMPILE_CACHE take precedence. */
function setUpCompileCache({ env, getuid }, enable = enableCompileCache) {
  if (enable === undefined || env.NODE_COMPILE_CACHE || env.NODE_DISABLE_COMPILE_CACHE) return;
  const directory = cacheDirectory({ env, getuid });
  if (directory !== undefined && ensurePrivateDirectory(directory, getuid)) enable(directory);
}

module.exports = { cacheDirectory, setUpCompileCache };
