/** Discovery of the initial members through SRV records. The error messages are those of etcd 3.5.30 for the same records. */
import { describe, expect, it } from "vitest";
import { type HostPort, LookupFailed, type NameService, systemNameService } from "../../../src/base/net/dns-lookup.js";
import { systemClock } from "../../../src/runtime/clock.js";
import { silentLogger } from "../../../src/runtime/logger.js";
import type { ServerConfig } from "../../../src/server/config/config.js";
import { resolveInitialCluster } from "../../../src/server/discovery/initial-members.js";
import { startDnsStub } from "../../support/network/dns-stub.js";
import { configOf } from "../config/parse.js";

const addresses: Readonly<Record<string, string>> = {
  "m1.test": "10.0.0.1",
  "m2.test": "10.0.0.2",
  "m3.test": "10.0.0.3",
  "10.0.0.1": "10.0.0.1",
};

function hostPorts(...urls: readonly string[]): readonly HostPort[] {
  return urls.map((url) => ({ host: url.split(":")[0] ?? "", port: Number(url.split(":")[1]) }));
}

function orLookupFailure<T>(result: T | undefined, name: string): T {
  if (result === undefined) throw new LookupFailed(`lookup ${name} on 10.0.0.9:53: no such host`);
  return result;
}

function names(records: Readonly<Record<string, readonly HostPort[]>>): NameService {
  return {
    services: async (record) => orLookupFailure(records[record], record),
    address: async (host) => orLookupFailure(addresses[host], host),
  };
}

function discover(line: string, service: NameService): Promise<ServerConfig> {
  const { signal } = new AbortController();
  return resolveInitialCluster(configOf(line), { logger: silentLogger, clock: systemClock, signal, names: service });
}

const three = names({ "_etcd-server._tcp.x.test": hostPorts("m1.test:1", "m2.test:2", "m3.test:3") });

describe("DNS discovery", () => {
  it("lists every SRV target as an initial member, and identifies this member by its address", async () => {
    for (const own of ["http://m1.test:1", "http://10.0.0.1:1"]) {
      const config = await discover(`--name a --discovery-srv x.test --initial-advertise-peer-urls ${own}`, three);
      expect(config.initialCluster).toEqual([
        { name: "a", peerUrls: ["http://m1.test:1"] },
        { name: "0", peerUrls: ["http://m2.test:2"] },
        { name: "1", peerUrls: ["http://m3.test:3"] },
      ]);
      // All initial members must use the same URL for this member.
      expect(config.initialAdvertisePeerUrls).toEqual(["http://m1.test:1"]);
    }
  });

  it("uses https for etcd-server-ssl records, and honors --discovery-srv-name", async () => {
    const service = names({ "_etcd-server-ssl-blue._tcp.x.test": hostPorts("m1.test:1", "m2.test:2") });
    const own = "--initial-advertise-peer-urls https://m2.test:2";
    const config = await discover(`--name b --discovery-srv x.test --discovery-srv-name blue ${own}`, service);
    expect(config.initialCluster.map(({ name, peerUrls }) => `${name}=${peerUrls.join()}`)).toEqual([
      "b=https://m2.test:2",
      "0=https://m1.test:1",
    ]);
  });

  it("reports both failed lookups with etcd's error message", async () => {
    const [secure, plain] = ["etcd-server-ssl", "etcd-server"].map(
      (service) =>
        `error querying DNS SRV records for _${service} lookup _${service}._tcp.no.test on 10.0.0.9:53: no such host`,
    );
    const own = "--initial-advertise-peer-urls http://m1.test:1";
    await expect(discover(`--name a --discovery-srv no.test ${own}`, three)).rejects.toMatchObject({
      name: "DiscoveryFailed",
      message: `error setting up initial cluster: ${secure}; ${plain}`,
    });
  });

  it("fails if no record resolves to this member's address", async () => {
    const unlisted = discover("--name a --discovery-srv x.test --initial-advertise-peer-urls http://m1.test:9", three);
    await expect(unlisted).rejects.toThrow(/^cannot find local etcd member "a" in SRV records: .*http:\/\/m1.test:9/);
  });

  it("fails if the record requires TLS but the member advertises a plaintext URL", async () => {
    const service = names({ "_etcd-server-ssl._tcp.x.test": hostPorts("m1.test:1") });
    const own = "--initial-advertise-peer-urls http://10.0.0.1:1";
    await expect(discover(`--name a --discovery-srv x.test ${own}`, service)).rejects.toThrow(
      "bootstrap at https://m1.test:1 from DNS for etcd-server-ssl has scheme mismatch with expected peer http://10.0.0.1:1",
    );
  });

  it("uses the system's name servers", async () => {
    const record = "_etcd-server._tcp.x.test";
    const zone = new Map([
      [
        record,
        [
          { target: "second", port: 2, priority: 5 },
          { target: "localhost", port: 1 },
        ],
      ],
    ]);
    await using stub = await startDnsStub(zone);
    expect(await systemNameService.services(record)).toEqual(hostPorts("localhost:1", "second:2"));
    expect(await systemNameService.address("localhost")).toBe("127.0.0.1");
    await expect(systemNameService.services("nobody.test")).rejects.toThrow(
      `lookup nobody.test on ${stub.address}: no such host`,
    );
  });
});

describe("a member that --initial-cluster lists by host name", () => {
  const cluster = "--name a --initial-cluster a=http://m1.test:1,b=http://m2.test:2";

  it("may advertise the address that its host name resolves to", async () => {
    const config = await discover(`${cluster} --initial-advertise-peer-urls http://10.0.0.1:1`, three);
    expect(config.initialAdvertisePeerUrls).toEqual(["http://m1.test:1"]);
  });

  it("is not matched to an entry with a different port or address", async () => {
    for (const own of ["http://10.0.0.1:2", "http://m2.test:1", "http://nowhere.test:1"]) {
      const config = await discover(`${cluster} --initial-advertise-peer-urls ${own}`, three);
      expect(config.initialAdvertisePeerUrls).toEqual([own]);
    }
  });
});
