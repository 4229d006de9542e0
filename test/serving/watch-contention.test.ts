/** The time for which a client that blocks other watches may read nothing. */
import { expect, it } from "vitest";
import { Contention, contentionTickMs } from "../../src/serving/watch-contention.js";

it("grows from 1 s to 10 s, and has no limit at first or right after a stall of the process", () => {
  const contention = new Contention();
  let nowMs = 0;
  const at = (seconds: number) => {
    while (nowMs < seconds * 1000) contention.tick((nowMs += contentionTickMs));
    return contention.unreadMsMax({});
  };
  expect([4, 5, 60, 300].map(at)).toEqual([Infinity, 1000, 3000, 10_000]);
  nowMs += 2000;
  expect([302.25, 302.5].map(at)).toEqual([Infinity, 10_000]);
});
