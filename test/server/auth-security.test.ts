/**
 * Ways in which a client without permissions might learn or change something: login timing, permission changes between a call and its
 * command, and secrets in what the server stores, logs and shows. The conformance suite tests the permissions of each call.
 */
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { Worker } from "node:worker_threads";
import bcrypt from "bcryptjs";
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { AuthUserAddRequest } from "../../proto/gen/etcd/rpc.js";
import { status } from "../../proto/status.js";
import { type CallExtras, rawClient } from "../support/clients/raw-client.js";
import { litecd, Member } from "../support/member.js";
import { type ApiFixture, useFixtures } from "./api/fixture.js";
import { all, bytes, like, put, range } from "./api/wire.js";

const openFixture = useFixtures(afterEach);

describe("with users", () => {
  let fixture: ApiFixture;

  beforeEach(async () => {
    fixture = openFixture();
    const { auth } = fixture.services;
    for (const name of ["root", "alice", "bob"]) {
      await auth.userAdd(AuthUserAddRequest.create({ name, password: name }), fixture.context());
    }
    await auth.roleAdd({ name: "a" }, fixture.context());
    const perm = { permType: 2 as const, key: bytes("a"), rangeEnd: bytes("b") };
    await auth.roleGrantPermission({ name: "a", perm }, fixture.context());
    await auth.userGrantRole({ user: "alice", role: "a" }, fixture.context());
    await auth.userGrantRole({ user: "root", role: "root" }, fixture.context());
  });

  const enable = () => fixture.services.auth.authEnable({}, fixture.context());

  async function as(name: string) {
    const { token } = await fixture.services.auth.authenticate({ name, password: name }, fixture.context());
    return fixture.context(undefined, token);
  }

  /** Runs `change` just before the next proposal. */
  function beforeNextProposal(change: () => Promise<unknown>): void {
    const { replica } = fixture;
    const propose = replica.propose.bind(replica);
    replica.propose = async (body, options) => {
      replica.propose = propose;
      await change();
      return propose(body, options);
    };
  }

  it("a login does the same bcrypt work for an unknown user as for a wrong password, at any bcrypt cost", async () => {
    await enable();
    expect(await loginJobs()).toEqual(Array.from({ length: 3 }, () => [{ ...wrongPassword, rounds: 4 }]));
    // Simulate passwords that were set with a different --bcrypt-cost.
    const root = await as("root");
    const hashedPassword = Buffer.from(bcrypt.hashSync("other", 5)).toString("base64");
    for (const name of ["alice", "bob", "root"]) {
      await fixture.services.auth.userChangePassword({ name, password: "", hashedPassword }, root);
    }
    expect(await loginJobs()).toEqual(Array.from({ length: 3 }, () => [{ ...wrongPassword, rounds: 5 }]));
    // An unknown user must not log in with the password of the user whose hash it is checked against.
    const login = fixture.services.auth.authenticate({ name: "mallory", password: "other" }, fixture.context());
    await expect(login).rejects.toMatchObject(like(status.AuthFailed));
  });

  const wrongPassword = { kind: "matches", password: "wrong" };

  /** Returns the bcrypt jobs caused by failed logins of one existing user and two unknown users. */
  async function loginJobs(): Promise<object[][]> {
    using posted = vi.spyOn(Worker.prototype, "postMessage");
    const work = [];
    for (const name of ["alice", "mallory", ""]) {
      posted.mockClear();
      const login = fixture.services.auth.authenticate({ name, password: "wrong" }, fixture.context());
      await expect(login).rejects.toMatchObject(like(status.AuthFailed));
      work.push(posted.mock.calls.map(([message]) => describeJob(message)));
    }
    return work;
  }

  it("an anonymous put is rejected if authentication is enabled before it is applied", async () => {
    beforeNextProposal(enable);
    await expect(fixture.services.kv.put(put("a"), fixture.context())).rejects.toMatchObject(like(status.UserEmpty));
    expect((await fixture.services.kv.range(range("a"), await as("alice"))).count).toBe(0n);
  });

  it.each<[string, (root: Awaited<ReturnType<typeof as>>) => Promise<unknown>]>([
    ["the user's role is revoked", (root) => fixture.services.auth.userRevokeRole({ name: "alice", role: "a" }, root)],
    ["another user is granted a role", (root) => fixture.services.auth.userGrantRole({ user: "bob", role: "a" }, root)],
    ["the user is deleted", (root) => fixture.services.auth.userDelete({ name: "alice" }, root)],
  ])("a put is rejected if %s before it is applied", async (_what, change) => {
    await enable();
    const [alice, root] = [await as("alice"), await as("root")];
    beforeNextProposal(() => change(root));
    await expect(fixture.services.kv.put(put("a"), alice)).rejects.toMatchObject(like(status.AuthOldRevision));
    expect((await fixture.services.kv.range(range("a"), root)).count).toBe(0n);
  });

  it("RangeStream requires the same permissions as Range, and sends nothing before checking them", async () => {
    await fixture.services.kv.put(put("a"), fixture.context());
    await enable();
    const [alice, bob] = [await as("alice"), await as("bob")];
    const stream = (context: typeof alice, rangeEnd: string) =>
      all(fixture.services.kv.rangeStream(range("a", rangeEnd), context));
    await expect(stream(fixture.context(), "b")).rejects.toMatchObject(like(status.UserEmpty));
    await expect(stream(fixture.context(undefined, "x.1"), "b")).rejects.toMatchObject(like(status.InvalidAuthToken));
    for (const [context, rangeEnd] of [
      [bob, ""],
      [bob, "b"],
      [alice, "c"],
      [alice, "\0"],
    ] as const) {
      await expect(stream(context, rangeEnd), rangeEnd).rejects.toMatchObject(like(status.PermissionDenied));
    }
    expect((await stream(alice, "b")).map(({ rangeResponse }) => rangeResponse?.kvs.length)).toEqual([1]);
  });

  it("RangeStream fails mid-stream when the permission is revoked", async () => {
    for (let at = 0; at < 20; at += 1) await fixture.services.kv.put(put(`a${at}`), fixture.context());
    await enable();
    const [alice, root] = [await as("alice"), await as("root")];
    const chunks = fixture.services.kv.rangeStream(range("a", "b"), alice)[Symbol.asyncIterator]();
    expect((await chunks.next()).value?.rangeResponse?.kvs).toHaveLength(10);
    await fixture.services.auth.userRevokeRole({ name: "alice", role: "a" }, root);
    await expect(chunks.next()).rejects.toMatchObject(like(status.AuthOldRevision));
  });
});

