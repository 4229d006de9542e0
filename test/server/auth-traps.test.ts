/**
 * What a client without rights could learn or do: by the cost of a login, by a change of rights between a call and its command,
 * and by what a server stores, logs and shows. The rights of each call are tested in the conformance suite.
 */
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { Worker } from "node:worker_threads";
import bcrypt from "bcryptjs";
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { AuthUserAddRequest } from "../../proto/gen/etcd/rpc.js";
import { status } from "../../proto/status.js";
import { litecd, Member } from "../support/member.js";
import { type CallExtras, rawClient } from "../support/raw-client.js";
import { all, bytes, like, put, range } from "./api/wire.js";
import { type ApiWorld, worlds } from "./api/world.js";

const open = worlds(afterEach);

describe("with users", () => {
  let world: ApiWorld;

  beforeEach(async () => {
    world = open();
    const { auth } = world.services;
    for (const name of ["root", "alice", "bob"]) {
      await auth.userAdd(AuthUserAddRequest.create({ name, password: name }), world.context());
    }
    await auth.roleAdd({ name: "a" }, world.context());
    const perm = { permType: 2 as const, key: bytes("a"), rangeEnd: bytes("b") };
    await auth.roleGrantPermission({ name: "a", perm }, world.context());
    await auth.userGrantRole({ user: "alice", role: "a" }, world.context());
    await auth.userGrantRole({ user: "root", role: "root" }, world.context());
  });

  const enable = () => world.services.auth.authEnable({}, world.context());

  async function as(name: string) {
    const { token } = await world.services.auth.authenticate({ name, password: name }, world.context());
    return world.context(undefined, token);
  }

  /** Applies something else just before the next proposal. */
  function overtake(change: () => Promise<unknown>): void {
    const { replica } = world;
    const propose = replica.propose.bind(replica);
    replica.propose = async (body, options) => {
      replica.propose = propose;
      await change();
      return propose(body, options);
    };
  }

  it("a login is the same work for a name that nobody has as for a password that is wrong, at whatever cost", async () => {
    await enable();
    expect(await workOfLogins()).toEqual(Array.from({ length: 3 }, () => [{ ...wrongPassword, rounds: 4 }]));
    // As if they had got their passwords under another --bcrypt-cost.
    const root = await as("root");
    const hashedPassword = Buffer.from(bcrypt.hashSync("other", 5)).toString("base64");
    for (const name of ["alice", "bob", "root"]) {
      await world.services.auth.userChangePassword({ name, password: "", hashedPassword }, root);
    }
    expect(await workOfLogins()).toEqual(Array.from({ length: 3 }, () => [{ ...wrongPassword, rounds: 5 }]));
    // An unknown name does not log in with the password of the user whose hash it is checked against.
    const login = world.services.auth.authenticate({ name: "mallory", password: "other" }, world.context());
    await expect(login).rejects.toMatchObject(like(status.AuthFailed));
  });

  const wrongPassword = { kind: "matches", password: "wrong" };

  /** The work of bcrypt for a user and for two unknown names. */
  async function workOfLogins(): Promise<object[][]> {
    using posted = vi.spyOn(Worker.prototype, "postMessage");
    const work = [];
    for (const name of ["alice", "mallory", ""]) {
      posted.mockClear();
      const login = world.services.auth.authenticate({ name, password: "wrong" }, world.context());
      await expect(login).rejects.toMatchObject(like(status.AuthFailed));
      work.push(posted.mock.calls.map(([message]) => workOf(message)));
    }
    return work;
  }

  it("a put of anybody's that authentication overtakes is a put of nobody's", async () => {
    overtake(enable);
    await expect(world.services.kv.put(put("a"), world.context())).rejects.toMatchObject(like(status.UserEmpty));
    expect((await world.services.kv.range(range("a"), await as("alice"))).count).toBe(0n);
  });

  it.each<[string, (root: Awaited<ReturnType<typeof as>>) => Promise<unknown>]>([
    ["the role is taken away", (root) => world.services.auth.userRevokeRole({ name: "alice", role: "a" }, root)],
    ["somebody else gets a role", (root) => world.services.auth.userGrantRole({ user: "bob", role: "a" }, root)],
    ["the user is deleted", (root) => world.services.auth.userDelete({ name: "alice" }, root)],
  ])("a put is refused when %s before it is applied", async (_what, change) => {
    await enable();
    const [alice, root] = [await as("alice"), await as("root")];
    overtake(() => change(root));
    await expect(world.services.kv.put(put("a"), alice)).rejects.toMatchObject(like(status.AuthOldRevision));
    expect((await world.services.kv.range(range("a"), root)).count).toBe(0n);
  });

  it("a stream of a range wants what the range wants, and tells nothing before it knows", async () => {
    await world.services.kv.put(put("a"), world.context());
    await enable();
    const [alice, bob] = [await as("alice"), await as("bob")];
    const stream = (context: typeof alice, rangeEnd: string) =>
      all(world.services.kv.rangeStream(range("a", rangeEnd), context));
    await expect(stream(world.context(), "b")).rejects.toMatchObject(like(status.UserEmpty));
    await expect(stream(world.context(undefined, "x.1"), "b")).rejects.toMatchObject(like(status.InvalidAuthToken));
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

  it("a stream of a range ends when the right to it does, in the middle", async () => {
    for (let at = 0; at < 20; at += 1) await world.services.kv.put(put(`a${at}`), world.context());
    await enable();
    const [alice, root] = [await as("alice"), await as("root")];
    const chunks = world.services.kv.rangeStream(range("a", "b"), alice)[Symbol.asyncIterator]();
    expect((await chunks.next()).value?.rangeResponse?.kvs).toHaveLength(10);
    await world.services.auth.userRevokeRole({ name: "alice", role: "a" }, root);
    await expect(chunks.next()).rejects.toMatchObject(like(status.AuthOldRevision));
  });
});

/** The rounds that a message to a thread costs; the hash in it must be valid. */
function workOf(message: { readonly kind: string; readonly password: string; readonly hash: string }): object {
  const { kind, password, hash } = message;
  expect(bcrypt.hashSync(password, hash.slice(0, 29))).toHaveLength(60);
  return { kind, password, rounds: bcrypt.getRounds(hash) };
}

/** A part of every secret of the server below. */
const mark = "hunter2";

describe("a server that was told secrets", () => {
  it("keeps them: its files, its log at any level, its metrics, its errors and its process show none", async () => {
    await using member = await Member.create(litecd, ["--log-level=debug", "--bcrypt-cost=4", "--unsafe-no-fsync"]);
    await member.start();
    const client = rawClient(member.endpoint);
    const said: string[] = [];
    const tokens: string[] = [];
    const login = async (name: string, password: string): Promise<CallExtras> => {
      const { token } = await client.authenticate({ name, password });
      tokens.push(token);
      return { metadata: { token } };
    };
    const refused = async (call: Promise<unknown>): Promise<void> => {
      said.push(await call.then(() => "nothing was refused", String));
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
      const answer = await fetch(`http://${member.endpoint}${path}`, { method, body, headers: authorization });
      said.push(await answer.text());
    }
    const running = await filesOf(member.dataDir);
    const shown = await filesOf(`/proc/${member.pid}`, ["cmdline", "environ", "comm"]);
    client.close();
    await member.end("SIGTERM");
    const everything = { running, shown, log: member.log, said: said.join("\n"), left: await filesOf(member.dataDir) };
    // There is something to find in each.
    expect(everything.running).toContain("$2b$04$");
    expect(everything.left).toContain("alice");
    expect(everything.shown).toContain("--log-level=debug");
    expect(everything.log).toContain('"level":"info"');
    expect(everything.said).toContain(status.InvalidAuthToken.message);
    expect(everything.said).not.toContain("nothing was refused");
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

/** The bytes of files, of all below the directory unless they are named, as latin1. Those that are gone by then do not count. */
async function filesOf(directory: string, names?: readonly string[]): Promise<string> {
  const wanted = names ?? (await readdir(directory, { recursive: true }));
  const contents = await Promise.all(wanted.map((name) => readFile(join(directory, name), "latin1").catch(() => "")));
  return contents.join("\n");
}
