/**
 * The CommonJS build, for loaders that cannot require an ES module (here Node with that feature disabled). It must work alongside the copy
 * that `import` loads in the same process.
 */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { generateX25519Identity, identityToRecipient } from "age-encryption";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { startTestServer, type TestServer } from "../../src/server/testing/index.js";
import { linkedProject, type Project, root } from "./installed.js";
import { entries } from "./typed-programs.js";

let project: Project;
let server: TestServer;
beforeAll(async () => {
  [project, server] = await Promise.all([linkedProject(), startTestServer()]);
});
afterAll(async () => {
  await server.close();
  await project[Symbol.asyncDispose]();
});

/** Runs a program with require(esm) disabled and returns its stdout. The program can use the constant `endpoints`. */
async function printed(file: string, code: string): Promise<string> {
  const program = `const endpoints = ${JSON.stringify(server.endpoint)};\n${code}`;
  const { stdout, stderr } = await project.node(file, program, ["--no-experimental-require-module"]);
  expect(stderr).toBe("");
  return stdout;
}

describe("a loader that cannot require an ES module", () => {
  it("gets the same exports from every entry point as an import does", async () => {
    const code = `
      const different = async (entry) => {
        const [required, imported] = [require(entry), await import(entry)];
        const names = new Set([...Object.keys(required), ...Object.keys(imported)]);
        for (const added of ["default", "module.exports"]) names.delete(added);
        return names.size > 0 ? [...names].filter((name) => typeof required[name] !== typeof imported[name]) : ["all"];
      };
      Promise.all(${JSON.stringify(entries)}.map(different)).then((all) => console.log(all.flat()));
    `;
    expect(await printed("entries.cjs", code)).toBe("[]\n");
  });

  it("gets one shared copy for all entry points", async () => {
    const code = `
      const { EtcdError } = require("litecd");
      console.log(Object.getPrototypeOf(require("litecd/concurrency").LockLostError) === EtcdError);
    `;
    expect(await printed("one-copy.cjs", code)).toBe("true\n");
  });

  it("can start a server, whose worker threads are separate bundles", async () => {
    const code = `
      const { startTestServer } = require("litecd/testing");
      startTestServer({ tls: true, auth: true }).then(async (server) => {
        const client = server.client();
        await client.put("key", "value");
        console.log((await client.get("key")).value);
        await server.close();
      });
    `;
    expect(await printed("server.cjs", code)).toBe("value\n");
  });

  it("can encrypt a backup, although the encryption package has no CommonJS build", async () => {
    const recipient = await identityToRecipient(await generateX25519Identity());
    const code = `
      const { mkdirSync, readdirSync } = require("node:fs");
      const { pathToFileURL } = require("node:url");
      const { startTestServer } = require("litecd/testing");
      mkdirSync("backup");
      const backup = {
        url: pathToFileURL("backup").href,
        recipients: ["${recipient}"],
        intervalMs: 1000,
        snapshotIntervalMs: 3_600_000,
        retentionMs: 0,
        logBytesMax: 2 ** 28,
      };
      startTestServer({ config: { backup } }).then(async (server) => {
        await server.client().put("key", "value");
        const isShipped = () => readdirSync("backup", { recursive: true }).some((name) => name.endsWith(".db.gz.age"));
        while (!isShipped()) await new Promise((resolve) => setTimeout(resolve, 20));
        console.log("encrypted");
        await server.close();
      });
    `;
    expect(await printed("backup.cjs", code)).toBe("encrypted\n");
  });

  it("can sign JWTs, although the signing package has no CommonJS build", async () => {
    const code = `
      const { generateKeyPairSync } = require("node:crypto");
      const { writeFileSync } = require("node:fs");
      const { startTestServer } = require("litecd/testing");
      const { privateKey, publicKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
      writeFileSync("private.pem", privateKey.export({ type: "pkcs8", format: "pem" }));
      writeFileSync("public.pem", publicKey.export({ type: "spki", format: "pem" }));
      const files = { publicKeyFile: "public.pem", privateKeyFile: "private.pem" };
      const authToken = { kind: "jwt", method: "RS256", ttlMs: 60_000, ...files };
      startTestServer({ auth: true, config: { authToken } }).then(async (server) => {
        await server.client().put("key", "value");
        console.log("signed");
        await server.close();
      });
    `;
    expect(await printed("jwt.cjs", code)).toBe("signed\n");
  });
});

describe("two copies of the package in one process", () => {
  it("recognize each other's error classes", async () => {
    const code = `
      const required = require("litecd");
      import("litecd").then(async (imported) => {
        console.log(required.EtcdError === imported.EtcdError);
        for (const [one, other] of [[required, imported], [imported, required]]) {
          const client = one.createClient({ endpoints });
          await client.put("key", "value");
          await client.compact((await client.put("key", "value")).header.revision);
          const error = await client.get("key", { revision: 1n }).catch((reason) => reason);
          await client.close();
          console.log(other.isEtcdError(error, "Compacted"), error instanceof other.EtcdError);
          console.log(error instanceof other.CompactedError, error instanceof other.LeaseLostError);
        }
      });
    `;
    const each = "true true\ntrue false\n";
    expect(await printed("errors.cjs", code)).toBe(`false\n${each}${each}`);
  });

  it("exclude each other from a lock, even with a shared lease", async () => {
    const code = `
      const required = require("litecd/concurrency");
      const { createClient } = require("litecd");
      import("litecd/concurrency").then(async (imported) => {
        const client = createClient({ endpoints });
        const lease = await required.session(client);
        const held = await required.lock(client, "door", { lease });
        console.log(await imported.tryLock(client, "door", { lease }));
        await held.release();
        const next = await imported.tryLock(client, "door", { lease });
        console.log(next !== undefined);
        await client.close();
      });
    `;
    expect(await printed("locks.cjs", code)).toBe("undefined\ntrue\n");
  });

  it("abort each other's leases when the server reports the lease as not found", async () => {
    const code = `
      const required = require("litecd");
      import("litecd").then(async (imported) => {
        const [holder, writer] = [required, imported].map(({ createClient }) => createClient({ endpoints }));
        const lease = await holder.leases.grant(600);
        await writer.leases.revoke(lease.id);
        await writer.put("key", "value", { lease }).catch(({ code }) => console.log(code));
        console.log(lease.signal.aborted);
        await Promise.all([holder.close(), writer.close()]);
      });
    `;
    expect(await printed("leases.cjs", code)).toMatch(/^Lease\w+\ntrue\n$/);
  });
});

it("the library uses isError, because instanceof Error is false for Node's errors in Jest", () => {
  // The ES modules have the same code as the CommonJS copy, without other packages.
  const folder = join(root, "dist/lib");
  const modules = readdirSync(folder).filter((name) => name.endsWith(".js"));
  const code = modules.map((name) => readFileSync(join(folder, name), "utf8")).join("\n");
  // esbuild starts each module with its path.
  const own = code.split(/^\/\/ (?=\S+$)/m).filter((module) => !/^\S*node_modules\/@(aws-sdk|smithy)\//.test(module));
  expect(own.join("").match(/\S+ instanceof Error\b/g)).toEqual(["value instanceof Error"]);
});
