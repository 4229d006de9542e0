/** Settings from environment variables and the config file, and their precedence. */
import { describe, expect, it } from "vitest";
import { configOf, errorOf, file, parse, warningsOf } from "./parse.js";

describe("the environment", () => {
  it("can set any flag as ETCD_ plus the flag's name", () => {
    const env = { ETCD_NAME: "a", ETCD_MAX_TXN_OPS: "5", ETCD_PRE_VOTE: "false" };
    expect(configOf("", { env })).toMatchObject({ name: "a", maxTxnOps: 5, preVote: false });
  });

  it("must not set a flag that is also on the command line, even to an empty value", () => {
    const message = "1 ETCD_NAME and --name are both set; the flag shadows the variable, so unset one";
    expect(errorOf("--name b", { env: { ETCD_NAME: "a" } })).toBe(message);
    expect(errorOf("--name b", { env: { ETCD_NAME: "" } })).toBe(message);
  });

  it("is ignored for empty variables", () => {
    expect(configOf("", { env: { ETCD_NAME: "" } }).name).toBe("default");
  });

  it("causes a warning for a variable that matches no flag", () => {
    expect(warningsOf("", { env: { ETCD_FOO: "a", ETCDCTL_API: "3", HOME: "/" } })).toEqual([
      "unrecognized environment variable: ETCD_FOO",
    ]);
  });

  it("suggests the closest name for a misspelled variable", () => {
    expect(warningsOf("", { env: { ETCD_DATA_DIRR: "a" } })).toEqual([
      "unrecognized environment variable: ETCD_DATA_DIRR ETCD_DATA_DIR",
    ]);
  });

  it("causes exit code 1 for an invalid value", () => {
    expect(errorOf("", { env: { ETCD_MAX_TXN_OPS: "abc" } })).toBe(
      "1 ETCD_MAX_TXN_OPS=abc: must be an integer of at least 0",
    );
    expect(errorOf("", { env: { ETCD_ELECTION_TIMEOUT: "2s" } })).toBe(
      "1 ETCD_ELECTION_TIMEOUT=2s: must be an integer number of milliseconds, without a unit suffix: 2s is 2000",
    );
  });

  it("counts as setting a flag explicitly", () => {
    expect(errorOf("", { env: { ETCD_LISTEN_CLIENT_URLS: "http://127.0.0.1:1" } })).toBe(
      "1 --advertise-client-urls is required when --listen-client-urls is set",
    );
  });
});

