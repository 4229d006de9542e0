/** Tests which connection failures are logged when stderr is not a terminal. */
import { afterEach, expect, it, vi } from "vitest";
import { OutageNotice } from "../../../src/cli/session/outage-notice.js";
import type { EtcdClient, StatusEvent } from "../../../src/client/index.js";
import { captureOutput } from "../captured.js";

afterEach(() => vi.restoreAllMocks());

const failed = (endpoint: string, message: string, lasting = false): StatusEvent => {
  return { type: "unhealthy", endpoint, cause: Object.assign(new Error(message), { lasting }), attempt: 1 };
};

/** Returns the errors that are logged for these events. A number sets the time since the start of the command, in ms. */
async function loggedErrors(...steps: readonly (StatusEvent | number)[]): Promise<string[]> {
  const now = vi.spyOn(performance, "now").mockReturnValue(0);
  const { stderr } = await captureOutput(async () => {
    let isDone = false;
    async function* status(): AsyncGenerator<StatusEvent> {
      for (const step of steps) {
        if (typeof step === "number") now.mockReturnValue(step);
        else yield step;
      }
      isDone = true;
    }
    using _ = new OutageNotice({ state: "disconnected", endpoints: [], status } as unknown as EtcdClient);
    await vi.waitUntil(() => isDone);
  });
  return (stderr.match(/^.+$/gm) ?? []).map((line) => (JSON.parse(line) as { error: string }).error);
}

it("logs the TLS failures that delay the first connection, but not a refused connection", async () => {
  const round = [failed("a", "connection refused"), failed("b", "TLS: closed"), failed("c", "TLS: closed")];
  expect(await loggedErrors(...round)).toEqual([]);
  expect(await loggedErrors(5_000, ...round, ...round)).toEqual(["b: TLS: closed", "c: TLS: closed"]);
});

it("logs each endpoint's permanent failure once per outage", async () => {
  const connected: StatusEvent = { type: "connected", endpoint: "a" };
  const [a, b] = [failed("a", "TLS: expired", true), failed("b", "TLS: expired", true)];
  expect(await loggedErrors(connected, failed("a", "TLS: closed"), a, b, a, b, connected, a)).toEqual([
    "a: TLS: expired",
    "b: TLS: expired",
    "a: TLS: expired",
  ]);
});

it("logs any failure once its outage has lasted 30 s", async () => {
  const connected: StatusEvent = { type: "connected", endpoint: "a" };
  const [refused, logged] = [failed("a", "connection refused"), "a: connection refused"];
  expect(await loggedErrors(refused, 29_000, refused)).toEqual([]);
  expect(await loggedErrors(refused, 30_000, refused, refused)).toEqual([logged]);
  expect(await loggedErrors(connected, 60_000, refused, 90_000, refused)).toEqual([logged]);
  // Short outages do not add up.
  expect(await loggedErrors(refused, 20_000, connected, 40_000, refused, 60_000, refused)).toEqual([]);
});
