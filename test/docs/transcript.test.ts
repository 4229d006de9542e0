/**
 * Types the console sessions of the guides and compares what appears: one guide after the other in the order of docs/README.md, at
 * terminals that stay open, as somebody does who has a morning for them.
 */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { clusterIdOf, memberIdOf } from "../../src/server/config/bootstrap-checks.js";
import { freePorts } from "../support/free-ports.js";
import { etcdIn, residentLitecd } from "../support/member.js";
import { isInstalled } from "../support/programs.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { Desk } from "./desk.js";
import { move } from "./moving.js";
import { Names, stepsIn } from "./transcript.js";

const docs = fileURLToPath(new URL("../../docs", import.meta.url));
const contents = readFileSync(join(docs, "README.md"), "utf8");
const sessions = readdirSync(join(docs, "guides"))
  .map((name) => [name, stepsIn(readFileSync(join(docs, "guides", name), "utf8"))] as const)
  .filter(([, steps]) => steps.length > 0)
  .toSorted(([a], [b]) => contents.indexOf(a) - contents.indexOf(b));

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

describe("each guide shows what appears, after the one before it, and leaves neither files nor variables", () => {
  let desk: Desk;
  beforeAll(async () => {
    desk = await Desk.create();
  });
  afterAll(() => desk[Symbol.asyncDispose]());

  it.for(sessions)("docs/guides/%s", { timeout: 300_000 }, async ([name, steps], { skip }) => {
    skip(steps.some(({ typed }) => /\bjq /.test(typed ?? "")) && !isInstalled("jq"), "jq is not installed");
    expect(steps.length).toBeGreaterThan(10);
    if (name === "moving.md") {
      await move(desk, steps, { from: etcdIn(realEtcdDirectory), to: residentLitecd });
    } else await desk.play(steps, name === "operations.md" ? await founders() : new Names());
    expect(await desk.remains()).toEqual([]);
  });
});
