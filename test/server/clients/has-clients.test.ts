/** The server tells its replica whether clients are connected, because a follower without clients applies entries later. */
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { get } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished, vi } from "vitest";
import { createClient } from "../../../src/client/index.js";
import { silentLogger } from "../../../src/runtime/logger.js";
import { RaftDriver } from "../../../src/server/replica/raft-driver.js";
import { startServerWith } from "../../../src/server/server.js";
import { configOf } from "../config/parse.js";

function onFatal(error: unknown): void {
  throw error;
}

it("reports the first connection and the end of the last, for gRPC and the JSON gateway", async () => {
  const directory = mkdtempSync(join(tmpdir(), "litecd-clients-"));
  const [clients, peers] = [`unix://${directory}/clients`, `unix://${directory}/peers`];
  const config = configOf(
    `--data-dir=${directory}/data --unsafe-no-fsync --listen-client-urls=${clients} --advertise-client-urls=${clients} ` +
      `--listen-peer-urls=${peers} --initial-advertise-peer-urls=${peers} --initial-cluster=default=${peers}`,
  );
  const spy = vi.spyOn(RaftDriver.prototype, "setHasClients");
  const reports = () => spy.mock.calls.flat();
  const server = await startServerWith({ config, logger: silentLogger, onFatal }, "inline");
  onTestFinished(async () => {
    await server.close();
    spy.mockRestore();
    rmSync(directory, { recursive: true });
  });
  expect(reports()).toEqual([false]);
  {
    await using first = createClient({ endpoints: clients });
    await using second = createClient({ endpoints: clients });
    await first.put("k", "v");
    await second.get("k");
    expect(reports()).toEqual([false, true]);
  }
  await expect.poll(reports).toEqual([false, true, false]);
  const request = get({ socketPath: `${directory}/clients`, path: "/v3/kv/range", method: "POST", agent: false });
  const [reply] = await once(request, "response");
  reply.resume();
  await expect.poll(reports).toEqual([false, true, false, true, false]);
});
