/** Tests `--discovery-srv`: the DNS queries, the selected endpoints, and the certificates that they need. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { discoverEndpoints } from "../../../src/admin/connection/endpoints.js";
import { type Captured, litectl } from "../../cli/captured.js";
import { withoutLogs } from "../../cli/etcdctl.js";
import { serverTargets } from "../../cli/servers.js";
import { TestCa } from "../../support/certificates.js";
import { Member } from "../../support/member.js";
import { type DnsStub, type Srv, startDnsStub } from "../../support/network/dns-stub.js";

const found = { exitCode: 0, stdout: "k\nv\n", stderr: "" };
const deadline = { exitCode: 1, stdout: "", stderr: "Error: context deadline exceeded\n" };

function at({ endpoint }: Member): Srv {
  return { target: "127.0.0.1", port: Number(endpoint.split(":")[1]) };
}

function get(flags: readonly string[], env: Readonly<Record<string, string>> = {}): Promise<Captured> {
  return litectl(["get", "k", "--command-timeout", "5s", ...flags], env);
}

describe.each(serverTargets)("DNS discovery of $name", ({ program }) => {
  describe("with and without TLS", () => {
    let issuer: TestCa;
    let names: DnsStub;
    let plain: Member;
    /** Has a certificate for 127.0.0.1 and the domain good.test. */
    let secure: Member;
    const zone = new Map<string, readonly Srv[] | "broken">();

    beforeAll(async () => {
      issuer = await TestCa.create("discovered CA");
      const { certFile, keyFile } = await issuer.issue({ names: ["IP:127.0.0.1", "DNS:good.test"] });
      const tls = [`--cert-file=${certFile}`, `--key-file=${keyFile}`];
      plain = await Member.create(program, ["--unsafe-no-fsync"]);
      secure = await Member.create(program, ["--unsafe-no-fsync", ...tls], "https");
      await Promise.all([plain.start(), secure.start()]);
      for (const [member, scheme] of [
        [plain, "http"],
        [secure, "https"],
      ] as const) {
        const put = ["put", "k", "v", "--endpoints", `${scheme}://${member.endpoint}`, "--cacert", issuer.caFile];
        expect(await litectl(put)).toMatchObject({ exitCode: 0 });
      }
      for (const domain of ["good.test", "bad.test"]) {
        zone.set(`_etcd-client-ssl._tcp.${domain}`, [at(secure)]);
        zone.set(`_etcd-client-ssl-blue._tcp.${domain}`, [at(secure)]);
      }
      zone.set("_etcd-client._tcp.plain.test", [at(plain)]);
      zone.set("_etcd-client-blue._tcp.named.test", [at(plain)]);
      zone.set("_etcd-client._tcp.named.test", [{ target: "localhost", port: 1 }]);
      zone.set("_etcd-client-ssl._tcp.both.test", [at(secure)]);
      zone.set("_etcd-client._tcp.both.test", [{ target: "localhost", port: 1 }]);
      zone.set("_etcd-client-ssl._tcp.none.test", [{ target: ".", port: 0 }]);
      zone.set("_etcd-client._tcp.none.test", []);
      zone.set("_etcd-client-ssl._tcp.broken.test", "broken");
      zone.set("_etcd-client._tcp.ordered.test", [
        { target: "c.invalid", port: 3, priority: 2 },
        { target: "b.invalid", port: 2, priority: 1, weight: 1 },
        { target: "a.invalid", port: 1, priority: 1, weight: 9 },
      ]);
      names = await startDnsStub(zone);
    });
    afterAll(async () => {
      await names[Symbol.asyncDispose]();
      await Promise.all([plain.dispose(), secure.dispose()]);
      issuer.remove();
    });

    const ca = (): readonly string[] => ["--cacert", issuer.caFile];

    it("queries the TLS and plaintext records, and uses the result instead of --endpoints", async () => {
      const before = names.queries.length;
      expect(await get(["-d", "plain.test", "--endpoints", "127.0.0.1:1"])).toEqual(found);
      // Ignore queries caused by this machine's DNS search domains.
      const queried = names.queries.slice(before).filter((name) => name.endsWith(".plain.test"));
      expect(queried.toSorted()).toEqual(["_etcd-client-ssl._tcp.plain.test", "_etcd-client._tcp.plain.test"]);
      expect(await get(["--discovery-srv", "good.test", ...ca()])).toEqual(found);
      expect(await get([], { ETCDCTL_DISCOVERY_SRV: "plain.test" })).toEqual(found);
    });

    it("queries the service named by --discovery-srv-name", async () => {
      expect(await get(["-d", "named.test", "--discovery-srv-name", "blue"])).toEqual(found);
      const env = { ETCDCTL_DISCOVERY_SRV: "named.test", ETCDCTL_DISCOVERY_SRV_NAME: "blue" };
      expect(await get([], env)).toEqual(found);
    });

    it("also works for commands that query each endpoint separately", async () => {
      const { stdout } = await litectl(["endpoint", "health", "-d", "plain.test"]);
      expect(stdout).toMatch(/^http:\/\/127\.0\.0\.1:\d+ is healthy/);
    });

    it("verifies the TLS certificate of a discovered target", async () => {
      const noRootsEnv = { SSL_CERT_FILE: issuer.write("none.pem", "") };
      const untrusted = await get(["-d", "good.test"], noRootsEnv);
      expect(withoutLogs(untrusted)).toEqual(deadline);
      expect(untrusted.stderr).toContain("was not issued by a CA in");
      zone.set("_etcd-client-ssl._tcp.renamed.test", [{ ...at(secure), target: "localhost" }]);
      const renamed = await get(["-d", "renamed.test", ...ca()]);
      expect(withoutLogs(renamed)).toEqual(deadline);
      expect(renamed.stderr).toContain("is not valid for localhost, only for IP Address:127.0.0.1, DNS:good.test");
    });

    it("accepts only TLS endpoints with a certificate for the domain if --insecure-discovery=false", async () => {
      const strict = [...ca(), "--insecure-discovery=false"];
      const { exitCode, stdout, stderr } = await get(["-d", "both.test", ...strict]);
      expect({ exitCode, stdout }).toEqual({ exitCode: 1, stdout: "" });
      expect(stderr).toMatch(/^ignoring discovered insecure endpoint "http:\/\/localhost\.:1"\n/);
      expect(stderr).toContain("is not valid for both.test, only for");
      expect(await get(["-d", "good.test", ...strict])).toEqual(found);
      const foreign = await get(["-d", "bad.test", ...strict]);
      expect(withoutLogs(foreign)).toEqual(deadline);
      expect(foreign.stderr).toContain("is not valid for bad.test, only for");
    });

    it("falls back to --endpoints, with TLS, if all discovered endpoints are insecure", async () => {
      const argv = ["-d", "plain.test", "--insecure-discovery=false", "--endpoints", secure.endpoint, ...ca()];
      const { stderr } = await get([...argv]);
      expect(stderr).toMatch(/^ignoring discovered insecure endpoint "http:\/\/127\.0\.0\.1\.:\d+"\n/);
      expect(stderr).toContain("is not valid for plain.test, only for");
    });

    it("reports the name, the DNS server and the error of each lookup if both fail", async () => {
      const on = `on ${names.address}`;
      for (const [domain, what] of [
        ["nowhere.test", "no such host"],
        ["broken.test", "server misbehaving"],
      ] as const) {
        const secureOne = `lookup _etcd-client-ssl._tcp.${domain} ${on}: ${what}`;
        const stderr = `Error: dns lookup errors: ${secureOne} and lookup _etcd-client._tcp.${domain} ${on}: no such host\n`;
        expect(await get(["-d", domain])).toEqual({ exitCode: 1, stdout: "", stderr });
      }
    });

    it("falls back to --endpoints if the domain declares that it has no such service", async () => {
      zone.set("_etcd-client._tcp.none.test", [{ target: ".", port: 0 }]);
      expect(await get(["-d", "none.test", "--endpoints", `http://${plain.endpoint}`])).toEqual(found);
    });

    it("orders endpoints by priority and weight", async () => {
      const flags = { "discovery-srv": "ordered.test", "discovery-srv-name": "", "insecure-discovery": true };
      const hosts = ["a.invalid:1", "b.invalid:2", "c.invalid:3"];
      expect(await discoverEndpoints(flags, async () => {})).toEqual(hosts.map((host) => `http://${host}`));
    });
  });
});
