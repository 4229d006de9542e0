/** Names in certificates, and the check that a peer connects from an address that its certificate covers. */
import { execFileSync } from "node:child_process";
import { X509Certificate } from "node:crypto";
import { buildSync } from "esbuild";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { AddressCheck, type NameService, systemNames } from "../../../src/serving/tls/address-check.js";
import {
  checkNameRule,
  getAlternativeNames,
  getCommonName,
  isValidForHost,
  walkChain,
} from "../../../src/serving/tls/certificate-names.js";
import { type CertificateOptions, TestCa } from "../../support/certificates.js";

let issuer: TestCa;

beforeAll(async () => {
  issuer = await TestCa.create("namer");
});

afterAll(() => issuer.remove());

async function certificate(options: CertificateOptions): Promise<X509Certificate> {
  return new X509Certificate((await issuer.issue(options)).cert);
}

describe("a common name", () => {
  it("can be read before anything else has loaded node:tls, without breaking that module", async () => {
    const contents = `
      import { X509Certificate } from "node:crypto";
      import { getCommonName } from "./src/serving/tls/certificate-names.js";
      getCommonName(new X509Certificate(process.env.CERTIFICATE));
      console.log(typeof require("node:tls").createSecureContext);`;
    const stdin = { contents, resolveDir: process.cwd() };
    const input = buildSync({ stdin, bundle: true, platform: "node", write: false }).outputFiles[0]?.text;
    const env = { CERTIFICATE: (await certificate({ commonName: "alice" })).toString() };
    expect(execFileSync(process.execPath, { input, env, encoding: "utf8" })).toBe("function\n");
  });

  it("is the certificate's last CN, or undefined if it has none", async () => {
    expect(getCommonName(await certificate({ commonName: "alice" }))).toBe("alice");
    expect(getCommonName(await certificate({ commonName: "alice, CN=bob" }))).toBe("bob");
    expect(getCommonName(await certificate({}))).toBeUndefined();
  });

  it("cannot be spoofed with escaped separators", async () => {
    expect(getCommonName(await certificate({ commonName: "mallory\\, CN\\=root" }))).toBe("mallory, CN=root");
    expect(getCommonName(await certificate({ commonName: "mallory\\0ACN=root" }))).not.toBe("root");
  });
});

describe("a name rule", () => {
  it("matches common names exactly", async () => {
    const rule = { kind: "commonNames", names: ["alice", "carol"] } as const;
    expect(checkNameRule(await certificate({ commonName: "carol" }), rule)).toBeUndefined();
    for (const commonName of ["bob", "Alice", "alice "]) {
      expect(
        checkNameRule(await certificate({ commonName: commonName.trim() === "alice" ? "alicea" : commonName }), rule),
      ).toBe("client certificate authentication failed");
    }
    expect(checkNameRule(await certificate({}), rule)).toBe("client certificate authentication failed");
  });

  it("matches host names, including wildcards, and ignores the common name", async () => {
    const rule = { kind: "hostnames", names: ["m1.example.com", "10.0.0.1"] } as const;
    const allowed = async (commonName: string, names: readonly string[]) =>
      checkNameRule(await certificate({ commonName, names }), rule) === undefined;
    expect(await allowed("x", ["DNS:m1.example.com"])).toBe(true);
    expect(await allowed("x", ["DNS:*.example.com"])).toBe(true);
    expect(await allowed("x", ["IP:10.0.0.1"])).toBe(true);
    expect(await allowed("m1.example.com", ["DNS:m2.example.com"])).toBe(false);
    expect(await allowed("m1.example.com", [])).toBe(false);
    expect(await allowed("x", ["DNS:m*.example.com"])).toBe(false);
    expect(await allowed("x", ["DNS:10.0.0.1"])).toBe(false);
  });

  it("of kind any accepts every certificate", async () => {
    expect(checkNameRule(await certificate({}), { kind: "any" })).toBeUndefined();
  });
});

describe("alternative names", () => {
  it("are parsed into DNS names and IP addresses", async () => {
    const names = ["DNS:a.example", "IP:10.0.0.1", "DNS:*.b.example", "IP:::1"];
    expect(getAlternativeNames(await certificate({ names }))).toEqual({
      dnsNames: ["a.example", "*.b.example"],
      addresses: ["10.0.0.1", "0:0:0:0:0:0:0:1"],
    });
    expect(getAlternativeNames(await certificate({ names: [] }))).toEqual({ dnsNames: [], addresses: [] });
  });

  it("are not split at a comma inside a name", async () => {
    const crafted = await certificate({ names: ["DNS:a, IP Address:127.0.0.1", 'DNS:b", DNS:c'] });
    expect(getAlternativeNames(crafted)).toEqual({
      dnsNames: ["a, IP Address:127.0.0.1", 'b", DNS:c'],
      addresses: [],
    });
    expect(isValidForHost(crafted, "127.0.0.1")).toBe(false);
  });
});

