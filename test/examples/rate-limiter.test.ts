/** The rate limiter example: several processes share one limit. */
import { afterEach, expect, it } from "vitest";
import { startTestServer } from "../../src/server/testing/index.js";
import { onTargets, withServer } from "../client/on-targets.js";
import { Program } from "./program.js";

const programs: Program[] = [];
afterEach(() => Promise.all(programs.splice(0).map((program) => program.kill())));

/** Starts a limiter, and returns a function that sends it a request and resolves with the status. */
async function startLimiter(endpoint: string, ...args: string[]): Promise<(caller: string) => Promise<number>> {
  const program = new Program("rate-limiter", args, [endpoint]);
  programs.push(program);
  const port = (await program.logs(/^listening on \d+/)).replace("listening on ", "");
  return async (caller) => {
    const response = await fetch(`http://127.0.0.1:${port}/?caller=${caller}`);
    await response.text();
    return response.status;
  };
}

onTargets("the rate limiter", (target) => {
  let endpoint: string;
  withServer(target, ({ server }) => ({ endpoint } = server));

  it("admits exactly the limit from a burst across three servers", async () => {
    // The window is much longer than the test.
    const limiters = await Promise.all([1, 2, 3].map(() => startLimiter(endpoint, "25", "100000")));
    const statuses = await Promise.all(limiters.flatMap((send) => Array.from({ length: 100 }, () => send("alice"))));
    expect(statuses.filter((status) => status === 200)).toHaveLength(25);
    expect(statuses.filter((status) => status === 429)).toHaveLength(275);
    expect(await limiters[0]?.("bob")).toBe(200);
    expect(await Promise.all(programs.map((program) => program.stop()))).toEqual([0, 0, 0]);
  });
});

it("starts a new window although requests keep arriving, and refuses requests that it cannot count", async () => {
  await using server = await startTestServer();
  const send = await startLimiter(server.endpoint, "1", "600");
  expect([await send("alice"), await send("alice")]).toEqual([200, 429]);
  await server.advanceTime(300_000);
  expect(await send("alice")).toBe(429);
  await server.advanceTime(300_000);
  expect([await send("alice"), await send("alice")]).toEqual([200, 429]);
  await server.client().put("limits/bob", "not a number");
  expect(await send("bob")).toBe(503);
});
