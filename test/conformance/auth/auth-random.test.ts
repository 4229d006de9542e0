/**
 * Differential test: applies the same random changes to users and roles, and the same random KV requests, to etcd and litecd. Every
 * response and the final contents of the auth store must match.
 */
import { describe, expect, it } from "vitest";
import { type CallExtras, type RawClient, rawClient } from "../../support/clients/raw-client.js";
import { isNightly, seeds } from "../../support/settings.js";
import { etcdTarget, litecdTarget } from "../../support/targets.js";
import { Prng } from "../random-requests.js";
import { outcomeOf } from "./auth-calls.js";

const STEPS = 500;
const users = ["root", "u1", "u2", "u3", "nobody"] as const;
const roles = ["root", "r1", "r2", "r3"] as const;
/** Roles to pick from. The root role is rare because it bypasses every permission check. */
const weightedRoles = [
  "r1",
  "r2",
  "r3",
  "r1",
  "r2",
  "r3",
  "r1",
  "r2",
  "r3",
  "r1",
  "r2",
  "r3",
  "r1",
  "r2",
  "r3",
  "root",
] as const;
/** Few keys, so that granted ranges touch and overlap. */
const keys = ["a", "b", "c", "c\0", "d", "e"] as const;

/** A call and the user who makes it. Both servers get the same steps. */
interface Step {
  readonly label: string;
  readonly as: "root" | (typeof users)[number];
  readonly call: (client: RawClient, extras: CallExtras) => Promise<unknown>;
  /** Set if the call deletes a user or a role. */
  readonly deletes?: true;
}

interface KeyRange {
  readonly key: Buffer;
  readonly rangeEnd: Buffer;
}

/** Returns a single key, a forward range (3.5 treats reversed ranges differently), or an open-ended range. */
function randomRange(random: Prng): KeyRange {
  const [from, to] = [random.below(keys.length), random.below(keys.length)].toSorted((a, b) => a - b);
  const key = Buffer.from(keys[from ?? 0] ?? "");
  const kind = random.below(5);
  if (kind === 0) return { key, rangeEnd: Buffer.from([0]) };
  return { key, rangeEnd: kind < 3 || from === to ? Buffer.alloc(0) : Buffer.from(keys[to ?? 0] ?? "") };
}

/**
 * Returns a range to grant, always the same for a given role and start key. If a role has two ranges with the same start key, 3.5 can fail
 * to look up either, and then adds a duplicate instead of replacing it.
 */
function grantable(random: Prng, role: (typeof roles)[number]): KeyRange {
  const at = random.below(keys.length);
  const key = Buffer.from(keys[at] ?? "");
  const length = (3 * at + roles.indexOf(role)) % 5;
  if (length === 4) return { key, rangeEnd: Buffer.from([0]) };
  return { key, rangeEnd: length === 0 ? Buffer.alloc(0) : Buffer.from(keys[at + length] ?? "z") };
}

/** Returns a step that root performs. */
function step(name: keyof RawClient, request: object): Step {
  const call = (client: RawClient, extras: CallExtras): Promise<unknown> =>
    (client[name] as (request: object, extras: CallExtras) => Promise<unknown>)(request, extras);
  return { label: `${name} ${JSON.stringify(request)}`, as: "root", call };
}

function randomChange(random: Prng): Step {
  const user = random.pick(users);
  const role = random.pick(weightedRoles);
  const perm = { permType: random.pick([0, 1, 2] as const), ...grantable(random, role) };
  const roll = random.below(40);
  if (roll < 4) return step("userAdd", { name: user, password: user, options: { noPassword: user === "u3" } });
  if (roll < 5) return { ...step("userDelete", { name: user }), deletes: true };
  if (roll < 7) return step("userChangePassword", { name: user, password: user });
  if (roll < 14) return step("userGrantRole", { user, role });
  if (roll < 16) return step("userRevokeRole", { name: user, role });
  if (roll < 20) return step("roleAdd", { name: role });
  if (roll < 21) return { ...step("roleDelete", { role }), deletes: true };
  if (roll < 34) return step("roleGrantPermission", { name: role, perm });
  if (roll < 37) return step("roleRevokePermission", { role, key: perm.key, rangeEnd: perm.rangeEnd });
  if (roll < 38) return step("userGet", { name: user });
  return step("roleGet", { role: random.pick(["r1", "r2", "r3"]) });
}

