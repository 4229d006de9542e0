/** Tests `make-mirror --cut-over`: users and passwords, the fence after each kind of failure, and the rollback. Needs `dist`. */
import { spawn } from "node:child_process";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { successorLeaseId } from "../../../proto/status.js";
import { createClient } from "../../../src/client/index.js";
import { Background } from "../../interop/session.js";
import { realEtcdDirectory } from "../../support/real-etcd.js";
import { litectl } from "../captured.js";
import { acceptsWrites, type End, ended, Moving, type Server } from "./moving.js";

const oneKey = ({ client }: End) => client.put("key", "1");
const asRoot = { client: { auth: { username: "root", password: "secret" } }, access: { user: "root:secret" } };

async function enableAuth({
  client: {
    raw: { auth },
  },
}: End): Promise<void> {
  for (const name of ["root", "ann", "gone", "robot"])
    await auth.userAdd({ name, password: name === "root" ? "secret" : "old" });
  for (const name of ["root", "gone"]) await auth.roleAdd({ name });
  await auth.userGrantRole({ user: "root", role: "root" });
  await auth.authEnable({});
}

async function logsIn({ cluster }: End, name: string, password: string): Promise<boolean> {
  await using client = createClient({ endpoints: cluster.endpoints });
  return await client.raw.auth.authenticate({ name, password }).then(
    () => true,
    () => false,
  );
}

/** The steps of a cutover, as the calls at the source that lead to them. It tests each new alarm with a DeleteRange. */
const steps = {
  "before the fence": ["Alarm", "Alarm", "Alarm"],
  "while it drains": ["DeleteRange", "LeaseLeases"],
  "after the comparison": ["DeleteRange", "LeaseLeases", "Alarm"],
  "just before it reports": ["DeleteRange", "DeleteRange", "Range"],
} as const;

/** Starts a cutover, and holds it at a step until `act` has resolved. */
async function cutOverWith(
  moving: Moving,
  step: keyof typeof steps,
  act: (command: Background) => unknown,
): Promise<Background> {
  const gate = await moving.gate(moving.source);
  const awaited: string[] = [...steps[step]];
  gate.onCall = async (method) => {
    if (method === awaited[0]) awaited.shift();
    if (awaited.length > 0) return;
    gate.onCall = () => {};
    await act(command);
  };
  const command = moving.mirror("--cut-over", "--yes", "--trusted-clients");
  return await ended(command);
}

const kill = (command: Background) => command.child.kill("SIGKILL") && command.exited;

