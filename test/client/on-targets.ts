/** Runs blocks of SDK tests against each target server, and provides server, client and proxy fixtures. */
import { afterAll, beforeAll, beforeEach, describe } from "vitest";
import { type ClientOptions, createClient, type EtcdClient } from "../../src/client/index.js";
import { startTcpProxy } from "../../src/server/testing/proxy.js";
import type { TcpProxy } from "../../src/server/testing/types.js";
import type { RealEtcd } from "../support/real-etcd.js";
import { type SdkTarget, type TargetOptions, targets } from "./targets.js";

export interface Block {
  readonly name: string;
  /** Timeout for each test, in ms. */
  readonly timeout?: number;
}

/** Defines one `describe` block for each target. */
export function onTargets(block: string | Block, tests: (target: SdkTarget) => void): void {
  const { name, ...limits }: Block = typeof block === "string" ? { name: block } : block;
  for (const target of targets) describe(`${name} against ${target.name}`, limits, () => tests(target));
}

/** Starts one server and a directly connected client for the whole block, and passes both to `onStarted` before the first test. */
export function withServer(
  target: SdkTarget,
  onStarted: (started: { readonly server: RealEtcd; readonly client: EtcdClient }) => unknown,
  options: TargetOptions = {},
): void {
  let server: RealEtcd | undefined;
  let client: EtcdClient | undefined;
  beforeAll(async () => {
    server = await target.start(options);
    client = createClient({ endpoints: server.endpoint });
    onStarted({ server, client });
  });
  afterAll(async () => {
    await client?.close();
    await server?.stop();
  });
}

/** Creates a fault-injecting TCP proxy and a client behind it for each test, and passes both to `onStarted` before the test. */
export function withProxy(
  server: () => RealEtcd,
  onStarted: (started: { readonly proxy: TcpProxy; readonly client: EtcdClient }) => unknown,
  options: Partial<ClientOptions> = {},
): void {
  beforeEach(async () => {
    const proxy = await startTcpProxy(server().endpoint);
    const client = createClient({ endpoints: proxy.endpoint, ...options });
    onStarted({ proxy, client });
    return async () => {
      await client.close();
      await proxy.stop();
    };
  });
}
