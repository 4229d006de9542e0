/** Tests that non-UTF-8 names, keys, environment variables and file names keep their bytes, also in child commands. */
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from "vitest";
import { byteText, byteTextToBytes } from "../../src/base/go/go-formats.js";
import { exactEnvironment } from "../../src/base/raw-arguments.js";
import { createClient, type EtcdClient } from "../../src/client/index.js";
import { startTestServer, type TestServer } from "../../src/server/testing/index.js";
import { targets } from "../client/targets.js";
import { onNode } from "../support/member.js";
import type { RealEtcd } from "../support/real-etcd.js";
import { type Bundled, bundledLitectl } from "./bundled.js";
import { litectl, litectlBytes } from "./captured.js";

const run = promisify(execFile);
/** "café" in Latin-1, which is invalid UTF-8. */
const cafe = Buffer.of(0x63, 0x61, 0x66, 0xe9);
/** The same bytes as a shell word. */
const typed = `"$(printf 'caf\\351')"`;
let bundled: Bundled;
beforeAll(async () => {
  bundled = await bundledLitectl(onNode("litectl"));
});
afterAll(() => bundled[Symbol.asyncDispose]());

const linux = process.platform === "linux";

describe.each(targets)("non-UTF-8 names", (target) => {
  describe.skipIf(!linux)(`non-UTF-8 names, against ${target.name}`, () => {
    let server: RealEtcd;
    let client: EtcdClient;
    beforeAll(async () => {
      server = await target.start();
      client = createClient({ endpoints: server.endpoint });
    });
    afterAll(async () => {
      await client.close();
      await server.stop();
    });

    /** Runs a shell command line with `litectl` on the PATH and returns its stdout. */
    const shell = async (line: string): Promise<Buffer> => {
      const env = { PATH: `${bundled.directory}:${process.env["PATH"]}`, ETCDCTL_ENDPOINTS: server.endpoint };
      return (await run("sh", ["-c", line], { encoding: "buffer", env, timeout: 15_000 })).stdout;
    };

    it("are preserved in a lock name", async () => {
      const key = await shell(`litectl lock ${typed} -- sh -c 'printf %s "$ETCD_LOCK_KEY"'`);
      expect(key.subarray(0, 5)).toEqual(Buffer.concat([cafe, Buffer.from("/")]));
    });

    it("are preserved in an election name", async () => {
      await client.put(Buffer.concat([cafe, Buffer.from("/1")]), "leader");
      const watching = spawn("sh", [
        "-c",
        `exec '${bundled.litectl}' --endpoints ${server.endpoint} elect -l ${typed}`,
      ]);
      const seen: Buffer[] = [];
      watching.stdout.on("data", (data: Buffer) => seen.push(data));
      await expect.poll(() => Buffer.concat(seen)).toEqual(Buffer.concat([cafe, Buffer.from("/1\nleader\n")]));
      watching.kill("SIGTERM");
      await once(watching, "close");
    });

    it("are preserved in a proposal, for the leader and for an observer", async () => {
      for (const args of [typed, "-l"]) {
        const line = `exec '${bundled.litectl}' --endpoints ${server.endpoint} elect proposal ${args}`;
        const child = spawn("sh", ["-c", line]);
        onTestFinished(async () => {
          if (child.kill("SIGTERM")) await once(child, "close");
        });
        let output = "";
        child.stdout.on("data", (data: Buffer) => (output += data.toString("latin1")));
        await expect.poll(() => output).toMatch(/^proposal\/[0-9a-f]+\ncaf\xe9\n$/);
      }
    });

    it("are preserved in ETCDCTL_WATCH_KEY", async () => {
      const { header } = await client.raw.kv.put({ key: cafe, value: Buffer.from("seen") });
      // A command that fails ends the watch.
      const watch = `litectl watch --rev ${header?.revision} -- false`;
      expect(await shell(`ETCDCTL_WATCH_KEY=${typed} ${watch} || true`)).toEqual(
        Buffer.concat([Buffer.from("PUT\n"), cafe, Buffer.from("\nseen\n")]),
      );
    });

    it("are passed to the server as a user name", async () => {
      await shell(`litectl user add ${typed} --no-password`);
      expect(await shell("litectl user list")).toEqual(
        // litecd stores user names as text.
        target.name === "etcd" ? Buffer.concat([cafe, Buffer.from("\n")]) : Buffer.from("caf\ufffd\n"),
      );
    });

    it("reach child commands as arguments and environment variables", async () => {
      const show = `sh -c 'printf "%s|%s|%s" "$1" "$2" "$OWN"' sh ${typed} "it's 100% \\\\0"`;
      expect(await shell(`OWN=${typed} litectl lock plain -- ${show}`)).toEqual(
        Buffer.concat([cafe, Buffer.from("|it's 100% \\0|"), cafe]),
      );
    });
  });
});

