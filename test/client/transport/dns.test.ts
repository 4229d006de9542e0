/** DNS resolution: members that change their address, and SRV lookups through search domains. */
import { promises as dns } from "node:dns";
import { afterAll, afterEach, describe, expect, it, vi } from "vitest";
import { candidateNames, parseResolvConf } from "../../../src/base/net/srv-records.js";
import { startDnsStub } from "../../support/network/dns-stub.js";
import { startGrpcStub } from "../../support/network/grpc-stub.js";
import { hourMs } from "../../support/timing.js";

vi.mock("node:fs/promises", async (original) => ({
  ...(await original<object>()),
  readFile: async () => "search nowhere.test house.test\n",
}));
afterEach(() => void vi.restoreAllMocks());
// Test files share the module cache. A module that is already loaded would not see the mock, and the next test file must not see it.
vi.resetModules();
const { createClient, discover } = await import("../../../src/client/index.js");
const { systemNameService } = await import("../../../src/base/net/dns-lookup.js");
afterAll(() => void vi.resetModules());

it("reconnects to a member at a new address as soon as DNS returns that address", async () => {
  let address = "127.0.0.1";
  const lookup = vi.spyOn(dns, "lookup");
  lookup.mockImplementation((async () => [{ address, family: 4 }]) as unknown as typeof dns.lookup);
  const before = await startGrpcStub();
  const port = Number(new URL(before.endpoint).port);
  await using client = createClient({ endpoints: `http://member.test:${port}` });
  await client.get("x");
  await before[Symbol.asyncDispose]();
  await using _ = await startGrpcStub({ at: { host: "127.0.0.2", port } });
  const lookupsBefore = lookup.mock.calls.length;
  const waiting = client.get("x", { timeoutMs: 15_000 });
  // A new lookup shows that the client has detected the failure of the old address.
  await expect.poll(() => lookup.mock.calls.length).toBeGreaterThan(lookupsBefore);
  address = "127.0.0.2";
  await waiting;
});

describe("an SRV lookup of a short name", () => {
  const url = "https://127.0.0.1:1";

  it("tries the search domains, in both the client and the server", async () => {
    const target = { target: "127.0.0.1", port: 1 };
    await using names = await startDnsStub(new Map([["_etcd-client-ssl._tcp.corp.house.test", [target]]]));
    expect(await discover("corp")).toEqual([url]);
    const addresses = await systemNameService.services("_etcd-client-ssl._tcp.corp");
    expect(addresses).toEqual([{ host: "127.0.0.1", port: 1 }]);
    expect(names.queries.slice(-3)).toEqual(
      ["", ".nowhere.test", ".house.test"].map((domain) => `_etcd-client-ssl._tcp.corp${domain}`),
    );
    await using client = createClient({ endpoints: "etcd+srv://corp", timeoutMs: hourMs });
    client.get("x").catch(() => undefined);
    await expect.poll(() => client.endpoints).toEqual([url]);
  });

  it("reports the short name in the error if no record exists", async () => {
    await using _ = await startDnsStub(new Map());
    await expect(discover("corp")).rejects.toThrow("querySrv ENOTFOUND _etcd-client-ssl._tcp.corp;");
  });
});

describe("resolv.conf", () => {
  it.each([
    ["search a.test b.test.\noptions ndots:5 timeout:1", ["a.test", "b.test"], 5],
    ["search a.test\ndomain b.test\n# search c.test", ["b.test"], 1],
    ["nameserver 127.0.0.1", ["house.test"], 1],
  ])("%j", (text, searchDomains, dotsMin) => {
    expect(parseResolvConf(text, "host.house.test")).toEqual({ searchDomains, dotsMin });
  });

  it("determines the order in which names are tried", () => {
    const searchDomains = ["a.test"];
    expect(candidateNames("x.y", { searchDomains, dotsMin: 1 })).toEqual(["x.y", "x.y.a.test"]);
    expect(candidateNames("x.y", { searchDomains, dotsMin: 5 })).toEqual(["x.y.a.test", "x.y"]);
    expect(candidateNames("x.y.", { searchDomains, dotsMin: 5 })).toEqual(["x.y."]);
  });
});
