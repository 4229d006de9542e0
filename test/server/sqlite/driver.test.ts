/** A missing or broken SQLite driver must produce a clear error with advice. */
import { afterEach, describe, expect, it, vi } from "vitest";

afterEach(() => {
  vi.doUnmock("node:module");
  vi.resetModules();
});

/** Imports the driver loader with `require` replaced by `required`. */
async function loaderWith(
  required: (name: string) => unknown,
): Promise<typeof import("../../../src/server/sqlite/driver.js")> {
  const resolve = failing("Cannot find the addon", "MODULE_NOT_FOUND");
  vi.resetModules();
  vi.doMock("node:module", () => ({ createRequire: () => Object.assign(required, { resolve }) }));
  return import("../../../src/server/sqlite/driver.js");
}

function failing(message: string, code: string): () => never {
  return () => {
    throw Object.assign(new Error(message), { code });
  };
}

/** Imports the loader with a driver that can be required but whose constructor fails. */
function loaderWithBrokenAddon(fail: () => never): ReturnType<typeof loaderWith> {
  function driver(): void {
    fail();
  }
  return loaderWith((name) => (name.endsWith("package.json") ? { version: "12.11.1" } : driver));
}

/** Node 24's error message for a native addon that was built with Node 20. */
const forOtherNode = `The module '/app/better_sqlite3.node'
was compiled against a different Node.js version using
NODE_MODULE_VERSION 115. This version of Node.js requires
NODE_MODULE_VERSION 137. Please try re-compiling or re-installing
the module (for instance, using \`npm rebuild\` or \`npm install\`).`;

describe("the driver", () => {
  it("is not installed: the error says what to install", async () => {
    const { openSqlite } = await loaderWith(failing("Cannot find module 'better-sqlite3'", "MODULE_NOT_FOUND"));
    const expected = { name: "StorageRefused", reason: "missingDriver" };
    expect(() => openSqlite("x.db")).toThrow(expect.objectContaining(expected));
    expect(() => openSqlite("x.db")).toThrow(/npm install better-sqlite3.*Cannot find module/);
  });

  it("fails in the standalone binary: the error has the binary's advice and does not mention npm", async () => {
    const { openSqlite } = await loaderWithBrokenAddon(failing("mount /proc", "ERR_EMBEDDED_SQLITE"));
    expect(() => openSqlite("x.db")).toThrow(
      expect.objectContaining({ reason: "missingDriver", message: "mount /proc" }),
    );
  });

  it("has no native addon: the error says to rebuild it", async () => {
    const { openSqlite } = await loaderWithBrokenAddon(() => {
      throw new Error("Could not locate the bindings file. Tried:\n → /app/build/better_sqlite3.node");
    });
    expect(() => openSqlite("x.db")).toThrow(/was not built.*`npm rebuild better-sqlite3`/);
  });

  it.each([
    {
      built: "another Node version",
      loadError: forOtherNode,
      reason: /NODE_MODULE_VERSION 115\..* NODE_MODULE_VERSION 137\.\)$/,
    },
    {
      built: "another platform",
      loadError: "/app/x.node: invalid ELF header",
      reason: /\(\/app\/x\.node: invalid ELF header\)$/,
    },
  ])("was built for $built: the error says to rebuild it", async ({ loadError, reason }) => {
    const { openSqlite } = await loaderWithBrokenAddon(failing(loadError, "ERR_DLOPEN_FAILED"));
    expect(() => openSqlite("x.db")).toThrow(/`npm rebuild better-sqlite3`/);
    expect(() => openSqlite("x.db")).toThrow(reason);
    expect(() => openSqlite("x.db")).not.toThrow(/npm install/);
  });

  it("is not loaded if it would crash this Node version", async () => {
    const loaded: string[] = [];
    const { openSqlite } = await loaderWith((name) => {
      loaded.push(name);
      return { version: "99.0.0" };
    });
    vi.stubGlobal("process", { ...process, versions: { ...process.versions, napi: "9" } });
    try {
      expect(() => openSqlite("x.db")).toThrow("better-sqlite3 99.0.0 needs Node-API 10, but this Node has 9");
    } finally {
      vi.unstubAllGlobals();
    }
    expect(loaded).toEqual(["better-sqlite3/package.json"]);
  });
});