describe("a non-UTF-8 file name", () => {
  describe.skipIf(!linux)("on Linux", () => {
    let server: TestServer;
    let folder: string;
    beforeAll(async () => {
      server = await startTestServer();
      expect(await litectl(["put", "k", "v", "--endpoints", server.endpoint])).toMatchObject({ exitCode: 0 });
    });
    afterAll(() => server.close());
    beforeEach(() => {
      folder = mkdtempSync(join(tmpdir(), "litectl-bytes-"));
      return () => rmSync(folder, { recursive: true, force: true });
    });
    const name = () => join(folder, byteText(cafe));
    const ours = (...argv: string[]) => litectlBytes([...argv, "--endpoints", server.endpoint], {});
    const found = () => readdirSync(folder, "buffer").map((entry) => Buffer.from(entry));

    it("works for saving, inspecting and restoring a snapshot", async () => {
      const { exitCode, stdout } = await ours("snapshot", "save", name());
      expect([exitCode, stdout.includes(cafe), found()]).toEqual([0, true, [cafe]]);
      for (const command of ["snapshot verify", "snapshot status", "utl snapshot status", "utl hashkv"]) {
        expect([command, (await litectl([...command.split(" "), name()])).exitCode]).toEqual([command, 0]);
      }
      const restore = ["snapshot", "restore", name(), "--data-dir", join(folder, "restored")];
      expect(await litectl(restore)).toMatchObject({ exitCode: 0 });
      expect(found()).toEqual([cafe, Buffer.from("restored")]);
    });

    it("works for export and import", async () => {
      expect([(await ours("export", name())).exitCode, found()]).toEqual([0, [cafe]]);
      expect((await ours("import", name())).stdout.toString()).toBe("Imported 1 key (unchanged: 1)\n");
    });

    it("works as the snapshot agent's directory", async () => {
      expect((await ours("snapshot", "agent", "--once", name())).exitCode).toBe(0);
      expect(found()).toEqual([cafe]);
      expect(readdirSync(Buffer.concat([Buffer.from(`${folder}/`), cafe]))).toEqual([
        ".litectl-agent.json",
        expect.stringMatching(/^snapshot-.*Z\.db$/) as string,
      ]);
    });

    it("works as a certificate path", async () => {
      const { exitCode, stderr } = await litectlBytes(["get", "k", "--cacert", name()], {});
      expect([exitCode, stderr.includes(Buffer.concat([cafe, Buffer.from(": no such file")]))]).toEqual([128, true]);
    });
  });
});

describe("the environment", () => {
  it("is unchanged if it is valid text or if the raw bytes are unavailable", () => {
    const env = { PLAIN: "日本", ODD: "k\ufffd" };
    expect(exactEnvironment({ PLAIN: "日本" }, "/nosuch")).toEqual({ PLAIN: "日本" });
    expect(exactEnvironment(env, "/nosuch")).toEqual(env);
    expect(byteTextToBytes(env.ODD)).toEqual(Buffer.from("k\ufffd"));
  });
});