describe("a config file", () => {
  it("sets flags by their names, in YAML and in JSON", () => {
    expect(configOf("--config-file c.yaml", file("name: a\nmax-txn-ops: 5\npre-vote: false"))).toMatchObject({
      name: "a",
      maxTxnOps: 5,
      preVote: false,
    });
    expect(configOf("--config-file c.yaml", file('{"name": "j", "max-txn-ops": 6}'))).toMatchObject({
      name: "j",
      maxTxnOps: 6,
    });
  });

  it("causes all other flags and variables to be ignored, with a warning", () => {
    const sources = { ...file("max-txn-ops: 5"), env: { ETCD_MAX_REQUEST_BYTES: "7", ETCD_NAME: "env" } };
    const config = configOf("--name line --max-txn-ops=9 --config-file c.yaml", sources);
    expect(config).toMatchObject({ name: "default", maxTxnOps: 5, maxRequestBytes: 1_572_864 });
    expect(warningsOf("--name line --config-file c.yaml", sources)).toEqual([
      "using a config file: other flags and environment variables are ignored: " +
        "c.yaml --name, ETCD_MAX_REQUEST_BYTES, ETCD_NAME",
    ]);
  });

  it("causes no warning unless a flag or variable is really ignored", () => {
    expect(warningsOf("--config-file c.yaml", { ...file("name: a"), env: { ETCD_NAME: "", ETCD_PORT: "1" } })).toEqual(
      [],
    );
    expect(warningsOf("", { ...file("name: a"), env: { ETCD_CONFIG_FILE: "c.yaml" } })).toEqual([]);
    const other = { ...file("name: a"), env: { ETCD_CONFIG_FILE: "d.yaml" } };
    expect(warningsOf("--config-file c.yaml", other)).toEqual([expect.stringMatching(/: c\.yaml ETCD_CONFIG_FILE$/)]);
  });

  it("can be selected by ETCD_CONFIG_FILE, but the flag takes precedence", () => {
    expect(configOf("", { ...file("name: a"), env: { ETCD_CONFIG_FILE: "c.yaml" } }).name).toBe("a");
    const two = { files: { "c.yaml": "name: a", "d.yaml": "name: d" }, env: { ETCD_CONFIG_FILE: "d.yaml" } };
    expect(configOf("--config-file=c.yaml", two).name).toBe("a");
  });

  it("does not suppress command-line errors", () => {
    expect(errorOf("--config-file c.yaml --bogus", file(""))).toMatch(/^2 unknown flag --bogus/);
  });

  it("ignores unknown keys and empty values", () => {
    expect(configOf("--config-file c.yaml", file("nonsense: 1\nname:\nwal-dir: ''")).name).toBe("default");
  });

  it("takes durations in nanoseconds, but the heartbeat interval and election timeout in milliseconds", () => {
    const content = "grpc-keepalive-min-time: 7000000000\nheartbeat-interval: 50\nelection-timeout: 500";
    expect(configOf("--config-file c.yaml", file(content))).toMatchObject({
      grpcKeepaliveMinTimeMs: 7000,
      heartbeatIntervalMs: 50,
      electionTimeoutMs: 500,
    });
    expect(errorOf("--config-file c.yaml", file("grpc-keepalive-min-time: 5s"))).toBe(
      '1 grpc-keepalive-min-time: "5s" in the config file ' +
        "must be an integer number of nanoseconds in a config file: 5s is 5000000000",
    );
  });

  it("takes URLs as one comma-separated string, and lists where etcd uses lists", () => {
    const content = [
      "listen-client-urls: http://127.0.0.1:1, http://127.0.0.1:2",
      "advertise-client-urls: http://127.0.0.1:1",
      "log-outputs: [stdout, /var/log/x]",
    ].join("\n");
    const config = configOf("--config-file c.yaml", file(content));
    expect(config.listenClientUrls).toEqual(["http://127.0.0.1:1", "http://127.0.0.1:2"]);
    expect(config.log.outputs).toEqual([{ kind: "stdout" }, { kind: "file", path: "/var/log/x" }]);
  });

  it("supports the nested TLS and discovery sections", () => {
    const content = `
client-transport-security:
  cert-file: c.crt
  key-file: c.key
  trusted-ca-file: c.ca
  allowed-cn: [a, b]
peer-transport-security:
  cert-file: p.crt
  key-file: p.key
  client-cert-file: pc.crt
  client-key-file: pc.key
  client-cert-auth: true
  allowed-hostname: [x]
  skip-client-san-verification: true
cipher-suites: [TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256]
tls-min-version: TLS1.2
socket-options: {reuse-port: true}
discovery-config:
  token: t
  client:
    endpoints: [http://d]
    request-timeout: 7000000000
    secure: {cacert: d.ca}
    auth: {username: u, password: p}
`;
    const { clientTls, peerTls, discovery, socketReusePort } = configOf("--config-file c.yaml", file(content));
    expect(clientTls).toMatchObject({
      identity: { kind: "files", certFile: "c.crt", keyFile: "c.key" },
      trustedCaFile: "c.ca",
      requireCertificate: true,
      nameRule: { kind: "commonNames", names: ["a", "b"] },
      protocol: { ciphers: ["ECDHE-RSA-AES128-GCM-SHA256"] },
    });
    expect(peerTls).toMatchObject({
      identity: { kind: "files", certFile: "p.crt", keyFile: "p.key" },
      callerIdentity: { certFile: "pc.crt", keyFile: "pc.key" },
      requireCertificate: true,
      nameRule: { kind: "hostnames", names: ["x"] },
      skipAddressCheck: true,
    });
    expect(discovery).toMatchObject({
      kind: "service",
      token: "t",
      endpoints: ["http://d"],
      requestTimeoutMs: 7000,
      dialTimeoutMs: 2000,
      tls: { caFile: "d.ca", keyPair: undefined, skipVerify: false },
      user: { name: "u", password: "p" },
    });
    expect(socketReusePort).toBe(true);
  });

  it("follows the same YAML 1.1 rules as etcd's parser, with case-insensitive keys", () => {
    const content = "PRE-VOTE: no\nname: 12:30\ninitial-cluster-token: 2001-01-01\nlog-outputs: [stdout]";
    expect(configOf("--config-file c.yaml", file(content))).toMatchObject({
      preVote: false,
      name: "12:30",
      initialClusterToken: "2001-01-01",
    });
  });

  it.each([
    ["x: &n {name: m}\nname: a\n<<: *n", "m"],
    ["x: &n {name: m}\n<<: *n\nname: a", "a"],
    ["name: a\nName: b", "a"],
    ["Name: b\nname: a", "a"],
  ])("resolves a repeated key as etcd does: %j", (content, name) => {
    expect(configOf("--config-file c.yaml", file(content)).name).toBe(name);
  });

  it("causes warnings for duplicate and unknown keys, and never has its password printed", () => {
    const content = "name: a\nnonsense: 1\nname: b\npeer-transport-security: {nothing: 1}";
    expect(configOf("--config-file c.yaml", file(content)).name).toBe("b");
    expect(warningsOf("--config-file c.yaml", file(content))).toEqual([
      "duplicate key in the config file: name",
      "unrecognized key in the config file: nonsense",
      "unrecognized key in the config file: peer-transport-security.nothing",
    ]);
    const secret = "discovery-config: {client: {auth: {password: [s3cret]}}}";
    expect(errorOf("--config-file c.yaml", file(secret))).toBe(
      "1 discovery-config.client.auth.password: ... in the config file must be a string",
    );
  });

  it("may set listen-client-urls without advertise-client-urls, as in etcd", () => {
    const config = configOf("--config-file c.yaml", file("listen-client-urls: http://127.0.0.1:1"));
    expect(config.advertiseClientUrls).toEqual(["http://localhost:2379"]);
  });

  it.each([
    [
      "quota-backend-bytes: 8 GiB",
      'quota-backend-bytes: "8 GiB" in the config file must be an integer number of bytes, without a unit suffix: ' +
        "8 GB is 8000000000, 8 GiB is 8589934592",
    ],
    ["max-txn-ops: abc", 'max-txn-ops: "abc" in the config file must be an integer of at least 0'],
    ["pre-vote: 'yes'", 'pre-vote: "yes" in the config file must be true or false'],
    ["name: [a]", 'name: ["a"] in the config file must be a string'],
    ["- a\n- b", "the config file must be a mapping of keys to values"],
    ["client-transport-security: 5", "client-transport-security must be a mapping of keys to values"],
    ["feature-gates: {}", 'feature-gates: {} in the config file must be a string such as "Gate=true"'],
    ["election-timeout: 200", "--election-timeout (200 ms) must be at least 5 times --heartbeat-interval (100 ms)"],
  ])("causes exit code 1 for %j", (content, message) => {
    expect(errorOf("--config-file c.yaml", file(content))).toBe(`1 ${message}`);
  });

  it("causes exit code 1 if it is invalid YAML or missing", () => {
    expect(errorOf("--config-file c.yaml", file("a: [1"))).toMatch(/^1 failed to read the config file: /);
    expect(errorOf("--config-file c.yaml", file("name: !secret x"))).toMatch(
      /^1 failed to read the config file: unknown scalar tag/,
    );
    expect(errorOf("--config-file nowhere")).toBe(
      "1 failed to read the config file: open nowhere: no such file or directory",
    );
  });

  it("is optional, and no file is read by default", () => {
    expect(parse("").kind).toBe("config");
  });
});
