/** URLs with an IPv6 zone ID, as link-local addresses require: listening, advertising and connecting. */
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { networkInterfaces, tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { createClient } from "../../src/client/index.js";
import { silentLogger } from "../../src/runtime/logger.js";
import { parsePeerUrl } from "../../src/server/peer/client-connection.js";
import { startServerWith } from "../../src/server/server.js";
import { configOf } from "./config/parse.js";

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "litecd-zones-"));
});
afterEach(() => rmSync(directory, { recursive: true, force: true }));

function onFatal(error: unknown): void {
  throw error;
}

const urlFlags = [
  "listen-client-urls",
  "advertise-client-urls",
  "listen-peer-urls",
  "initial-advertise-peer-urls",
  "listen-metrics-urls",
];

/** One of this machine's IPv6 addresses with its zone ID, in URL syntax. */
const zoned = Object.entries(networkInterfaces()).flatMap(([name, addresses = []]) =>
  addresses.filter(({ family }) => family === "IPv6").map(({ address }) => `[${address}%25${name}]`),
)[0];

describe("an address with a zone", () => {
  it.skipIf(zoned === undefined).each(["http", "https"])("is accepted by every URL flag, for %s", async (scheme) => {
    const url = `${scheme}://${zoned}:0`;
    const flags = urlFlags.map((flag) => `--${flag}=${url}`);
    const selfSigned = scheme === "https" ? "--auto-tls --peer-auto-tls" : "";
    const config = configOf(
      `${flags.join(" ")} ${selfSigned} --initial-cluster=default=${url} --data-dir=${directory}`,
    );
    const server = await startServerWith({ config, logger: silentLogger, onFatal }, "inline");
    try {
      const tls = { ca: scheme === "https" ? readFileSync(join(directory, "fixtures/client/cert.pem")) : undefined };
      const [endpoint = ""] = server.clientUrls;
      expect(endpoint).toMatch(/%25\w+\]:[1-9]/);
      await using client = createClient({
        endpoints: [endpoint],
        ...(tls.ca === undefined ? {} : { tls: { ca: tls.ca } }),
      });
      await client.put("k", "v");
      expect((await client.cluster.members())[0]?.clientUrls).toEqual([endpoint]);
    } finally {
      await server.close();
    }
  });

  it("is dialed with the zone, but its certificate is verified against the bare address", () => {
    expect(parsePeerUrl("https://[fe80::1%25eth0]:2380")).toMatchObject({
      secure: true,
      address: { host: "fe80::1%eth0", port: 2380 },
      name: "fe80::1",
    });
  });
});
