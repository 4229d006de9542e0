/** Tests the forms of `--user`, password prompts, tokens and rejected logins, and that secrets are never printed. */
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { openConnection } from "../../../src/admin/connection/connection.js";
import { flagValues, type GlobalValues, globalFlags } from "../../../src/cli/command-line/flags.js";
import { createClient } from "../../../src/client/index.js";
import { Member } from "../../support/member.js";
import { writeStdin } from "../../support/write-stdin.js";
import { type Bundled, bundledLitectl } from "../bundled.js";
import { type Captured, litectl } from "../captured.js";
import { etcdctl, withoutLogs } from "../etcdctl.js";
import { onTerminal } from "../on-terminal.js";
import { serverTargets } from "../servers.js";

const secrets = { root: "root-hunter2", alice: "alice-hunter2", carol: "a:b:carol-hunter2" };
const wrong = "wrong-hunter2";
/** A substring of every password, so that one search finds any of them. */
const mark = "hunter2";
const found: Captured = { exitCode: 0, stdout: "k\nv\n", stderr: "" };
const refused: Captured = {
  exitCode: 2,
  stdout: "",
  stderr: "Error: etcdserver: authentication failed, invalid user ID or password\n",
};
const anonymous: Captured = { exitCode: 1, stdout: "", stderr: "Error: etcdserver: user name is empty\n" };

interface Row {
  readonly flags: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  readonly result: Captured;
}
const rows: readonly (readonly [what: string, row: Row])[] = [
  ["name and password in --user", { flags: ["--user", `alice:${secrets.alice}`], result: found }],
  [
    "name in --user and password in --password",
    { flags: ["--user", "alice", "--password", secrets.alice], result: found },
  ],
  ["a password with colons", { flags: ["--user", `carol:${secrets.carol}`], result: found }],
  ["a password with colons in --password", { flags: ["--user", "carol", "--password", secrets.carol], result: found }],
  ["a name with a colon", { flags: ["--user", "d:ave", "--password", secrets.alice], result: found }],
  ["a wrong password", { flags: ["--user", `alice:${wrong}`], result: refused }],
  ["a wrong password in --password", { flags: ["--user", "alice", "--password", wrong], result: refused }],
  ["an unknown user", { flags: ["--user", `nobody:${wrong}`], result: refused }],
  ["no user", { flags: [], result: anonymous }],
  ["a password without a user", { flags: ["--password", secrets.alice], result: anonymous }],
  ["a user without a password", { flags: ["--user", "alice:"], result: anonymous }],
  ["a password with an empty name", { flags: ["--user", `:${secrets.alice}`], result: anonymous }],
  ["name and password in ETCDCTL_USER", { flags: [], env: { ETCDCTL_USER: `alice:${secrets.alice}` }, result: found }],
  [
    "ETCDCTL_USER and ETCDCTL_PASSWORD",
    { flags: [], env: { ETCDCTL_USER: "alice", ETCDCTL_PASSWORD: secrets.alice }, result: found },
  ],
  [
    "--user and ETCDCTL_PASSWORD",
    { flags: ["--user", "alice"], env: { ETCDCTL_PASSWORD: secrets.alice }, result: found },
  ],
];

let bundled: Bundled;
beforeAll(async () => {
  bundled = await bundledLitectl();
});
afterAll(() => bundled[Symbol.asyncDispose]());