function randomUse(random: Prng): Step {
  const as = random.pick(users);
  const range = randomRange(random);
  const prevKv = random.below(3) === 0;
  const label = `${as}: ${JSON.stringify({ ...range, prevKv })}`;
  const compare = [{ key: range.key, rangeEnd: range.rangeEnd }];
  switch (random.below(4)) {
    case 0:
      return { label: `range ${label}`, as, call: (client, extras) => client.range(range, extras) };
    case 1:
      return { label: `put ${label}`, as, call: (client, extras) => client.put({ key: range.key, prevKv }, extras) };
    case 2:
      return {
        label: `delete ${label}`,
        as,
        call: (client, extras) => client.deleteRange({ ...range, prevKv }, extras),
      };
  }
  const put = { request: { $case: "requestPut" as const, value: { key: range.key, prevKv } } };
  return { label: `txn ${label}`, as, call: (client, extras) => client.txn({ compare, failure: [put] }, extras) };
}

/** Runs one seed on one server. Records one line per step, then the contents of the auth store. */
class Run {
  private readonly client: RawClient;
  private readonly lines: string[] = [];

  constructor(endpoint: string) {
    this.client = rawClient(endpoint);
  }

  async run(seed: number): Promise<readonly string[]> {
    const { client } = this;
    const random = new Prng(seed);
    for (let at = 0; at < STEPS / 2; at += 1) await this.step(randomChange(random), {});
    await this.step({ label: "enable", as: "root", call: () => client.authEnable() }, {});
    // Make sure that root can log in and authentication is enabled, whatever the random changes did.
    await client.userAdd({ name: "root", password: "root" }).catch(() => undefined);
    await client.userChangePassword({ name: "root", password: "root" }).catch(() => undefined);
    await client.userGrantRole({ user: "root", role: "root" }).catch(() => undefined);
    await this.step({ label: "enable", as: "root", call: () => client.authEnable() }, {});
    for (let at = 0; at < STEPS / 2; at += 1) {
      const next = random.below(4) === 0 ? randomChange(random) : randomUse(random);
      await this.step(next, await this.token(next.as));
    }
    await this.store(await this.token("root"));
    client.close();
    return this.lines;
  }

  /** Logs in again on every call, because the outcome of the login is also compared. */
  private async token(name: string): Promise<CallExtras> {
    let token = "";
    const login = async (): Promise<void> => {
      token = (await this.client.authenticate({ name, password: name })).token;
    };
    this.lines.push(`login ${name}: ${await outcomeOf(login())}`);
    return token === "" ? {} : { metadata: { token } };
  }

  private async step({ label, call, deletes }: Step, extras: CallExtras): Promise<void> {
    this.lines.push(`${label}: ${await outcomeOf(call(this.client, extras))}`);
    // 3.5 still sees a deleted user for up to 100 ms, unless a call such as Hash forces a backend commit.
    if (deletes === true) await this.client.hash({}, extras);
  }

  private async store(root: CallExtras): Promise<void> {
    const { client, lines } = this;
    lines.push(`auth revision ${(await client.authStatus({}, root)).authRevision}`);
    for (const name of (await client.userList({}, root)).users) {
      lines.push(`${name} holds ${(await client.userGet({ name }, root)).roles.join()}`);
    }
    for (const role of (await client.roleList({}, root)).roles.filter((name) => name !== "root")) {
      const { perm } = await client.roleGet({ role }, root);
      const grants = perm.map(({ permType, key, rangeEnd }) =>
        [Buffer.from(key).toString("hex"), Buffer.from(rangeEnd).toString("hex"), permType].join(" "),
      );
      lines.push(`${role} grants ${grants.toSorted().join(", ")}`);
    }
  }
}

const targets = [litecdTarget, etcdTarget];

describe("random users and roles", () => {
  const chosen = seeds(isNightly ? 30 : 3);
  const compared: string[] = [];
  const perSeed = (ending: string): number => compared.filter((line) => line.endsWith(ending)).length / chosen.length;

  it.each(chosen)("seed %i gives the same results on etcd and litecd", async (seed) => {
    const servers = await Promise.all(targets.map((target) => target.start({ "bcrypt-cost": "4" })));
    try {
      const [ours = [], theirs = []] = await Promise.all(servers.map(({ endpoint }) => new Run(endpoint).run(seed)));
      expect(ours).toEqual(theirs);
      compared.push(...ours);
    } finally {
      await Promise.all(servers.map((server) => server.close()));
    }
  });

  // A single seed may give most users the root role.
  it("include both denied and allowed calls", () => {
    expect(perSeed("permission denied")).toBeGreaterThan(10);
    expect(perSeed(": ok")).toBeGreaterThan(100);
  });
});
