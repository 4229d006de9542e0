/** Initial members that find each other through another cluster, using etcd's v3 discovery protocol. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { createClient, type EtcdClient } from "../../../src/client/index.js";
import { systemClock } from "../../../src/runtime/clock.js";
import { createLogger } from "../../../src/runtime/logger.js";
import { computeMemberId } from "../../../src/server/config/bootstrap-checks.js";
import type { ServerConfig } from "../../../src/server/config/config.js";
import { resolveInitialCluster } from "../../../src/server/discovery/initial-members.js";
import { startTestServer } from "../../../src/server/testing/index.js";
import { freePort } from "../../support/free-ports.js";
import { startRealEtcd } from "../../support/real-etcd.js";
import { configOf } from "../config/parse.js";

interface Service extends AsyncDisposable {
  readonly endpoint: string;
}

interface InitialMember {
  readonly name: string;
  readonly url: string;
  readonly flags?: string;
}

/** Starts discovery for a member with these flags, and collects its log. */
function discover({ name, url, flags = "" }: InitialMember, service: string, signal = new AbortController().signal) {
  const own = `--name ${name} --initial-advertise-peer-urls ${url}`;
  const log: string[] = [];
  const write = (line: string): void => void log.push(line);
  const logger = createLogger({ level: "info", format: "json", write, now: () => new Date() });
  const config = configOf(`${own} ${service} ${flags}`);
  return { config: resolveInitialCluster(config, { logger, clock: systemClock, signal }), log };
}

const discoveryFlags = (endpoint: string, token: string): string =>
  `--discovery-endpoints ${endpoint} --discovery-token ${token}`;
const summary = ({ initialCluster }: ServerConfig): string[] =>
  initialCluster.map(({ name, peerUrls }) => `${name}=${peerUrls.join("+")}`);

describe.each([
  ["litecd", () => startTestServer()],
  ["a real etcd", () => startRealEtcd()],
] as const)("discovery through %s", (_name, start: () => Promise<Service>) => {
  let service: Service;
  let client: EtcdClient;

  beforeAll(async () => {
    service = await start();
    client = createClient({ endpoints: service.endpoint });
  });

  afterAll(async () => {
    await client?.close();
    await service?.[Symbol.asyncDispose]();
  });

  async function cluster(token: string, size: string | undefined): Promise<string> {
    if (size !== undefined) await client.put(`/_etcd/registry/${token}/_config/size`, size);
    return discoveryFlags(service.endpoint, token);
  }

  it("makes initial members wait for each other, and gives all of them the same cluster", async () => {
    const flags = await cluster("three", "3");
    const waiting = ["a", "b"].map((name, index) => discover({ name, url: `http://h:${index + 1}` }, flags));
    await expect.poll(() => waiting.every(({ log }) => log.join("").includes("waiting for peers"))).toBe(true);
    // Register the third member in the format that etcd writes.
    const urls = ["http://h:3", "http://h:4"];
    const member = urls.map((url) => `c=${url}`).join(",");
    await client.put(`/_etcd/registry/three/members/${computeMemberId(urls, "three").toString(16)}`, member);
    const configs = await Promise.all(waiting.map(({ config }) => config));
    const [first] = configs.map(summary);
    expect(first?.toSorted()).toEqual(["a=http://h:1", "b=http://h:2", "c=http://h:3+http://h:4"]);
    expect(configs.map(summary)).toEqual([first, first]);
    expect(configs.map(({ initialClusterToken }) => initialClusterToken)).toEqual(["three", "three"]);
    const own = await client.get(
      `/_etcd/registry/three/members/${computeMemberId(["http://h:1"], "three").toString(16)}`,
    );
    expect(own?.value).toBe("a=http://h:1");
  });

  it("rejects a new member when the cluster is full, but accepts one that is already registered", async () => {
    const flags = await cluster("one", "1");
    expect(summary(await discover({ name: "a", url: "http://h:1" }, flags).config)).toEqual(["a=http://h:1"]);
    await expect(discover({ name: "b", url: "http://h:2" }, flags).config).rejects.toThrow(
      /^discovery: cluster is full/,
    );
    expect(summary(await discover({ name: "a", url: "http://h:1" }, flags).config)).toEqual(["a=http://h:1"]);
    expect(await client.count({ prefix: "/_etcd/registry/one/members/" })).toBe(1);
  });

  it("requires a valid size key", async () => {
    const candidate = { name: "a", url: "http://h:1" };
    await expect(discover(candidate, await cluster("none", undefined)).config).rejects.toThrow(
      /^discovery: size key not found: .*\/_etcd\/registry\/none\/_config\/size/,
    );
    for (const size of ["0", "-1", "three", ""]) {
      await expect(discover(candidate, await cluster("bad", size)).config).rejects.toThrow(
        /^discovery: size key is bad/,
      );
    }
  });

  it("rejects a second member with the same name", async () => {
    const flags = await cluster("twins", "2");
    const abort = new AbortController();
    const first = discover({ name: "same", url: "http://h:1" }, flags, abort.signal);
    await expect.poll(() => first.log.join("")).toContain("waiting for peers");
    await expect(discover({ name: "same", url: "http://h:2" }, flags).config).rejects.toThrow(
      /^discovery: same=http:\/\/h:1 has registered with the same name/,
    );
    abort.abort(new Error("shutting down"));
    await expect(first.config).rejects.toThrow("shutting down");
  });
});

describe("a discovery service", () => {
  it("is retried while it is unreachable, until the member is stopped", async () => {
    const abort = new AbortController();
    const flags = "--discovery-dial-timeout 50ms --discovery-request-timeout 50ms";
    const endpoint = `http://127.0.0.1:${await freePort()}`;
    const candidate = discover({ name: "a", url: "http://h:1", flags }, discoveryFlags(endpoint, "t"), abort.signal);
    await expect.poll(() => candidate.log.join("")).toContain("retry connecting to discovery service");
    abort.abort(new Error("shutting down"));
    await expect(candidate.config).rejects.toThrow("shutting down");
  });

  it("with authentication accepts --discovery-user, and a wrong password fails startup", async () => {
    await using service = await startTestServer({ auth: true });
    await using client = service.client();
    await client.put("/_etcd/registry/t/_config/size", "1");
    const flags = discoveryFlags(service.endpoint, "t");
    const candidate = { name: "a", url: "http://h:1" };
    const authenticated = discover({ ...candidate, flags: "--discovery-user root:root" }, flags);
    expect(summary(await authenticated.config)).toEqual(["a=http://h:1"]);
    const wrongPassword = discover({ ...candidate, flags: "--discovery-user root --discovery-password guess" }, flags);
    await expect(wrongPassword.config).rejects.toMatchObject({ name: "DiscoveryFailed" });
    expect(wrongPassword.log.join("")).not.toContain("guess");
  });

  it("cannot be used to join an existing cluster", async () => {
    const joiner = discover(
      { name: "a", url: "http://h:1", flags: "--initial-cluster-state existing" },
      discoveryFlags("h:1", "t"),
    );
    await expect(joiner.config).rejects.toThrow("discovery should not be set when joining existing initial cluster");
  });
});
