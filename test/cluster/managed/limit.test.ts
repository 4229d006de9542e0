/** A managed cluster that has issued as many certificates as it can record. */

import { writeFile } from "node:fs/promises";
import { expect, it, vi } from "vitest";
import type { EtcdClient } from "../../../src/client/index.js";
import { issue, ManagedCluster } from "../../support/managed.js";

/** A record contains its user's name, so a few long names fill the space. Each user fills what the one before has left. */
const users = [60_000, 3000, 600, 1].map((length) => "u".repeat(length));

async function issueUntilRefused(root: EtcdClient, user: string): Promise<void> {
  for (let count = 0; count < 20; count++) await issue(root, user);
}

it("still revokes, admits members and completes a CA rotation, whatever the request size limit", async () => {
  await using cluster = await ManagedCluster.start(1, ["--max-request-bytes=65536"]);
  const root = cluster.connect();
  const { trust } = root.raw;
  for (const user of users) {
    await root.auth.users.add(user, { noPassword: true });
    await expect(issueUntilRefused(root, user)).rejects.toThrow("too many unexpired certificates");
  }

  await trust.certificateRevoke({ serial: (await issue(root, "root")).serial });
  await trust.certificateRevoke({ serial: "abc", force: true });
  await trust.rotateCa({}, { timeoutMs: 60_000 });
  const renewed = cluster.connect(await issue(root, "root"));
  await writeFile(cluster.tokenFile, (await trust.tokenCreate({})).token);
  for (const user of users) await issue(renewed, user);
  await cluster.join(await cluster.allocate()).logged();
  await root.close();
  await vi.waitFor(() => renewed.raw.trust.rotateCa({ finish: true }, { timeoutMs: 60_000 }), 20_000);
});

it("does not count expired certificates against the limit", async () => {
  await using cluster = await ManagedCluster.start(1);
  const root = cluster.connect();
  // The limit of 768 KiB holds 13 of these records, but not together with the expired one.
  const [user, expired] = ["u".repeat(59_000), "e".repeat(30_000)];
  for (const name of [user, expired]) await root.auth.users.add(name, { noPassword: true });
  await issue(root, expired, 1n);
  const countExpired = async () => (await root.raw.trust.trustStatus({})).expiredCertificates.length;
  await expect.poll(countExpired).toBe(1);
  for (let count = 0; count < 13; count++) await issue(root, user);
  expect(await countExpired()).toBe(1);
});
