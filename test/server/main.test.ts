/** The litecd program: help and version output, error lines, exit codes and signals, both in-process and as a child process. */
import { spawn } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { InvariantError } from "../../src/base/invariant.js";
import { createClient } from "../../src/client/index.js";
import type { World } from "../../src/runtime/process.js";
import type { ServerConfig } from "../../src/server/config/config.js";
import { main, type Program } from "../../src/server/main.js";
import { markedEncodings } from "../support/files/text-encodings.js";
import { freePorts } from "../support/free-ports.js";
import { litecd, Member } from "../support/member.js";

let directory: string;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "litecd-main-"));
});

afterEach(() => rmSync(directory, { recursive: true, force: true }));

/** A fake `process` object. */
class FakeProcess implements World {
  readonly argv: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  out = "";
  err = "";
  exitCode: World["exitCode"];
  readonly exits: number[] = [];
  readonly stdout = { write: (text: string) => (this.out += text) };
  readonly stderr = { write: (text: string) => (this.err += text) };
  private readonly listeners = new Map<string, (reason: unknown) => void>();

  constructor(line: string, env: Readonly<Record<string, string>> = {}) {
    this.argv = ["node", "litecd", ...line.split(" ").filter((word) => word !== "")];
    this.env = env;
  }

  exit(code: number): void {
    this.exits.push(code);
  }

  on(event: string, listener: (reason: unknown) => void): void {
    this.listeners.set(event, listener);
  }

  emit(event: string, reason?: unknown): void {
    this.listeners.get(event)?.(reason);
  }

  /** The parsed log lines on stderr. */
  get log(): readonly Readonly<Record<string, unknown>>[] {
    return this.err
      .split("\n")
      .filter((line) => line !== "")
      .map((line) => JSON.parse(line) as Record<string, unknown>);
  }

  line(message: string): Readonly<Record<string, unknown>> | undefined {
    return this.log.find(({ msg }) => msg === message);
  }
}

type StartOptions = Parameters<Program["startServer"]>[0];

type Started = NonNullable<Awaited<ReturnType<Program["startServer"]>>>;
const never = new Promise<void>(() => undefined);

/** Returns a program loader whose server is the given stub. */
function program(
  startServer: (options: StartOptions) => Promise<Pick<Started, "close"> & Partial<Started>>,
): () => Promise<Program> {
  return async () => ({ startServer: async (options) => ({ removed: never, ...(await startServer(options)) }) });
}

const neverStarted = program(async () => {
  throw new Error("nothing should have been started");
});

describe("informational output", () => {
  it("prints the version or the help on stdout and starts nothing", async () => {
    for (const [line, start] of [
      ["--version", "etcd Version: 3.7.0\n"],
      ["--help", "Usage: litecd [flags]\n"],
    ] as const) {
      const fake = new FakeProcess(line);
      await main(fake, neverStarted);
      expect(fake.out.slice(0, start.length)).toBe(start);
      expect([fake.err, fake.exitCode, fake.exits]).toEqual(["", undefined, []]);
    }
  });
});

