/**
 * Servers for tests: in-process members with their own ports and directories, or an existing etcd cluster. Many test servers can run at the
 * same time.
 *
 * @module litecd/testing
 */

import { useRealTimers } from "../../base/async/real-timers.js";
import { optionNames } from "../../base/option-names.js";
import { type ClientOptions, createClient, type EtcdClient } from "../../client/index.js";
import { type LocalServer, startLocalServer, wipe } from "./local-server.js";
import { noFaults, ProxyFaults } from "./proxy.js";
import type { TestServer, TestServerOptions } from "./types.js";

export { startTcpProxy } from "./proxy.js";
export type {
  ApplyOptions,
  Faults,
  Flow,
  TcpProxy,
  TestCertificates,
  TestMember,
  TestServer,
  TestServerOptions,
} from "./types.js";

/** Credentials of the root user. The password does not need to be secret in a test. */
const rootLogin = { username: "root", password: "root" };

const known = optionNames<TestServerOptions>()("startTestServer()", [
  "members",
  "tls",
  "auth",
  "faults",
  "config",
  "logger",
  "endpoint",
  "access",
]);

/**
 * Starts a test server and resolves when the server is ready. If `endpoint` is set, connects to that existing etcd instead, and resolves
 * when etcd has responded. After this call, all litecd servers and clients in the process ignore fake timers.
 */
export async function startTestServer(options: TestServerOptions = {}): Promise<TestServer> {
  known.check(options);
  useRealTimers();
  const running = [options.endpoint ?? []].flat().filter((endpoint) => endpoint !== "");
  return running.length > 0 ? useExistingServer(options, running) : startLocal(options);
}

async function startLocal(options: TestServerOptions): Promise<TestServer> {
  const local = await startLocalServer(options);
  const auth = options.auth === true ? rootLogin : undefined;
  const tls = local.certificates?.client;
  const endpoints = local.members.map((member) => member.endpointUrl);
  const clients = new Clients({ endpoints, ...(tls === undefined ? {} : { tls }) });
  let isClosed = false;
  const server: TestServer = {
    endpoint: new URL(endpoints[0] ?? "").host,
    endpoints,
    members: local.members,
    tls,
    auth,
    fault: local.faults ?? noFaults,
    client: (own = {}) => clients.make({ ...(auth === undefined ? {} : { auth }), ...own }),
    advanceTime: (ms, ...extra: unknown[]) =>
      isClosed ? Promise.reject(new Error("advanceTime: the server is closed")) : local.time.advance(ms, extra),
    apply: (...args) => apply(server, args),
    reset: () => resetLocal(local, server),
    close: async () => {
      isClosed = true;
      await clients.close();
      await local.close();
    },
    [Symbol.asyncDispose]: () => server.close(),
  };
  try {
    if (auth !== undefined) await enableAuthentication(clients);
    return server;
  } catch (error) {
    await server.close();
    throw error;
  }
}

async function enableAuthentication(clients: Clients): Promise<void> {
  await using client = clients.make({});
  await client.auth.users.add(rootLogin.username, { password: rootLogin.password });
  await client.auth.roles.add("root");
  await client.auth.users.grant("root", "root");
  await client.auth.enable();
}

async function apply(server: TestServer, args: Parameters<TestServer["apply"]>): Promise<void> {
  const { applyFiles } = await import("./apply-files.js");
  await using client = server.client();
  await applyFiles(client, ...args);
}

async function resetLocal({ members, faults }: LocalServer, server: TestServer): Promise<void> {
  faults?.heal();
  await Promise.all(members.map((member) => member.start()));
  await using client = server.client();
  await wipe(client);
}

/** Uses an existing etcd, which other tests may share. The test's clients put all their keys under a unique prefix. */
async function useExistingServer(options: TestServerOptions, running: readonly string[]): Promise<TestServer> {
  const faults = options.faults === true ? await ProxyFaults.open(running.length) : undefined;
  running.forEach((endpoint, at) => faults?.proxy(at).forwardTo(toUrl(endpoint)));
  const endpoints = running.map((endpoint, at) => {
    const url = toUrl(endpoint);
    return faults?.proxy(at).endpoint.replace("http:", new URL(url).protocol) ?? url;
  });
  const namespace = `litecd-test/${crypto.randomUUID()}/`;
  const clients = new Clients({ ...options.access, endpoints, namespace });
  try {
    await clients.make({}).ready({ timeoutMs: readyMsMax });
  } catch (error) {
    await clients.close();
    await faults?.close();
    throw error;
  }
  const removeKeys = async (): Promise<void> => {
    faults?.heal();
    await using client = createClient({ ...options.access, endpoints });
    // Leases are left to expire.
    await client.delete({ prefix: namespace });
  };
  const server: TestServer = {
    endpoint: new URL(endpoints[0] ?? "").host,
    endpoints,
    members: [],
    tls: undefined,
    auth: undefined,
    fault: faults ?? noFaults,
    client: (own = {}) => clients.make(own),
    advanceTime: () =>
      Promise.reject(
        new TypeError(
          "advanceTime() cannot move the clock of an existing server: use startTestServer() without endpoint",
        ),
      ),
    apply: (...args) => apply(server, args),
    reset: removeKeys,
    close: async () => {
      await clients.close();
      try {
        await removeKeys();
      } finally {
        // Close the proxies even if etcd is unreachable, or they would keep the process alive.
        await faults?.close();
      }
    },
    [Symbol.asyncDispose]: () => server.close(),
  };
  return server;
}

/** Timeout for the first response from an existing etcd. */
const readyMsMax = 5_000;

/** Adds `http://` to an endpoint that has no scheme, as the SDK does. */
function toUrl(endpoint: string): string {
  return endpoint.includes("://") ? endpoint : `http://${endpoint}`;
}

/** Tracks the clients created for a test, so that closing the test server also closes them. */
class Clients {
  private readonly defaults: ClientOptions;
  private readonly made = new Set<EtcdClient>();

  constructor(defaults: ClientOptions) {
    this.defaults = defaults;
  }

  make(own: Partial<ClientOptions>): EtcdClient {
    const client = createClient({ ...this.defaults, ...own });
    this.made.add(client);
    return client;
  }

  async close(): Promise<void> {
    await Promise.all([...this.made].map((client) => client.close()));
    this.made.clear();
  }
}
