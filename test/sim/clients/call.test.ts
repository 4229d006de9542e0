/** An unexpected error in a handler fails the simulation, unless the member was already dead. */
import { expect, it } from "vitest";
import type { Services } from "../../../src/server/api/types.js";
import { SimProcess } from "../world/process.js";
import { World } from "../world/world.js";
import { call } from "./call.js";

async function callThatThrows({ diesFirst }: { diesFirst: boolean }) {
  const world = new World(1);
  const process = new SimProcess(world, "member", { rate: 1, wallMs: 0 });
  const port = { process, services: {} as Services, connections: new Set<() => void>() };
  const options = { world, random: world.random("client"), timeoutMs: 1000 };
  const work = async () => {
    if (diesFirst) process.stop();
    throw new TypeError("the database is closed");
  };
  const reply = call(() => port, options, work);
  await world.run(100);
  return reply;
}

it("fails the run if the member is alive", async () => {
  await expect(callThatThrows({ diesFirst: false })).rejects.toThrow("the database is closed");
});

it("loses the call if the member has died", async () => {
  expect(await callThatThrows({ diesFirst: true })).toEqual({ kind: "lost" });
});
