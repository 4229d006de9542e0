/** Runs the console sessions of each page in a fresh home directory, and compares the output. */
import { expect, it } from "vitest";
import { computeClusterId, computeMemberId } from "../../src/server/config/bootstrap-checks.js";
import { freePorts } from "../support/free-ports.js";
import { ManagedCluster } from "../support/managed.js";
import { etcdIn, litecd, Member, residentLitecd } from "../support/member.js";
import { isInstalled } from "../support/programs.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { runCopyingGuide } from "./moving.js";
import { runMovingGuide } from "./moving-guide.js";
import { readPage, writtenPages } from "./pages.js";
import { Sandbox } from "./sandbox.js";
import { parseSteps, Substitutions } from "./transcript.js";

const sessions = writtenPages
  .map((page) => [page.slice("docs/".length), parseSteps(readPage(page))] as const)
  .filter(([, steps]) => steps.length > 0);

/**
 * Maps the addresses in etcd-flags.md to free ports. Member and cluster IDs are derived from the addresses, so this retries until
 * all IDs have 16 hex digits: shorter IDs are printed with a leading space.
 */
async function clusterAddresses(): Promise<Substitutions> {
  const documented = [12_379, 12_380, 22_379, 22_380, 32_379, 32_380].map((port) => `127.0.0.1:${port}`);
  for (;;) {
    const actual = (await freePorts(documented.length)).map((port) => `127.0.0.1:${port}`);
    const members = [1, 3, 5].map((at) => ({ name: "", peerUrls: [`http://${actual[at]}`] }));
    const ids = [
      computeClusterId(members, "shop"),
      ...members.map(({ peerUrls }) => computeMemberId(peerUrls, "shop")),
    ];
    if (ids.some((id) => id < 2n ** 60n)) continue;
    const substitutions = new Substitutions();
    for (const [at, address] of documented.entries()) substitutions.set(address, actual[at] ?? "");
    return substitutions;
  }
}

it("finds the console sessions", () => {
  expect(sessions.flatMap(([, steps]) => steps).length).toBeGreaterThan(150);
});

it.for(sessions)("docs/%s shows the real output", { timeout: 300_000 }, async ([name, steps], { skip }) => {
  skip(steps.some(({ input }) => /\bjq /.test(input ?? "")) && !isInstalled("jq"), "jq is not installed");
  skip(name === "guides/backup.md" && !isInstalled("age-keygen"), "age is not installed");
  await using sandbox = await Sandbox.create();
  if (name === "guides/moving.md") return await runMovingGuide(sandbox);
  if (name === "guides/copying.md")
    return await runCopyingGuide(sandbox, steps, { from: etcdIn(realEtcdDirectory), to: residentLitecd });
  if (name === "guides/etcd-flags.md") return await sandbox.run(steps, await clusterAddresses());
  if (name === "guides/certificates.md") {
    await using cluster = await ManagedCluster.start(3);
    await sandbox.addFile(cluster.adminFile);
    return await sandbox.run(steps, new Substitutions());
  }
  if (name === "guides/backup.md" || steps[0]?.input?.startsWith("litecd "))
    return await sandbox.run(steps, new Substitutions());
  // A page that does not begin by starting a server assumes one at the default address.
  await using member = await Member.create(litecd);
  await member.start();
  const substitutions = new Substitutions();
  substitutions.set("127.0.0.1:2379", member.endpoint);
  sandbox.setVariable("ETCDCTL_ENDPOINTS", member.endpoint);
  await sandbox.run(steps, substitutions);
});