describe("errors", () => {
  it("report an unknown flag in one plain line, with exit code 2", async () => {
    const fake = new FakeProcess("--bogus");
    await main(fake, neverStarted);
    expect(fake.err).toBe("litecd: unknown flag --bogus (see litecd --help)\n");
    expect([fake.exitCode, fake.out]).toEqual([2, ""]);
  });

  it("report conflicting flags in one log line, with exit code 1", async () => {
    const fake = new FakeProcess("--election-timeout=200");
    await main(fake, neverStarted);
    expect(fake.log).toHaveLength(1);
    expect(fake.log[0]).toMatchObject({
      level: "error",
      msg: "failed to verify flags",
      error: "--election-timeout (200 ms) must be at least 5 times --heartbeat-interval (100 ms)",
    });
    expect(fake.exitCode).toBe(1);
  });

  it("include a hint if the member is missing from --initial-cluster", async () => {
    const fake = new FakeProcess("--name m1 --initial-cluster m2=http://127.0.0.1:2380");
    const error = `couldn't find local name "m1" in the initial cluster configuration`;
    const refusing = program(() => Promise.reject(Object.assign(new Error(error), { reason: "refused" })));
    await main(fake, refusing);
    const hint = expect.stringContaining("add this member to --initial-cluster");
    expect(fake.line("member stopped with an error")).toMatchObject({ error, hint });
  });

  it("report a log file that cannot be opened, with exit code 1", async () => {
    const fake = new FakeProcess(`--log-outputs ${join(directory, "none", "log")}`);
    await main(fake, neverStarted);
    expect(fake.line("failed to open a log output")?.["error"]).toContain("ENOENT");
    expect(fake.exitCode).toBe(1);
  });

  it("report the reason for a failed start, with exit code 1", async () => {
    const fake = new FakeProcess("");
    await main(
      fake,
      program(() => Promise.reject(Object.assign(new Error("listen EADDRINUSE"), { code: "EADDRINUSE" }))),
    );
    expect(fake.line("member stopped with an error")?.["error"]).toBe("listen EADDRINUSE");
    expect(fake.exits).toEqual([1]);
  });

  it.each([
    ["a storage failure", Object.assign(new Error("disk"), { name: "StorageFailure", exitCode: 70 })],
    ["a violated invariant", new InvariantError("cannot be", {})],
  ])("report %s with exit code 70", async (_what, error) => {
    const fake = new FakeProcess("");
    await main(
      fake,
      program(() => Promise.reject(error)),
    );
    expect(fake.exits).toEqual([70]);
  });
});

const serving = program(async () => ({ close: async () => undefined }));

/** Returns a program loader whose server fails to start. */
function failing(error: object): () => Promise<Program> {
  return program(async () => {
    throw Object.assign(new Error("listen"), error);
  });
}

/** Runs litecd with this command line on a TTY and returns its stderr. */
async function runOnTty(line: string, load: () => Promise<Program>): Promise<string> {
  const fake = new FakeProcess(line);
  const stderr = { isTTY: true, write: fake.stderr.write };
  const ended = main(Object.assign(fake, { stderr }), load);
  await expect.poll(() => /litectl|nother/.test(fake.err)).toBe(true);
  fake.emit("SIGTERM");
  await ended;
  return fake.err;
}

