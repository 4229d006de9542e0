/** Runs the console sessions of each guide in a fresh home directory, and compares the output. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, it } from "vitest";
import { clusterIdOf, memberIdOf } from "../../src/server/config/bootstrap-checks.js";
import { freePorts } from "../support/free-ports.js";
import { etcdIn, litecd, Member, residentLitecd } from "../support/member.js";
import { isInstalled } from "../support/programs.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { Desk } from "./desk.js";
import { move } from "./moving.js";
import { Names, stepsIn } from "./transcript.js";

const docs = fileURLToPath(new URL("../../docs", import.meta.url));
const sessions = readdirSync(join(docs, "guides"))
  .map((name) => [name, stepsIn(readFileSync(join(docs, "guides", name), "utf8"))] as const)
  .filter(([, steps]) => steps.length > 0);

/**
 * The addresses of the guide for operators, and others for them. Ids come of them, and short ones would be printed with a blank in
 * front.
 */
async function founders(): Promise<Names> {
  const written = [12_379, 12_380, 22_379, 22_380, 32_379, 32_380].map((port) => `127.0.0.1:${port}`);
  for (;;) {
    const actual = (await freePorts(written.length)).map((port) => `127.0.0.1:${port}`);
    const members = [1, 3, 5].map((at) => ({ name: "", peerUrls: [`http://${actual[at]}`] }));
    const ids = [clusterIdOf(members, "shop"), ...members.map(({ peerUrls }) => memberIdOf(peerUrls, "shop"))];
    if (ids.some((id) => id < 2n ** 60n)) continue;
    const names = new Names();
    for (const [at, place] of written.entries()) names.set(place, actual[at] ?? "");
    return names;
  }
}

it.for(sessions)("docs/guides/%s shows the real output", { timeout: 300_000 }, async ([name, steps], { skip }) => {
  skip(steps.some(({ typed }) => /\bjq /.test(typed ?? "")) && !isInstalled("jq"), "jq is not installed");
  expect(steps.length).toBeGreaterThan(5);
  await using desk = await Desk.create();
  if (name === "moving.md") return await move(desk, steps, { from: etcdIn(realEtcdDirectory), to: residentLitecd });
  if (name === "operations.md") return await desk.play(steps, await founders());
  if (steps[0]?.typed?.startsWith("litecd ")) return await desk.play(steps, new Names());
  // A guide that does not begin by starting a server assumes one at the default address.
  await using member = await Member.create(litecd);
  await member.start();
  const names = new Names();
  names.set("127.0.0.1:2379", member.endpoint);
  desk.setVariable("ETCDCTL_ENDPOINTS", member.endpoint);
  await desk.play(steps, names);
});
