/** Config files: words that YAML takes for numbers, keys of etcd's sample, misspelt keys. */
import { describe, expect, it } from "vitest";
import { etcdSample } from "./etcd-sample.js";
import { configOf, errorOf, file, parse, warningsOf } from "./parse.js";

const line = "--config-file c.yaml";

describe("text that YAML takes for something else", () => {
  it.each([
    ["1e3", "1000"],
    ["5e10", "50000000000"],
    ["0123", "83"],
    ["0x1F", "31"],
    ["0b11", "3"],
    ["1_000", "1000"],
    [".5", "0.5"],
    ["1.10", "1.1"],
    ["+5", "5"],
    ["-.inf", "-Infinity"],
    [".NaN", "NaN"],
    ["12345678901234567890", "12345678901234567000"],
  ])("is refused when it would become other text: %s", (written, before) => {
    for (const key of ["name", "initial-cluster-token", "data-dir", "host-whitelist", "discovery-srv"]) {
      expect(parse(line, file(`${key}: ${written}`))).toEqual({
        kind: "error",
        exitCode: 1,
        message: `${key}: ${written} in the config file is a number in YAML, and text has to be in quotes: ${key}: "${written}"`,
        warnings: [
          {
            message: expect.stringMatching(/^litecd 0\.1\.0 took a number/) as string,
            fields: { written: `${key}: ${written}`, keeps: `${key}: "${before}"` },
          },
        ],
      });
    }
    expect(configOf(line, file(`name: "${written}"`)).name).toBe(written);
  });

  it.each(["yes", "no", "on", "Off", "true", "FALSE", "y"])("is refused as a boolean: %s", (written) => {
    expect(errorOf(line, file(`name: ${written}`))).toBe(
      `1 name: ${written} in the config file is a boolean in YAML, and text has to be in quotes: name: "${written}"`,
    );
  });

  it("is refused in lists, in sections, behind aliases and in JSON", () => {
    expect(errorOf(line, file("log-outputs: [stdout, 1e3]"))).toContain(': log-outputs: ["stdout","1e3"]');
    expect(errorOf(line, file("peer-transport-security: {allowed-cn: [0x10]}"))).toContain('allowed-cn: ["0x10"]');
    expect(errorOf(line, file("max-txn-ops: &many 1e3\nname: *many"))).toContain('name: "1e3"');
    expect(errorOf(line, file('{"name": 1e3}'))).toContain('name: "1e3"');
  });

  it("is answered with what the option takes if quotes would not help", () => {
    expect(errorOf(line, file("log-level: yes"))).toMatch(/^1 log-level: yes in the config file must be one of "info"/);
    expect(errorOf(line, file("tls-min-version: 1.20"))).toMatch(
      /^1 tls-min-version: 1\.20 .* must be one of "TLS1\.2"/,
    );
    expect(errorOf(line, file("listen-client-urls: [1e3]"))).toMatch(/ holds "1e3", which is no URL$/);
  });

  it("does not get into the log if it is a password", () => {
    const complaint = errorOf(line, file("discovery-config: {client: {auth: {password: 1e3}}}"));
    expect(complaint).toMatch(/^1 discovery-config\.client\.auth\.password: \.\.\. .* has to be in quotes$/);
  });

  it("stays what it is if it is the same as text", () => {
    const config = configOf(line, file("name: 5\ninitial-cluster-token: 1.5\nhost-whitelist: 12:30"));
    expect(config).toMatchObject({ name: "5", initialClusterToken: "1.5", hostWhitelist: ["12:30"] });
  });

  it("is a number where a number is wanted", () => {
    const content = "max-txn-ops: 0x10\nquota-backend-bytes: 1e9\nmax-request-bytes: 1_000\nheartbeat-interval: 0100";
    expect(configOf(line, file(content))).toMatchObject({
      maxTxnOps: 16,
      quotaBackendBytes: 1e9,
      maxRequestBytes: 1000,
      heartbeatIntervalMs: 64,
    });
  });
});

describe("etcd's own sample of a config file", () => {
  it("starts a member, and what has no meaning here is named", () => {
    expect(configOf(line, file(etcdSample))).toMatchObject({
      name: "default",
      dataDir: "default.etcd",
      strictReconfigCheck: false,
      autoCompaction: { kind: "periodic", retentionMs: 3_600_000 },
    });
    const without = "this key has no meaning here";
    expect(warningsOf(line, file(etcdSample))).toEqual([
      `${without}: proxy`,
      `${without}: proxy-failure-wait`,
      `${without}: proxy-refresh-interval`,
      `${without}: proxy-dial-timeout`,
      `${without}: proxy-write-timeout`,
      `${without}: proxy-read-timeout`,
      "this flag has no meaning here and is ignored: --max-snapshots",
      "this flag has no meaning here and is ignored: --max-wals",
      "this flag has no meaning here and is ignored: --discovery-fallback",
    ]);
  });
});

describe("a misspelt key", () => {
  it.each([
    ["nmae: a", "nmae name"],
    ["listen_client_urls: http://127.0.0.1:1", "listen_client_urls listen-client-urls"],
    ["initial_advertise_peer_urls: http://127.0.0.1:1", "initial_advertise_peer_urls initial-advertise-peer-urls"],
    ["dataDir: d", "dataDir data-dir"],
    ["client-transport-securty: {auto-tls: true}", "client-transport-securty client-transport-security"],
    ["peer-transport-security: {cert-fil: c}", "peer-transport-security.cert-fil peer-transport-security.cert-file"],
    ["something-else: 1", "something-else"],
  ])("is a warning with the nearest one, and the member starts: %s", (content, names) => {
    expect(warningsOf(line, file(content))).toEqual([`unrecognized key in the config file: ${names}`]);
  });
});

describe("line breaks", () => {
  const lines = ["# first member", "name: infra1", "client-transport-security:", "  auto-tls: true", "data-dir: d", ""];

  it.each(["\r", "\r\n", "\r\r\n", "\u0085", "\u2028", "\u2029"])("%j is read like a line feed", (lineBreak) => {
    expect(parse(line, file(lines.join(lineBreak)))).toEqual(parse(line, file(lines.join("\n"))));
    expect(configOf(line, file(lines.join(lineBreak))).name).toBe("infra1");
  });
});

describe("an empty file", () => {
  it("gives the defaults with a warning", () => {
    expect(warningsOf(line, file("\n"))).toEqual([expect.stringContaining("the config file is empty")]);
  });
});