/** Summarizes a job for a password thread, including its bcrypt rounds. Asserts that the job's hash is valid. */
function describeJob(message: { readonly kind: string; readonly password: string; readonly hash: string }): object {
  const { kind, password, hash } = message;
  expect(bcrypt.hashSync(password, hash.slice(0, 29))).toHaveLength(60);
  return { kind, password, rounds: bcrypt.getRounds(hash) };
}

/** A substring of every password and fake token that is sent to the server below. */
const mark = "hunter2";

describe("a server that has received secrets", () => {
  it("reveals none in its files, debug log, metrics, errors or process information", async () => {
    await using member = await Member.create(litecd, ["--log-level=debug", "--bcrypt-cost=4", "--unsafe-no-fsync"]);
    await member.start();
    const client = rawClient(member.endpoint);
    const responses: string[] = [];
    const tokens: string[] = [];
    const login = async (name: string, password: string): Promise<CallExtras> => {
      const { token } = await client.authenticate({ name, password });
      tokens.push(token);
      return { metadata: { token } };
    };
    const refused = async (call: Promise<unknown>): Promise<void> => {
      responses.push(await call.then(() => "nothing was refused", String));
    };
    for (const name of ["root", "alice"]) await client.userAdd({ name, password: `${mark}-${name}` });
    await client.userGrantRole({ user: "root", role: "root" });
    await client.authEnable();
    const [root, alice] = [await login("root", `${mark}-root`), await login("alice", `${mark}-alice`)];
    await refused(client.authenticate({ name: "alice", password: `${mark}-wrong` }));
    await refused(client.userAdd({ name: "carol", password: mark.repeat(20) }, root));
    await refused(client.userAdd({ name: "carol", password: mark }, alice));
    await refused(client.put({ key: bytes("a") }, alice));
    await refused(client.put({ key: bytes("a") }, { metadata: { token: mark } }));
    await refused(client.put({ key: bytes("a") }, { metadata: { authorization: `Bearer ${mark}` } }));
    await client.userChangePassword({ name: "alice", password: `${mark}-next` }, root);
    await refused(client.range({ key: bytes("a") }, alice));
    await login("alice", `${mark}-next`);
    const authorization = { authorization: `Bearer ${tokens[0]}` };
    for (const path of [`/${mark}`, `/metrics?token=${mark}`, `/v3/auth/authenticate`]) {
      const body = path.startsWith("/v3") ? `{"name":"alice","password":"${mark}"` : null;
      const method = body === null ? "GET" : "POST";
      const response = await fetch(`http://${member.endpoint}${path}`, { method, body, headers: authorization });
      responses.push(await response.text());
    }
    const running = await readFiles(member.dataDir);
    const shown = await readFiles(`/proc/${member.pid}`, ["cmdline", "environ", "comm"]);
    client.close();
    await member.end("SIGTERM");
    const everything = {
      running,
      shown,
      log: member.log,
      responses: responses.join("\n"),
      left: await readFiles(member.dataDir),
    };
    // Check that each source was really captured.
    expect(everything.running).toContain("$2b$04$");
    expect(everything.left).toContain("alice");
    expect(everything.shown).toContain("--log-level=debug");
    expect(everything.log).toContain('"level":"info"');
    expect(everything.responses).toContain(status.InvalidAuthToken.message);
    expect(everything.responses).not.toContain("nothing was refused");
    const secrets = [
      mark,
      Buffer.from(`${mark}-`).toString("base64").slice(0, 9),
      ...tokens.map((one) => one.slice(0, 16)),
    ];
    for (const [where, content] of Object.entries(everything)) {
      expect(
        secrets.filter((secret) => content.includes(secret)),
        where,
      ).toEqual([]);
    }
  });
});

/** Reads the named files, or all files under the directory, as one latin1 string. Skips files that have disappeared. */
async function readFiles(directory: string, names?: readonly string[]): Promise<string> {
  const wanted = names ?? (await readdir(directory, { recursive: true }));
  const contents = await Promise.all(wanted.map((name) => readFile(join(directory, name), "latin1").catch(() => "")));
  return contents.join("\n");
}
