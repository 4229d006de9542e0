/** Types the guide on moving once more, for the way back: from a litecd to a real etcd. */
import { readFile } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import { expect, it } from "vitest";
import { etcdIn, residentLitecd } from "../support/member.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { Desk } from "./desk.js";
import { move } from "./moving.js";
import { stepsIn } from "./transcript.js";

const page = fileURLToPath(new URL("../../docs/guides/moving.md", import.meta.url));

it("docs/guides/moving.md shows what appears on the way from litecd to etcd, too", { timeout: 300_000 }, async () => {
  const steps = stepsIn(await readFile(page, "utf8"));
  expect(steps.length).toBeGreaterThan(10);
  await using desk = await Desk.create();
  await move(desk, steps, { from: residentLitecd, to: etcdIn(realEtcdDirectory) });
});
