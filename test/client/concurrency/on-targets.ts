/** Runs a block of concurrency tests against each target server. The tests share one server, and each uses a unique name. */
import { afterAll, beforeAll } from "vitest";
import { createClient, type EtcdClient } from "../../../src/client/index.js";
import type { RealEtcd } from "../../support/real-etcd.js";
import { onTargets as onSdkTargets } from "../on-targets.js";

export interface Fixture {
  readonly server: RealEtcd;
  /** A client with a fault-free connection to the server. */
  readonly client: EtcdClient;
  /** Returns a name that no other test uses. */
  name(): string;
}

export function onTargets(title: string, tests: (fixture: Fixture) => void): void {
  onSdkTargets(title, (target) => {
    let server: RealEtcd | undefined;
    let client: EtcdClient | undefined;
    let count = 0;
    beforeAll(async () => {
      server = await target.start();
      client = createClient({ endpoints: server.endpoint });
    });
    afterAll(async () => {
      await client?.close();
      await server?.stop();
    });
    tests({
      get server() {
        if (server === undefined) throw new Error("the server is only available while the tests run");
        return server;
      },
      get client() {
        if (client === undefined) throw new Error("the client is only available while the tests run");
        return client;
      },
      name: () => `${title} ${++count}`,
    });
  });
}

/** Returns the names of the process warnings emitted during `work`, such as `MaxListenersExceededWarning`. */
export async function collectWarnings(work: () => Promise<unknown>): Promise<string[]> {
  const warnings: string[] = [];
  const listener = (warning: Error): void => void warnings.push(warning.name);
  process.on("warning", listener);
  try {
    await work();
    // Node emits warnings asynchronously.
    await new Promise((resolve) => setImmediate(resolve));
  } finally {
    process.off("warning", listener);
  }
  return warnings;
}
