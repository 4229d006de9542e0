/** Config files: strings that YAML reads as numbers or booleans, etcd's sample file, and misspelled keys. */
import { describe, expect, it } from "vitest";
import { etcdSample } from "./etcd-sample.js";
import { configOf, errorOf, file, parse, warningsOf } from "./parse.js";

const line = "--config-file c.yaml";

describe("an unquoted string that YAML reads as another type", () => {
  it.each([
    "1e3",
    "5e10",
    "0123",
    "0x1F",
    "0b11",
    "1_000",
    ".5",
    "1.10",
    "+5",
    "-.inf",
    ".NaN",
    "12345678901234567890",
  ])("is rejected if converting the number back would change it: %s", (written) => {
    for (const key of ["name", "initial-cluster-token", "data-dir", "host-whitelist", "discovery-srv"]) {
      expect(parse(line, file(`${key}: ${written}`))).toEqual({
        kind: "error",
        exitCode: 1,
        message: `${key}: ${written} in the config file is a number in YAML, but must be a quoted string: ${key}: "${written}"`,
      });
    }
    expect(configOf(line, file(`name: "${written}"`)).name).toBe(written);
  });

  it.each(["yes", "no", "on", "Off", "true", "FALSE", "y"])("is rejected if it is read as a boolean: %s", (written) => {
    expect(errorOf(line, file(`name: ${written}`))).toBe(
      `1 name: ${written} in the config file is a boolean in YAML, but must be a quoted string: name: "${written}"`,
    );
  });

  it("is rejected in lists, sections, aliases and JSON", () => {
    expect(errorOf(line, file("log-outputs: [stdout, 1e3]"))).toContain(': log-outputs: ["stdout","1e3"]');
    expect(errorOf(line, file("peer-transport-security: {allowed-cn: [0x10]}"))).toContain('allowed-cn: ["0x10"]');
    expect(errorOf(line, file("max-txn-ops: &many 1e3\nname: *many"))).toContain('name: "1e3"');
    expect(errorOf(line, file('{"name": 1e3}'))).toContain('name: "1e3"');
  });

  it("gets the option's own validation error if quoting would not help", () => {
    expect(errorOf(line, file("log-level: yes"))).toMatch(/^1 log-level: yes in the config file must be one of "info"/);
    expect(errorOf(line, file("tls-min-version: 1.20"))).toMatch(
      /^1 tls-min-version: 1\.20 .* must be one of "TLS1\.2"/,
    );
    expect(errorOf(line, file("listen-client-urls: [1e3]"))).toMatch(/ contains "1e3", which is not a URL$/);
  });

  it("is redacted in the error if it is a password", () => {
    const message = errorOf(line, file("discovery-config: {client: {auth: {password: 1e3}}}"));
    expect(message).toMatch(/^1 discovery-config\.client\.auth\.password: \.\.\. .* must be a quoted string$/);
  });

  it("is accepted if it converts back to the same string", () => {
    const config = configOf(line, file("name: 5\ninitial-cluster-token: 1.5\nhost-whitelist: 12:30"));
    expect(config).toMatchObject({ name: "5", initialClusterToken: "1.5", hostWhitelist: ["12:30"] });
  });

  it("is read as a number for a numeric option", () => {
    const content = "max-txn-ops: 0x10\nquota-backend-bytes: 1e9\nmax-request-bytes: 1_000\nheartbeat-interval: 0100";
    expect(configOf(line, file(content))).toMatchObject({
      maxTxnOps: 16,
      quotaBackendBytes: 1e9,
      maxRequestBytes: 1000,
      heartbeatIntervalMs: 64,
    });
  });
});

describe("etcd's sample config file", () => {
  it("is accepted, with a warning for each key that does not apply", () => {
    expect(configOf(line, file(etcdSample))).toMatchObject({
      name: "default",
      dataDir: "default.etcd",
      strictReconfigCheck: false,
      autoCompaction: { kind: "periodic", retentionMs: 3_600_000 },
    });
    const obsolete = "ignoring an obsolete key in the config file";
    expect(warningsOf(line, file(etcdSample))).toEqual([
      `${obsolete}: proxy`,
      `${obsolete}: proxy-failure-wait`,
      `${obsolete}: proxy-refresh-interval`,
      `${obsolete}: proxy-dial-timeout`,
      `${obsolete}: proxy-write-timeout`,
      `${obsolete}: proxy-read-timeout`,
      "this flag does not apply to litecd and is ignored: --max-snapshots",
      "this flag does not apply to litecd and is ignored: --max-wals",
      "this flag does not apply to litecd and is ignored: --discovery-fallback",
    ]);
  });
});

describe("a misspelled key", () => {
  it.each([
    ["nmae: a", "nmae name"],
    ["listen_client_urls: http://127.0.0.1:1", "listen_client_urls listen-client-urls"],
    ["initial_advertise_peer_urls: http://127.0.0.1:1", "initial_advertise_peer_urls initial-advertise-peer-urls"],
    ["dataDir: d", "dataDir data-dir"],
    ["client-transport-securty: {auto-tls: false}", "client-transport-securty client-transport-security"],
    ["peer-transport-security: {cert-fil: ''}", "peer-transport-security.cert-fil peer-transport-security.cert-file"],
    ["something-else: 1", "something-else"],
  ])("causes only a warning, which suggests the closest key: %s", (content, names) => {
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

describe("a file without settings", () => {
  it.each(["", "\n", "\uFEFF", "# generated\n", "---\n", "{}", "null"])("is refused: %j", (content) => {
    expect(errorOf(line, file(content))).toMatch(/^2 the config file has no settings/);
  });
});