describe("a chain", () => {
  it("ends at a self-signed certificate", async () => {
    const selfSigned = new X509Certificate(issuer.ca);
    expect([...walkChain(selfSigned)]).toHaveLength(1);
  });
});

describe("the peer address check", () => {
  const known: NameService = {
    reverse: (address) =>
      address === "10.0.0.7"
        ? Promise.resolve(["M7.example.com.", "other.example.org"])
        : Promise.reject(new Error("not found")),
    addresses: (name) =>
      name === "m8.example.com" ? Promise.resolve(["10.0.0.8", "fd00::8"]) : Promise.reject(new Error("not found")),
  };
  it.each<[readonly string[], string, boolean]>([
    [[], "192.0.2.1", true],
    [["IP:10.0.0.7"], "10.0.0.7", true],
    [["IP:10.0.0.7"], "::ffff:10.0.0.7", true],
    [["IP:10.0.0.7"], "10.0.0.6", false],
    [["IP:fd00::8"], "fd00::8", true],
    [["DNS:m7.example.com"], "10.0.0.7", true],
    [["DNS:*.example.com"], "10.0.0.7", true],
    [["DNS:*.example.net"], "10.0.0.7", false],
    [["DNS:m8.example.com"], "10.0.0.8", true],
    [["DNS:m8.example.com"], "fd00::8", true],
    [["DNS:m8.example.com"], "10.0.0.9", false],
    [["DNS:*.example.com"], "10.0.0.8", false],
    [["IP:10.0.0.1", "DNS:m8.example.com"], "10.0.0.8", true],
    [["IP:10.0.0.1", "DNS:m9.example.com"], "10.0.0.8", false],
  ])("with a certificate for %j, accepts %s: %s", async (names, address, isAllowed) => {
    const problem = await new AddressCheck(known).problem(await certificate({ names }), address);
    expect(problem === undefined).toBe(isAllowed);
    if (!isAllowed) expect(problem).toContain(`but the peer connected from ${address}`);
  });

  it("works with the system resolver", async () => {
    expect(
      await new AddressCheck(systemNames).problem(await certificate({ names: ["DNS:localhost"] }), "127.0.0.1"),
    ).toBeUndefined();
    const nowhere = await certificate({ names: ["DNS:nowhere.invalid"] });
    expect(await new AddressCheck(systemNames).problem(nowhere, "127.0.0.1")).toBeDefined();
  });
});

/** A timer that fires once all settled promises have run. */
function after(_delayMs: number, callback: () => void): () => void {
  const immediate = setImmediate(callback);
  return () => clearImmediate(immediate);
}

/** Returns an address check whose resolver responds only for the names in `hosts`, and the list of its lookups. */
function checkResolvingOnly(hosts: Record<string, string>) {
  const queried: string[] = [];
  const resolveName = (subject: string): Promise<readonly string[]> => {
    queried.push(subject);
    const found = hosts[subject];
    return found === undefined ? new Promise(() => undefined) : Promise.resolve([found]);
  };
  return { queried, check: new AddressCheck({ reverse: resolveName, addresses: resolveName }, { after }) };
}

describe("the address check with an unresponsive name server", () => {
  const address = "10.0.0.8";

  it.each([
    { names: ["DNS:good", "DNS:silent"], lookups: ["good"] },
    { names: ["DNS:silent", "DNS:good", "DNS:later"], lookups: ["silent", "good"] },
  ])("accepts $names at the first match", async ({ names, lookups }) => {
    const { queried, check } = checkResolvingOnly({ good: address });
    expect(await check.problem(await certificate({ names }), address)).toBeUndefined();
    expect(queried).toEqual(lookups);
  });

  it("accepts a wildcard by the reverse lookup", async () => {
    const { check } = checkResolvingOnly({ [address]: "m8.example.com" });
    const wildcard = await certificate({ names: ["DNS:silent", "DNS:*.example.com"] });
    expect(await check.problem(wildcard, address)).toBeUndefined();
  });

  it("shares pending lookups, and begins with the name that matched last time", async () => {
    const { queried, check } = checkResolvingOnly({ good: address });
    const peer = await certificate({ names: ["DNS:silent", "DNS:good"] });
    await Promise.all([check.problem(peer, address), check.problem(peer, address)]);
    expect(queried.filter((name) => name === "silent")).toHaveLength(1);
    queried.length = 0;
    await check.problem(await certificate({ names: ["DNS:other", "DNS:good"] }), address);
    expect(queried).toEqual(["good"]);
  });

  it("refuses a name that matched before and has moved", async () => {
    const hosts = { good: address, [address]: "unrelated" };
    const { check } = checkResolvingOnly(hosts);
    const peer = await certificate({ names: ["DNS:good"] });
    expect(await check.problem(peer, address)).toBeUndefined();
    hosts.good = "10.0.0.9";
    expect(await check.problem(peer, address)).toContain(`connected from ${address}`);
  });
});