describe("the users of a cutover", () => {
  it.each<[Server, Server]>([
    ["etcd", "litecd"],
    ["litecd", "etcd"],
    ["etcd 3.4", "litecd"],
  ])("arrive as they are now, from %s to %s", async (from, to) => {
    await using moving = await Moving.start(from, to, enableAuth, asRoot);
    const { auth } = moving.source.client.raw;
    await auth.userChangePassword({ name: "ann", password: "new" });
    await auth.userAdd({ name: "bøb", password: "his" });
    for (const name of ["gone", "robot"]) await auth.userDelete({ name });
    await auth.userAdd({ name: "robot", options: { noPassword: true } });
    await auth.roleDelete({ role: "gone" });
    await auth.roleAdd({ name: "reader" });
    await auth.roleGrantPermission({ name: "reader", perm: { key: Buffer.from("a"), rangeEnd: Buffer.from("b") } });
    for (const user of ["bøb", "robot"]) await auth.userGrantRole({ user, role: "reader" });
    const list = async ({ address }: End) =>
      (await moving.succeed(["export", "--auth"], address)).stdout
        .split("\n")
        .filter((line) => /^\{"(?:user|role":"(?!root))/.test(line));
    const expected = await list(moving.source);
    expect(expected).toHaveLength(5);
    if (from !== "litecd") expect(await moving.refusal()).toMatch(/any client can manage its users.*--trusted-clients/);
    expect(await acceptsWrites(moving.source)).toBe(true);
    expect((await moving.cutOver("--trusted-clients")).stderr).toContain('- delete the user "gone" at the destination');
    expect(await list(moving.destination)).toEqual(expected);
    const logins = ["ann:new", "bøb:his", "ann:old", "ann:", "bøb:", "robot:old", "robot:", "gone:old"];
    const results = await Promise.all(
      logins.map((login) => logsIn(moving.destination, ...(login.split(":") as [string, string]))),
    );
    expect(logins.filter((_, at) => results[at])).toEqual(["ann:new", "bøb:his"]);
  });

  it("keep the root role, which the source may have granted without adding it", async () => {
    await using moving = await Moving.start("etcd", "litecd", enableAuth, asRoot);
    const { auth } = moving.source.client.raw;
    await auth.authDisable({});
    await auth.roleDelete({ role: "root" });
    await auth.userGrantRole({ user: "root", role: "root" });
    await auth.authEnable({});
    expect((await moving.cutOver("--trusted-clients")).stderr).not.toContain("delete the role");
  });

  it("are never sent to etcd 3.4 as hashes", async () => {
    await using moving = await Moving.start("litecd", "etcd 3.4", enableAuth, asRoot);
    await moving.source.client.raw.auth.userChangePassword({ name: "ann", password: "new" });
    expect(await moving.refusal()).toContain('etcd 3.4, which cannot receive the passwords of "ann"');
    expect(await acceptsWrites(moving.source)).toBe(true);
    await moving.cutOver("--skip-auth");
    expect([await logsIn(moving.destination, "ann", ""), await logsIn(moving.destination, "ann", "old")]).toEqual([
      false,
      true,
    ]);
  });

  it("must not lock the cutover out, or lose their protection", async () => {
    await using moving = await Moving.start("litecd", "litecd", enableAuth, asRoot);
    await moving.destination.client.raw.auth.userChangePassword({ name: "root", password: "other" });
    const withOther = [
      "make-mirror",
      "--keep-revisions",
      "--cut-over",
      "--yes",
      "--dest-user=root:other",
      moving.destination.address,
    ];
    expect((await ended(moving.litectl(withOther))).stderr).toContain('the copy would lock "root" out');
    await using other = createClient({
      endpoints: moving.destination.address,
      auth: { username: "root", password: "other" },
    });
    await other.raw.auth.authDisable({});
    expect(await moving.refusal()).toContain("authentication is enabled only at the source");
  });

  it.each<Server>(["litecd", "etcd"])("must not change while %s is fenced", async (from) => {
    await using moving = await Moving.start(from, "litecd", enableAuth, asRoot);
    const change = () => moving.source.client.raw.auth.userChangePassword({ name: "ann", password: "late" });
    expect((await cutOverWith(moving, "while it drains", change)).stderr).toMatch(
      /users or roles changed.*\nThe fence is lifted/,
    );
    expect(await acceptsWrites(moving.source)).toBe(true);
    await moving.cutOver("--trusted-clients");
    expect(await logsIn(moving.destination, "ann", "late")).toBe(true);
  });
});

describe("a cutover", () => {
  it("only prints its plan without --yes or with --dry-run, and leaves the mirror running", async () => {
    await using moving = await Moving.start("litecd", "litecd", oneKey);
    const mirror = await moving.follow();
    const unconfirmed = await ended(moving.mirror("--cut-over"));
    expect([unconfirmed.exit, unconfirmed.stderr]).toEqual([
      128,
      expect.stringMatching(/- block all writes to [^]*pass --yes/),
    ]);
    expect((await moving.cutOver("--dry-run")).stdout).toBe("");
    await moving.source.client.put("later", "1");
    await expect.poll(() => moving.destination.client.count("later")).toBe(1);
    expect(mirror.exit).toBe(null);
  });

  it.each(Object.keys(steps) as (keyof typeof steps)[])(
    "that is killed %s finishes when it is run again",
    async (step) => {
      await using moving = await Moving.start("etcd", "litecd", oneKey);
      await moving.source.client.put("leased", "1", { ttl: 600 });
      await moving.follow();
      expect((await cutOverWith(moving, step, kill)).exit).toBe("SIGKILL");
      expect(await acceptsWrites(moving.source)).toBe(step === "before the fence");
      await moving.cutOver();
      await moving.expectMoved();
    },
  );

  it.each<Server>(["etcd", "litecd"])(
    "from %s leaves a lock of etcdctl with its holder and its queue",
    async (from) => {
      await using moving = await Moving.start(from, "litecd");
      const forwarder = await moving.forwarder();
      const lockers: Background[] = [];
      for (const count of [1, 2, 3]) {
        const locker = new Background(
          spawn(join(realEtcdDirectory, "etcdctl"), ["--endpoints", forwarder.endpoint, "lock", "--ttl=30", "job"]),
          [],
        );
        moving.defer(async () => void (await kill(locker)));
        lockers.push(locker);
        await expect.poll(() => moving.source.client.count({ prefix: "job/" })).toBe(count);
      }
      await moving.follow();
      await moving.cutOver();
      moving.switchClients(forwarder);
      for (const [at, locker] of lockers.entries()) {
        await locker.waitForOutput("job/");
        expect(lockers.map(({ stdout }) => stdout !== "")).toEqual(lockers.map((_, other) => other <= at));
        expect(await moving.destination.client.count({ prefix: "job/" })).toBe(3 - at);
        locker.child.kill("SIGINT");
      }
    },
  );

  it.each(["SIGINT", "SIGHUP"] as const)("lifts its fence after %s", async (signal) => {
    await using moving = await Moving.start("etcd", "litecd", oneKey);
    const { exit, stderr } = await cutOverWith(moving, "while it drains", async (command) => {
      command.child.kill(signal);
      await command.exited;
    });
    expect([exit, stderr]).toEqual([signal, expect.stringContaining("The fence is lifted")]);
    expect(await acceptsWrites(moving.source)).toBe(true);
  });

  it("keeps the fence once the destination has a write of its own, and so does every later run", async () => {
    await using moving = await Moving.start("etcd", "litecd", oneKey);
    const { stderr } = await cutOverWith(moving, "while it drains", () =>
      moving.destination.client.put("moved early", "1"),
    );
    expect(stderr).toContain("The source stays fenced, because the destination has a write of its own");
    expect(await moving.refusal()).toContain("The source stays fenced");
    expect(await acceptsWrites(moving.source)).toBe(false);
    const doctor = await ended(moving.litectl(["doctor"], moving.source.cluster.member(1).endpoint));
    expect(doctor.stdout).toContain("fenced by a cutover that has not finished");
    expect(doctor.stdout).not.toContain("corrupt member");
  });

  it("does not lift the fence of an earlier run", async () => {
    await using moving = await Moving.start("litecd", "litecd", oneKey);
    await cutOverWith(moving, "while it drains", kill);
    const { stderr } = await cutOverWith(moving, "while it drains", async (command) => {
      command.child.kill("SIGINT");
      await command.exited;
    });
    expect(stderr).toContain("stays fenced, because an earlier cutover fenced it");
    expect(await acceptsWrites(moving.source)).toBe(false);
  });

  it("changes nothing when it is run again after clients have moved", async () => {
    await using moving = await Moving.start("litecd", "etcd", oneKey);
    await moving.cutOver();
    const { client } = moving.destination;
    await client.put("new", "1");
    const { id } = await client.leases.grant(600, { keepAlive: false });
    expect((await moving.cutOver()).stdout).toContain("Cut over at revision 2 in an earlier run");
    expect((await ended(moving.mirror())).stdout).toContain("The source has moved at revision 2");
    await client.compact(3n);
    expect(await moving.refusal()).toContain("was cut over, and stays fenced at revision 2");
    const [from, to] = await Promise.all([moving.source.client.ready(), client.ready()]);
    const leases = new Set([id, successorLeaseId(from.clusterId, to.clusterId)]);
    expect([await acceptsWrites(moving.source), new Set(await client.leases.list())]).toEqual([false, leases]);
    expect((await ended(moving.litectl(["doctor"]))).stdout).toContain("Do not disarm the alarm");
    expect((await moving.succeed(["alarm", "list"])).stderr).toContain("its data has moved to another cluster");
    expect((await ended(moving.litectl(["alarm", "disarm"]))).stderr).toContain("pass --lift-fence");
    expect(await acceptsWrites(moving.source)).toBe(false);
    await moving.succeed(["alarm", "disarm", "--lift-fence"]);
    expect(await acceptsWrites(moving.source)).toBe(true);
  });

  it("refuses a second copy of a source that has moved, whether it is equal or behind", async () => {
    await using moving = await Moving.start("etcd", "litecd", oneKey);
    const behind = moving.destination;
    await oneKey(moving.source);
    await moving.restoreDestination();
    const equal = moving.destination;
    await moving.restoreDestination();
    await moving.cutOver();
    for (moving.destination of [behind, equal]) {
      const stderr = await moving.refusal();
      expect(stderr).toContain("has moved to another cluster than this destination");
      expect(stderr).not.toContain("disarm");
    }
    expect((await behind.client.list("none")).header.revision).toBe(2n);
    moving.swap();
    expect((await ended(moving.mirror("--lift-fence", "--yes"))).stderr).toContain("another cluster than this source");
    expect(await acceptsWrites(moving.destination)).toBe(false);
  });

  it("does not call the clusters equal if the fence was disarmed after the comparison", async () => {
    await using moving = await Moving.start("etcd", "litecd", oneKey);
    const { endpoint } = moving.source.cluster.member(1);
    const { exit, stderr } = await cutOverWith(moving, "after the comparison", async () => {
      await moving.succeed(["alarm", "disarm"], endpoint);
      await moving.source.client.put("late", "1");
    });
    expect([exit, stderr]).toEqual([1, expect.stringContaining("the destination may lack that write")]);
    await moving.succeed(["alarm", "disarm", "--lift-fence"]);
    await moving.cutOver();
    await moving.expectMoved();
  });

  it("that was suspended while another one finished does not send the clients back", async () => {
    await using moving = await Moving.start("etcd", "litecd", oneKey);
    await moving.follow();
    let id = 0n;
    const { exit, stderr } = await cutOverWith(moving, "before the fence", async () => {
      await moving.cutOver();
      ({ id } = await moving.destination.client.leases.grant(600));
    });
    expect([exit, stderr]).toEqual([1, expect.stringContaining("Another cutover has moved the cluster")]);
    expect(await moving.destination.client.leases.list()).toContain(id);
    expect(await acceptsWrites(moving.source)).toBe(false);
  });

  it("that is interrupted leaves the mirror running, which a second one does not replace", async () => {
    await using moving = await Moving.start("litecd", "litecd", oneKey);
    await moving.follow();
    await cutOverWith(moving, "while it drains", (command) => command.child.kill("SIGINT") && command.exited);
    expect((await ended(moving.mirror())).stderr).toContain("another mirror or cutover is running");
    await moving.source.client.put("later", "1");
    await expect.poll(() => moving.destination.client.count("later")).toBe(1);
  });

  it("names the cluster that refuses a call", async () => {
    await using moving = await Moving.start("litecd", "litecd", enableAuth, asRoot);
    for (const [user, destUser, text] of [
      ["ann:old", "root:secret", "at the source: permission denied, because a move needs root"],
      ["root:secret", "ann:old", "at the destination: permission denied, because a move needs root"],
      ["root:secret", "root:wrong", "at the destination: etcdserver: authentication failed"],
    ] as const) {
      const flags = ["--endpoints", moving.source.address, "--user", user, "--dest-user", destUser];
      const { stderr } = await litectl(["make-mirror", "--keep-revisions", ...flags, moving.destination.address]);
      expect(stderr).toContain(text);
    }
  });

  it("reports a long pause, and finishes once the destination responds again", async () => {
    await using moving = await Moving.start("litecd", "etcd", oneKey);
    const member = moving.destination.cluster.member(1);
    const { exit } = await cutOverWith(moving, "while it drains", async (command) => {
      member.signal("SIGSTOP");
      await expect.poll(() => command.stderr).toMatch(/blocked for \d+ s: no response from the destination/);
      member.signal("SIGCONT");
    });
    expect([exit, await acceptsWrites(moving.source)]).toEqual([0, false]);
  });

  it.each<[Server, Server]>([
    ["etcd", "litecd"],
    ["litecd", "etcd"],
  ])(
    "from %s to %s is rolled back only on request, and after a restart has renewed the old leases",
    async (from, to) => {
      await using moving = await Moving.start(from, to, oneKey);
      const lease = await moving.source.client.leases.grant(from === "etcd" ? 6 : 10);
      await moving.source.client.put("held", "1", { lease });
      const first = await moving.follow();
      await moving.cutOver();
      lease.release();
      await moving.destination.client.leases.attach(lease.id);
      moving.swap();
      await moving.source.client.put("key", "2");
      expect(await moving.refusal()).toContain("the destination is fenced by a cutover");
      const old = moving.destination;
      await expect
        .poll(async () => (await old.client.raw.lease.leaseTimeToLive({ ID: lease.id })).TTL, { interval: 250 })
        .toBeLessThan(1n);
      expect((await ended(moving.mirror("--lift-fence", "--yes"))).stderr).toContain(
        "has run out at the fenced destination",
      );
      await old.cluster.member(1).stop();
      await old.cluster.member(1).start();
      expect((await ended(moving.mirror("--lift-fence"))).stderr).toContain("pass --yes");
      expect(await acceptsWrites(old)).toBe(false);
      await moving.follow("--lift-fence", "--yes");
      expect((await ended(first)).exit, first.stderr).toBe(0);
      await moving.cutOver();
      await moving.expectMoved();
      expect(await old.client.get("held")).toMatchObject({ lease: lease.id });
    },
  );
});
