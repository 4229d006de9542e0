/** The probes of `doctor`, `top` and the failure hints with a slow name server on the machine that runs them. */

import dns from "node:dns";
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from "vitest";
import { diagnoseConnection } from "../../src/admin/members/endpoint-probe.js";
import { withLookupTime } from "../../src/admin/members/host-lookup.js";
import { readPage } from "../../src/admin/members/http-pages.js";
import { createClient } from "../../src/client/index.js";
import { litectl } from "../cli/captured.js";
import { fakeTerminal } from "../cli/fake-terminal.js";
import { Cluster } from "../support/cluster.js";
import { litecd } from "../support/member.js";

let cluster: Cluster;
beforeAll(async () => {
  cluster = await Cluster.start({ program: litecd, size: 1, flags: ["--unsafe-no-fsync"] });
});
afterAll(() => cluster.dispose());

/** Delays every lookup of `host`, and returns the member's URL with that host. Results are cached, so each test needs its own host. */
function slowUrl(host: string, delayMs: number): string {
  const loopback = [{ address: "127.0.0.1", family: 4 }];
  const promised = vi
    .spyOn(dns.promises, "lookup")
    .mockImplementation((() => new Promise((resolve) => setTimeout(resolve, delayMs, loopback))) as never);
  // Sockets use the callback API.
  const called = vi
    .spyOn(dns, "lookup")
    .mockImplementation(((_host: string, _options: unknown, respond: (error: null, found: unknown) => void) =>
      setTimeout(() => respond(null, loopback), delayMs)) as never);
  onTestFinished(() => {
    promised.mockRestore();
    called.mockRestore();
  });
  return `http://${host}:${cluster.endpoints[0]?.split(":").at(-1)}`;
}

it("lets doctor run and name DNS, even if the lookup takes longer than a request may", async () => {
  const endpoint = slowUrl("doctor.test", 2_100);
  const { stdout, stderr } = await litectl(["doctor", "-w=json", "--command-timeout=2s", "--endpoints", endpoint]);
  expect(stderr).toBe("");
  expect(JSON.parse(stdout).findings).toContainEqual(
    expect.objectContaining({
      name: "local-dns-slow",
      what: expect.stringContaining("DNS lookup of doctor.test took"),
    }),
  );
});

it("does not count the lookup against the timeout of a page or a first call", async () => {
  const url = slowUrl("page.test", 2_100);
  expect((await readPage({ url, tls: {} }, "/version", 2_000)).text).toContain("etcdserver");
  expect(await withLookupTime(1_000, [url])).toBeGreaterThan(3_000);
});

it("names DNS in the hint for a timeout", async () => {
  fakeTerminal();
  const { stderr } = await litectl(["get", "k", "--command-timeout=100ms", "--endpoints", slowUrl("hint.test", 1_100)]);
  expect(stderr).toContain("the DNS lookup of hint.test took");
});

it("names DNS if doctor's login times out", async () => {
  const login = ["--user=root:secret", "--dial-timeout=100ms"];
  const { stderr } = await litectl(["doctor", ...login, "--endpoints", slowUrl("login.test", 1_100)]);
  expect(stderr).toContain("the DNS lookup of login.test took");
});

it("connects on a retry if every lookup takes longer than the connect timeout", async () => {
  const options = { connectTimeoutMs: 1_000, retry: { maxAttempts: 3 } };
  await using client = createClient({ ...options, endpoints: [slowUrl("retry.test", 1_100)] });
  expect(await client.count("k")).toBe(0);
});

it("names DNS if the name server does not respond", async () => {
  using _ = vi.spyOn(dns.promises, "lookup").mockRejectedValue(Object.assign(new Error(), { code: "EAI_AGAIN" }));
  expect(await diagnoseConnection("http://silent.test:2379")).toContain("the DNS lookup failed or timed out");
});