describe.each(serverTargets)("logging in to $name", ({ name, program }) => {
  describe("with users", () => {
    let server: Member;
    const everything: string[] = [];

    beforeAll(async () => {
      server = await Member.create(program, ["--unsafe-no-fsync", "--bcrypt-cost=4"]);
      await server.start();
      // Authentication is still disabled, so the server ignores the user.
      expect(await run(["put", "k", "v", "--user", `root:${secrets.root}`])).toEqual({ ...found, stdout: "OK\n" });
      await using client = createClient({ endpoints: server.endpoint });
      const { users, roles } = client.auth;
      for (const [user, password] of Object.entries({ ...secrets, "d:ave": secrets.alice }))
        await users.add(user, { password });
      for (const role of ["root", "reader"]) await roles.add(role);
      await roles.grant("reader", { kind: "read", range: "k" });
      await users.grant("root", "root");
      for (const user of ["alice", "carol", "d:ave"]) await users.grant(user, "reader");
      await client.auth.enable();
    });
    afterAll(() => server.dispose());

    async function run(argv: readonly string[], env: Readonly<Record<string, string>> = {}): Promise<Captured> {
      const result = await litectl([...argv, "--endpoints", server.endpoint], env);
      everything.push(result.stdout, result.stderr);
      return result;
    }

    it.each(rows)("%s", async (_, { flags, env = {}, result }) => {
      const argv = ["get", "k", ...flags];
      expect(await run(argv, env)).toEqual(result);
      if (name !== "etcd") return;
      expect(withoutLogs(await etcdctl([...argv, "--endpoints", server.endpoint], { env }))).toEqual(result);
    });

    it("reports a wrong password as etcdctl does, for several commands", async () => {
      for (const argv of [
        ["endpoint", "status"],
        ["member", "list"],
        ["auth", "status"],
        ["lease", "grant", "5"],
      ]) {
        const line = [...argv, "--user", `root:${wrong}`];
        expect(await run(line), argv.join(" ")).toEqual(refused);
        if (name !== "etcd") continue;
        expect(withoutLogs(await etcdctl([...line, "--endpoints", server.endpoint]))).toEqual(refused);
      }
    });

    it("fails with a deadline error after --dial-timeout if no server is reachable", async () => {
      const argv = [
        "get",
        "k",
        "--user",
        `root:${secrets.root}`,
        "--dial-timeout",
        "300ms",
        "--endpoints",
        "127.0.0.1:1",
      ];
      const expected = { exitCode: 2, stdout: "", stderr: "Error: context deadline exceeded\n" };
      expect(withoutLogs(await litectl(argv))).toEqual(expected);
      if (name === "etcd") expect(withoutLogs(await etcdctl(argv))).toEqual(expected);
    });

    it("sends a given token unchanged, without logging in", async () => {
      await using client = createClient({ endpoints: server.endpoint });
      const { token } = await client.raw.auth.authenticate({ name: "alice", password: secrets.alice });
      expect(await run(["get", "k", "--auth-jwt-token", token])).toEqual(found);
      expect(await run(["get", "k"], { ETCDCTL_AUTH_JWT_TOKEN: token })).toEqual(found);
      const both = ["get", "k", "--auth-jwt-token", token, "--user", `alice:${wrong}`];
      expect(await run(both)).toEqual(found);
      const bad = { exitCode: 1, stdout: "", stderr: "Error: etcdserver: invalid auth token\n" };
      expect(await run(["get", "k", "--auth-jwt-token", `nonsense-${mark}`])).toEqual(bad);
    });

    it("prompts for a password on a pipe, and without echo on a terminal", async () => {
      const argv = ["get", "k", "--user", "alice", "--endpoints", server.endpoint];
      for (const input of [`${secrets.alice}\n`, `${secrets.alice}\r\n`, secrets.alice]) {
        const prompted = await piped(bundled.litectl, argv, input);
        expect(prompted).toEqual({ ...found, stdout: `Password: \n${found.stdout}` });
        if (name !== "etcd") continue;
        expect(withoutLogs(await etcdctl(argv, { input }))).toEqual(prompted);
      }
      expect(await piped(bundled.litectl, argv, "")).toEqual({ ...anonymous, stdout: "Password: \n" });
      const typed = await onTerminal([bundled.litectl, ...argv], { typings: [["Password: ", `${secrets.alice}\r`]] });
      expect(typed).toEqual({ exitCode: 0, isSane: true, output: "Password: \nk\nv\n" });
      const mistyped = await onTerminal([bundled.litectl, ...argv], { typings: [["Password: ", `${wrong}\r`]] });
      expect(mistyped).toMatchObject({ exitCode: 2, isSane: true });
      expect(mistyped.output).toMatch(
        /^Password: \nError: etcdserver: authentication failed, invalid user ID or password\n/,
      );
      expect(mistyped.output).not.toContain(mark);
    });

    it("logs in again once for all waiting requests after the token becomes invalid", async () => {
      const values = {
        ...flagValues(globalFlags, new Map()),
        endpoints: [server.endpoint],
        user: `root:${secrets.root}`,
      } as GlobalValues;
      const { options, endpoints, address } = await openConnection(values, new Map());
      await using client = createClient({ ...options, endpoints: endpoints.map(address) });
      await client.put("renewed", "0");
      for (let round = 1; round <= 2; round++) {
        await using admin = createClient({
          endpoints: server.endpoint,
          auth: { username: "root", password: secrets.root },
        });
        await admin.auth.disable(); // invalidates every token
        await client.put("renewed", "between");
        await using anyone = createClient({ endpoints: server.endpoint });
        await anyone.auth.enable();
        const before = await logins(server);
        await Promise.all(Array.from({ length: 20 }, () => client.put("renewed", String(round))));
        expect(await logins(server)).toBe(before + 1);
      }
    });

    it("never shows a secret in errors, --debug output, warnings about misspelt variables, or ps", async () => {
      const env = { ETCDCTL_PASSWROD: secrets.alice, ETCDCTL_WRITE_OUT: "fields" };
      const flags = ["--debug", "--user", "alice", "--password", secrets.alice];
      const debugged = await run(["get", "k", ...flags, "--auth-jwt-token", `token-${mark}`], env);
      expect(debugged.stderr).toContain("ETCDCTL_PASSWORD=********\n");
      expect(debugged.stderr).toContain("ETCDCTL_AUTH_JWT_TOKEN=********\n");
      expect(debugged.stderr).toContain("ETCDCTL_PASSWROD");
      const named = await run(["get", "k", "--debug", "--user", `alice:${wrong}`]);
      expect(named.stderr).toContain("ETCDCTL_USER=alice:********\n");
      expect(named.stderr).toContain("ETCDCTL_PASSWORD=\n");
      expect(named.stderr).toMatch(/"msg":"connected","endpoint":"[^"]+","took":"[^"]+"/);
      expect(named.stderr).toMatch(
        /Authenticate","endpoint":"[^"]+","took":"[^"]+","error":"etcdserver: authentication failed/,
      );
      await run(["get", "k", `--pasword=${secrets.alice}`]);
      await run(["get", "k", "--user", `alice:${wrong}`], { ETCDCTL_USER: `alice:${secrets.alice}` });
      await run(["put", "k", "v", "--user", `alice:${secrets.alice}`]); // permission denied
      expect(everything.join("").length).toBeGreaterThan(1_000);
      expect(everything.join("")).not.toContain(mark);
      const secret = { ETCDCTL_USER: "alice", ETCDCTL_PASSWORD: secrets.alice, ETCDCTL_ENDPOINTS: server.endpoint };
      const watch = spawn(bundled.litectl, ["watch", "k"], { env: { PATH: process.env["PATH"], ...secret } });
      try {
        const title = async (): Promise<string> =>
          (await promisify(execFile)("ps", ["-ww", "-o", "comm=,args=", "-p", String(watch.pid)])).stdout;
        await expect.poll(title).toMatch(/litectl(?:\.js)? watch k/);
        expect(await title()).not.toContain(mark);
      } finally {
        watch.kill("SIGKILL");
        await once(watch, "exit");
      }
    });
  });
});

/** Returns the number of Authenticate calls that the server has started. */
async function logins({ endpoint }: Member): Promise<number> {
  const text = await (await fetch(`http://${endpoint}/metrics`)).text();
  const pattern = /^grpc_server_started_total\{.*grpc_method="Authenticate".*\} (\d+)/m;
  return Number(pattern.exec(text)?.[1] ?? 0);
}

function piped(file: string, argv: readonly string[], input: string): Promise<Captured> {
  return new Promise((resolve) => {
    const child = execFile(file, argv, { env: { PATH: process.env["PATH"] } }, (error, stdout, stderr) => {
      resolve({ exitCode: typeof error?.code === "number" ? error.code : 0, stdout, stderr });
    });
    writeStdin(child, input);
  });
}