describe("on a terminal", () => {
  it("logs in the console format, and prints the client URLs and the commands to try", async () => {
    const text = await runOnTty("", serving);
    expect(text).toMatch(/^\S+Z\tinfo\tmain\tstarting litecd\t\{/);
    expect(text).toContain(
      "litecd is serving clients at http://localhost:2379. Stop it with Ctrl-C. In another terminal:\n  litectl put",
    );
    const elsewhere = "--listen-client-urls=http://10.0.0.7:1 --advertise-client-urls=http://a:1";
    const other = await runOnTty(elsewhere, serving);
    expect(other).toContain("\n  export ETCDCTL_ENDPOINTS=http://a:1\n");
    const https = "--listen-client-urls=https://127.0.0.1:1 --advertise-client-urls=https://a:1 --data-dir=/d";
    expect(await runOnTty(`${https} --auto-tls`, serving)).toContain(
      "=https://a:1\n  export ETCDCTL_CACERT=/d/fixtures/client/cert.pem\n  litectl put",
    );
    const files = "--cert-file=/c --key-file=/k --trusted-ca-file=/ca --client-cert-auth";
    expect(await runOnTty(`${https} ${files}`, serving)).toContain(
      "\n  export ETCDCTL_CACERT=/ca\n  export ETCDCTL_CERT=YOUR-CERTIFICATE ETCDCTL_KEY=YOUR-KEY\n",
    );
  });

  it.each([
    { when: "serves", flags: "", load: serving, last: /"member stopped"/ },
    { when: "cannot start", flags: "", load: failing({ reason: "inUse" }), last: /"hint":"Another litecd/ },
    { when: "has invalid flags", flags: "--election-timeout=1", load: serving, last: /failed to verify flags/ },
    { when: "cannot open its log", flags: "--log-outputs=/dev/null/log", load: serving, last: /failed to open/ },
  ])("writes only JSON with --log-format=json when it $when", async ({ flags, load, last }) => {
    const fake = new FakeProcess(`--log-format=json ${flags}`.trim());
    const stderr = { isTTY: true, write: fake.stderr.write };
    const send = (): void => void setImmediate(() => fake.emit("SIGTERM"));
    await main(Object.assign(fake, { stderr, send }), load);
    const lines = fake.err.trimEnd().split("\n");
    expect(lines.filter((line) => !line.startsWith('{"level"'))).toEqual([]);
    expect(lines.at(-1)).toMatch(last);
  });

  it.each([
    [{ code: "EADDRINUSE", port: 2379 }, "choose another port with --listen-client-urls and --advertise-client-urls."],
    [
      { code: "EADDRINUSE", port: 2380 },
      "choose another port with --listen-peer-urls, --initial-advertise-peer-urls and",
    ],
    [
      { reason: "inUse" },
      "Another litecd is using default.etcd: stop it, or choose another directory with --data-dir.",
    ],
    [{ reason: "unusable", flag: "--wal-dir" }, "Fix the directory, or choose another one with --wal-dir."],
  ])("names the flag to change after the startup error %j", async (error, advice) => {
    expect(await runOnTty("", failing(error))).toContain(advice);
    const piped = new FakeProcess("");
    await main(piped, failing(error));
    expect(piped.log.at(-1)).toMatchObject({ level: "error", hint: expect.stringContaining(advice) as string });
  });
});

describe("a member", () => {
  it("gets its config from the file given in --config-file", async () => {
    const path = join(directory, "litecd.yaml");
    writeFileSync(path, "name: from-file\nmax-wals: 7\n");
    const fake = new FakeProcess(`--config-file ${path}`);
    const configs: ServerConfig[] = [];
    const running = main(
      fake,
      program(async ({ config }) => (configs.push(config), { close: async () => undefined })),
    );
    fake.emit("SIGTERM");
    await running;
    expect(configs.map(({ name }) => name)).toEqual(["from-file"]);
    expect(fake.line("this flag does not apply to litecd and is ignored")).toMatchObject({
      level: "warn",
      flag: "--max-wals",
    });
  });

  it.each(markedEncodings)("reads a config file in %s", async (_name, encode) => {
    const path = join(directory, "litecd.yaml");
    writeFileSync(path, encode("name: größe\r\nelection-timeout: 200\r\n"));
    const fake = new FakeProcess(`--config-file ${path}`);
    await main(fake, neverStarted);
    expect(fake.log).toMatchObject([{ error: expect.stringMatching(/^--election-timeout \(200 ms\)/) as string }]);
    writeFileSync(path, encode("name: größe\r\nlog-level: warn\r\n"));
    const names: string[] = [];
    const member = new FakeProcess(`--config-file ${path}`);
    const running = main(
      member,
      program(async ({ config }) => (names.push(config.name), { close: async () => undefined })),
    );
    member.emit("SIGTERM");
    await running;
    expect([names, member.log]).toEqual([["größe"], []]);
  });

  it.each(["SIGTERM", "SIGINT"])("closes on %s and exits with code 0", async (signal) => {
    const fake = new FakeProcess("");
    let closed = 0;
    const running = main(
      fake,
      program(async () => ({ close: async () => void (closed += 1) })),
    );
    await expect.poll(() => fake.line("starting litecd")).toBeDefined();
    expect([closed, fake.exits]).toEqual([0, []]);
    fake.emit(signal);
    await running;
    expect([closed, fake.exits]).toEqual([1, [0]]);
    expect(fake.line("received a signal")).toMatchObject({ signal });
  });

  it("finishes starting before it closes if the signal arrives early", async () => {
    const fake = new FakeProcess("");
    const events: string[] = [];
    const running = main(
      fake,
      program(async () => {
        fake.emit("SIGTERM");
        events.push("started");
        return { close: async () => void events.push("closed") };
      }),
    );
    await running;
    expect(events).toEqual(["started", "closed"]);
  });

  it("cancels a pending start on a signal, and exits with code 0", async () => {
    const fake = new FakeProcess("");
    const running = main(
      fake,
      program(
        ({ signal }) =>
          new Promise((_resolve, reject) => {
            signal.addEventListener("abort", () => reject(signal.reason as Error), { once: true });
            fake.emit("SIGTERM");
          }),
      ),
    );
    await running;
    expect(fake.exits).toEqual([0]);
    expect(fake.log.filter(({ level }) => level === "error")).toEqual([]);
  });

  it("reports readiness over an IPC channel, and exits when the channel disconnects", async () => {
    const messages: string[] = [];
    const fake = Object.assign(new FakeProcess(""), { send: (message: string) => messages.push(message) });
    let closed = 0;
    const running = main(
      fake,
      program(async () => ({ close: async () => void (closed += 1) })),
    );
    await expect.poll(() => messages).toEqual(["ready"]);
    fake.emit("disconnect");
    await running;
    expect([closed, fake.exits]).toEqual([1, [0]]);
  });

  it.each(["while running", "before"])("exits with code 0 and etcd's messages if it was removed %s", async (when) => {
    const fake = new FakeProcess("--data-dir d");
    let closed = 0;
    await main(
      fake,
      program(async () => {
        if (when === "before") throw Object.assign(new Error("gone"), { reason: "memberRemoved", exitCode: 0 });
        return { removed: Promise.resolve(), close: async () => void (closed += 1) };
      }),
    );
    expect([closed, fake.exits]).toEqual([when === "before" ? 0 : 1, [0]]);
    expect(fake.line("server error")).toMatchObject({
      level: "warn",
      error: "the member has been permanently removed from the cluster",
      hint: expect.stringContaining("'litectl member add'"),
    });
    expect(fake.line("data-dir used by this member must be removed")).toMatchObject({ "data-dir": "d" });
  });

  it("exits immediately on a second signal", async () => {
    const fake = new FakeProcess("");
    const closing = main(
      fake,
      program(async () => ({ close: () => new Promise<void>(() => undefined) })),
    );
    await expect.poll(() => fake.line("starting litecd")).toBeDefined();
    fake.emit("SIGINT");
    expect(fake.exits).toEqual([]);
    fake.emit("SIGTERM");
    expect(fake.exits).toEqual([143]);
    expect(closing).toBeInstanceOf(Promise); // never settles, since a real process would have exited
  });

  it.each(["uncaughtException", "unhandledRejection"])("exits with code 70 on %s", async (event) => {
    const fake = new FakeProcess("");
    const running = main(
      fake,
      program(async () => ({ close: async () => undefined })),
    );
    fake.emit(event, new Error("a bug"));
    expect(fake.exits).toEqual([70]);
    expect(fake.log.at(-1)).toMatchObject({ level: "error", error: expect.stringContaining("a bug") as string });
    fake.emit("SIGTERM");
    await running;
  });

  it("exits with code 70 when the server reports a fatal error", async () => {
    const fake = new FakeProcess("");
    const running = main(
      fake,
      program(async ({ onFatal }) => (onFatal(new Error("lost")), { close: async () => undefined })),
    );
    await expect.poll(() => fake.exits).toEqual([70]);
    fake.emit("SIGTERM");
    await running;
  });

  it("logs to the configured outputs at the configured level", async () => {
    const path = join(directory, "log");
    const fake = new FakeProcess(`--log-outputs stdout,${path} --log-level warn --max-wals 1`);
    const running = main(
      fake,
      program(async ({ logger }) => (logger.warn("a warning"), { close: async () => undefined })),
    );
    fake.emit("SIGTERM");
    await running;
    expect(fake.err).toBe("");
    await expect.poll(() => readFileSync(path, "utf8")).toBe(fake.out);
    expect(fake.out.split("\n").filter(Boolean)).toHaveLength(2);
    expect(fake.out).toContain("a warning");
  });

  it("logs in the console format with --log-format console", async () => {
    const fake = new FakeProcess("--log-format console");
    const running = main(
      fake,
      program(async () => ({ close: async () => undefined })),
    );
    fake.emit("SIGTERM");
    await running;
    expect(fake.err).toMatch(/^\S+\tinfo\tmain\tstarting litecd\t\{"version"/);
  });
});

interface Ended {
  readonly code: number | null;
  readonly out: string;
  readonly err: string;
}

const command = [litecd.command, ...litecd.args];

function run(...flags: readonly string[]): Promise<Ended> {
  return runProgram(litecd.command, [...litecd.args, ...flags]);
}

function runProgram(name: string, args: readonly string[]): Promise<Ended> {
  return new Promise((done) => {
    const child = spawn(name, args, { cwd: directory, timeout: 30_000 });
    let [out, err] = ["", ""];
    child.stdout.on("data", (chunk: Buffer) => (out += chunk.toString()));
    child.stderr.on("data", (chunk: Buffer) => (err += chunk.toString()));
    child.once("close", (code) => done({ code, out, err }));
  });
}

describe.skipIf(!existsSync(fileURLToPath(new URL("../../dist/server/main.js", import.meta.url))))(
  "as a process (needs npm run build)",
  () => {
    it("exits with etcd's codes", async () => {
      expect(await run("--version")).toMatchObject({ code: 0, err: "" });
      expect(await run("--bogus")).toMatchObject({ code: 2, out: "" });
      expect(await run("--max-txn-ops=abc")).toMatchObject({
        code: 2,
        err: "litecd: --max-txn-ops=abc: must be an integer of at least 0\n",
      });
      expect(await run("--name", "n1", "--initial-cluster", "n2=http://localhost:2380")).toMatchObject({
        code: 1,
        err: expect.stringContaining("couldn't find local name") as string,
      });
      expect(existsSync(join(directory, "n1.etcd", "member"))).toBe(false);
    });

    it("serves, and exits with code 0 on SIGTERM", async () => {
      await using member = await Member.create(litecd);
      await member.start();
      const version = (await (await fetch(`http://${member.endpoint}/version`)).json()) as object;
      expect(version).toMatchObject({ etcdserver: "3.7.0", etcdcluster: "3.7.0" });
      expect(await member.end("SIGTERM")).toBe(0);
    });

    it("keeps working after its working directory is deleted, as during an upgrade", async () => {
      const folder = join(directory, "release");
      mkdirSync(folder);
      const args = ["-c", `cd '${folder}' && exec "$0" "$@"`, litecd.command, ...litecd.args];
      await using member = await Member.create({ name: "litecd", command: "sh", args }, [
        "--bcrypt-cost=4",
        "--data-dir=../data",
      ]);
      await member.start();
      rmdirSync(folder);
      await using client = createClient({ endpoints: member.endpoint });
      // Each of these calls starts a new worker thread.
      await client.auth.users.add("alice", { password: "secret" });
      await client.maintenance.defragment();
      expect(existsSync(join(directory, "data", "member", "state-2.db"))).toBe(true);
    });

    it("shuts down gracefully when its log pipe is closed, instead of reporting a storage failure", async () => {
      const script = `{ "$0" "$@" 2>&1; echo "code $?" >&2; } | head -n 1`;
      const [clients, peers] = await freePorts(2);
      const flags = [
        `--data-dir=${join(directory, "data")}`,
        `--listen-client-urls=http://127.0.0.1:${clients}`,
        `--advertise-client-urls=http://127.0.0.1:${clients}`,
        `--listen-peer-urls=http://127.0.0.1:${peers}`,
      ];
      for (const outputs of ["stderr", "stdout"]) {
        const { out, err } = await runProgram("sh", ["-c", script, ...command, ...flags, `--log-outputs=${outputs}`]);
        expect(out).toContain("starting litecd");
        expect(err).toBe("code 141\n");
      }
      const texts = await runProgram("sh", ["-c", script.replace("head -n 1", "true"), ...command, "--help"]);
      expect(texts.err).toMatch(/^code (?:0|141)\n$/);
    });

    it.runIf(existsSync("/dev/full"))("keeps serving when its log goes to a full disk", async () => {
      const args = ["-c", 'exec "$0" "$@" >&2 2>/dev/full', ...command];
      await using member = await Member.create({ name: "litecd", command: "sh", args }, [
        "--log-outputs=stderr,stdout",
      ]);
      await member.start();
      await using client = createClient({ endpoints: member.endpoint });
      await client.put("a", "1");
      expect(await member.end("SIGTERM")).toBe(0);
    });

    it("reports which port is in use and exits with code 1", async () => {
      await using member = await Member.create(litecd);
      await member.start();
      const flags = [
        `--listen-client-urls=http://${member.endpoint}`,
        `--advertise-client-urls=http://${member.endpoint}`,
      ];
      const ended = await run("--data-dir", join(directory, "other"), ...flags);
      expect(ended.code).toBe(1);
      expect(ended.err).toContain(`EADDRINUSE: address already in use ${member.endpoint}`);
    });
  },
);
