/** Tests that `wait` does not miss a condition that holds only briefly, and respects its timeout. */
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { expect, it } from "vitest";
import { type Condition, waitFor } from "../../../src/cli/commands/wait.js";
import type { Session } from "../../../src/cli/session/session.js";
import { bytes, type EtcdClient } from "../../../src/client/index.js";
import { captureOutput, litectl } from "../captured.js";
import { onServers, succeeded } from "./on-servers.js";

onServers((server) => {
  const { run } = server;
  it("exits immediately if the condition holds, and with 124 on timeout", async () => {
    await server.client.put("k", "v");
    await expect(run("wait", "k", "--for", "exists")).resolves.toEqual(succeeded("k\nv\n"));
    await expect(run("wait", "k", "--for", "value=v")).resolves.toEqual(succeeded("k\nv\n"));
    await expect(run("wait", "nosuch", "--for", "deleted")).resolves.toEqual(succeeded(""));
    // Long enough for the first read to finish on a busy machine. Otherwise the error is that no server responded.
    await expect(run("wait", "k", "--for", "changed", "--timeout", "3s")).resolves.toEqual({
      exitCode: 124,
      stdout: "",
      stderr: 'Error: "k" did not change within 3s\n',
    });
  });

  it("reports that no server responded before the timeout", async () => {
    const silent = createServer().listen(0, "127.0.0.1");
    await once(silent, "listening");
    const { port } = silent.address() as AddressInfo;
    const waited = await litectl(["wait", "k", "--for=exists", "--timeout=50ms", `--endpoints=127.0.0.1:${port}`]);
    silent.close();
    expect(waited).toMatchObject({ exitCode: 124, stderr: "Error: no server responded within 50ms\n" });
  });

  it.each<Condition>([{ kind: "exists" }, { kind: "value", value: Buffer.from("passing") }, { kind: "changed" }])(
    "for $kind, sees a change between the initial read and the watch",
    async (wanted) => {
      const change = async (): Promise<void> => {
        await server.client.put("k", "passing");
        await server.client.delete("k");
      };
      const session = sessionWithRace(change, server.client);
      const waited = await captureOutput(() =>
        waitFor(session, Buffer.from("k"), { wanted, timeoutNs: 10_000_000_000n }),
      );
      expect(waited.stdout).toBe("k\npassing\n");
    },
  );
});

async function print({ text }: { readonly text: Uint8Array }): Promise<void> {
  process.stdout.write(text);
}

/** Returns a fake session that runs `change` after the initial read, before the caller receives the result. */
function sessionWithRace(change: () => Promise<void>, client: EtcdClient): Session {
  const store = client.as(bytes);
  const follow: typeof store.follow = async function* (range, options) {
    let isFirst = true;
    for await (const update of store.follow(range, options)) {
      if (isFirst) await change();
      isFirst = false;
      yield update;
    }
  };
  const session = { store: { follow }, deadline: () => ({}), values: { hex: false }, print };
  return session as unknown as Session;
}
