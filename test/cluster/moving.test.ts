/** Moves three members with TLS and authentication from etcd to litecd and back, under random load and while leaders are killed. */
import { setTimeout as delay } from "node:timers/promises";
import { expect, it, onTestFinished } from "vitest";
import { isMoveLease } from "../../proto/status.js";
import { createClient, type EtcdClient, isEtcdError, op } from "../../src/client/index.js";
import { type End, ended, Moving } from "../cli/move/moving.js";
import { TestCa } from "../support/certificates.js";
import { fc } from "../support/fast-check.js";

const key = fc.nat(40).map((n) => `key/${n}`);
const action = fc.tuple(fc.nat(9), key, key, fc.string());

/** Writes until the cluster is fenced. Returns the last acknowledged revision. */
async function writeUntilFenced(client: EtcdClient, ttl: () => number) {
  const actions = fc.sample(action, 500);
  let revision = 0n;
  for (let at = 0; ; at++) {
    const [kind, one, other, value] = actions[at % actions.length]!;
    const write = () => {
      if (kind < 4) return client.put(one, value);
      if (kind < 5) return client.put(`expiring/${one}`, value, { ttl: ttl() });
      if (kind < 7)
        return client.txn({ then: [op.put(`${one}/a`, value), op.delete(other), op.put(`${other}/b`, "")] });
      return client.delete(kind < 9 ? one : { prefix: one });
    };
    try {
      revision = (await write()).header.revision;
    } catch (error) {
      if (isEtcdError(error, "Corrupt")) return revision;
      // A leader was killed, which may also delay a write beyond the end of its lease.
      // The fence of etcd 3.5 begins with a NOSPACE alarm.
      if (!isEtcdError(error) || !(error.retryable || ["LeaseNotFound", "NoSpace"].includes(error.code))) throw error;
    }
    await delay(20);
  }
}

async function restartLeader({ client, cluster }: End): Promise<void> {
  const statuses = await Promise.all(
    client.endpoints.map((endpoint) => client.raw.maintenance.status({}, { target: { endpoint } })),
  );
  const leader =
    cluster.members[statuses.findIndex((status) => status.leader === status.header?.memberId)] ?? cluster.member(1);
  await leader.stop();
  await leader.start();
}

it("keeps every revision, lease and password, there and back", { timeout: 400_000 }, async () => {
  const ca = await TestCa.create("moving");
  onTestFinished(() => ca.remove());
  const { certFile, keyFile } = await ca.issue();
  const files = [`cert-file=${certFile}`, `key-file=${keyFile}`, `trusted-ca-file=${ca.caFile}`];
  const tls = { ca: ca.ca, cert: { file: certFile }, key: { file: keyFile } };
  await using moving = await Moving.start(
    "etcd",
    "litecd",
    async ({
      client: {
        raw: { auth },
      },
    }) => {
      for (const name of ["root", "ann"]) await auth.userAdd({ name, password: `${name} 0` });
      await auth.userGrantRole({ user: "root", role: "root" });
      await auth.authEnable({});
    },
    {
      size: 3,
      scheme: "https",
      flags: files.flatMap((flag) => [`--${flag}`, `--peer-${flag}`]),
      client: { tls, auth: { username: "root", password: "root 0" } },
      access: { cacert: ca.caFile, cert: certFile, key: keyFile, user: "root:root 0" },
    },
  );
  for (const round of [1, 2]) {
    const { source, destination } = moving;
    const { client } = source;
    const mirror = await moving.follow(...(round === 1 ? [] : ["--lift-fence", "--yes"]));
    await client.raw.auth.userChangePassword({ name: "ann", password: `ann ${round}` });
    let ttl = 2;
    const writing = Promise.all([0, 1, 2].map(() => writeUntilFenced(client, () => ttl)));
    const reach = async (revision: bigint): Promise<void> => {
      const copied = async () => (await destination.client.list("none")).header.revision >= revision;
      await expect.poll(async () => mirror.exit !== null || (await copied()), { timeout: 90_000 }).toBe(true);
      expect(mirror.exit, mirror.stderr).toBe(null);
    };
    for (let n = 0; n < 100; n++)
      await client.txn({ then: Array.from({ length: 100 }, (_, at) => op.put(`many/${n}/${at}`, "v")) });
    const deleted = (await client.delete({ prefix: "many/" })).header.revision;
    await reach(deleted);
    await client.compact(deleted);
    for (const end of [source, destination]) {
      await restartLeader(end);
      await reach((await client.put("mark", "", { retry: "idempotent" })).header.revision);
    }
    // Short leases would expire at the destination before the test could compare them.
    ttl = 600;
    const ttls = async () =>
      Promise.all(
        (await client.leases.list())
          .filter((id) => !isMoveLease(id))
          .map(async (id) => (await client.leases.timeToLive(id))?.grantedTtl),
      );
    await expect
      .poll(ttls, { interval: 500 })
      .toSatisfy((all: unknown[]) => all.length > 0 && all.every((one) => one === 600));

    const cutOver = moving.mirror("--cut-over", "--yes", "--trusted-clients");
    const failed = ended(cutOver).then(({ exit, stderr }) => (exit === 0 ? writing : expect.unreachable(stderr)));
    const acknowledged = await Promise.race([writing, failed]);
    await restartLeader(round === 1 ? destination : source);
    // A cutover may fail with its leader, but then the next one finishes.
    if ((await ended(cutOver)).exit !== 0) await moving.cutOver("--trusted-clients");
    await moving.expectMoved();
    const hashes = async () => {
      const { endpoints, raw } = destination.client;
      const responses = endpoints.map((endpoint) => raw.maintenance.hashKV({}, { target: { endpoint } }));
      return new Set((await Promise.all(responses)).map(({ hash }) => hash)).size;
    };
    await expect.poll(hashes).toBe(1);
    const { revision } = (await destination.client.list("none")).header;
    expect(acknowledged.filter((one) => one > revision)).toEqual([]);
    await using ann = createClient({ endpoints: destination.client.endpoints, tls });
    await ann.raw.auth.authenticate({ name: "ann", password: `ann ${round}` });
    if (round === 2) break;
    await Promise.all(source.cluster.members.map((member) => member.stop()));
    await Promise.all(source.cluster.members.map((member) => member.start()));
    moving.swap();
  }
});
