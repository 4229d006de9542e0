/** The command lines of `litecd init` and `litecd join`. */
import { resolve } from "node:path";
import { describe, expect, it } from "vitest";
import { parseConfig } from "../../../src/server/config/parse.js";
import { parseManaged } from "../../../src/server/managed/config.js";

const token = `litecd1.${"a".repeat(64)}.${"b".repeat(8)}.${"c".repeat(64)}`;

function parse(line: string, env: Record<string, string> = {}, file = "") {
  const [command, ...argv] = line.split(" ");
  return parseManaged(command as "init" | "join", { argv, env, readFile: () => file });
}

function valid(line: string, env: Record<string, string> = {}, file = "") {
  const { parsed, managed } = parse(line, env, file);
  if (parsed.kind !== "config") throw new Error(JSON.stringify(parsed));
  return { ...parsed, managed };
}

const init = "init --advertise 10.0.0.1 --data-dir d";
const join = "join 10.0.0.1 --token-file t --advertise 10.0.0.2 --data-dir d";

describe("a valid command line", () => {
  it("derives the name and all URLs from --advertise, without warnings", () => {
    const { config, managed, warnings } = valid(init);
    expect(config).toMatchObject({
      name: "10.0.0.1",
      dataDir: resolve("d"),
      listenPeerUrls: ["https://0.0.0.0:2380"],
      listenClientUrls: ["https://0.0.0.0:2379"],
      initialAdvertisePeerUrls: ["https://10.0.0.1:2380"],
      advertiseClientUrls: ["https://10.0.0.1:2379"],
      clientCertAuth: true,
    });
    expect(managed).toMatchObject({ hosts: ["10.0.0.1", "localhost", "127.0.0.1", "::1"], serves: true });
    expect(warnings).toEqual([]);
  });

  it("turns auto-maintenance on, unless it is turned off", () => {
    expect([init, join].map((line) => valid(line).config.autoMaintenance)).toEqual([
      expect.anything(),
      expect.anything(),
    ]);
    expect(valid(`${init} --auto-maintenance=false`).config).toMatchObject({ autoCompaction: { kind: "off" } });
    expect(valid(`${init} --auto-maintenance=false`).config.autoMaintenance).toBeUndefined();
  });

  it("listens only on a loopback address that is advertised", () => {
    const { config } = valid("init --advertise 127.0.0.2 --data-dir d --client-port 1 --peer-port=2");
    expect(config).toMatchObject({ name: "127.0.0.2:2", listenClientUrls: ["https://127.0.0.2:1"] });
  });

  it("accepts addresses in any position and form, and omits the member's own", () => {
    const line = "join A.example,b:1 --pre-vote [fd00::1]:2 --name n fd00:0::2 https://c:3 10.0.0.2 a.example:2380";
    expect(valid(`${line} --token-file t --advertise 10.0.0.2 --data-dir d`).managed).toMatchObject({
      peerUrls: ["a.example:2380", "b:1", "[fd00::1]:2", "[fd00::2]:2380", "c:3"].map((rest) => `https://${rest}`),
    });
  });

  it("puts additional names and the advertised client hosts into the certificate", () => {
    const { managed } = valid(`${init} --tls-san=*.Example.com,fd00::9 --advertise-client-urls https://lb:443`);
    expect(managed?.hosts).toEqual(expect.arrayContaining(["*.example.com", "fd00::9", "lb"]));
  });

  it("counts the names in --tls-san as the member's own origins, without widening a host whitelist", () => {
    expect(valid(`${init} --tls-san=db`).config.hostWhitelist).toEqual(["*", "db"]);
    expect(valid(`${init} --tls-san=db --host-whitelist=lb`).config.hostWhitelist).toEqual(["lb"]);
  });

  it("reads variables, and lets init run in the environment of join", () => {
    const env = { ETCD_ADVERTISE: "h", ETCD_DATA_DIR: "d", ETCD_TOKEN_FILE: "t", ETCD_WAIT_FOR_TOKEN: "true" };
    expect(valid("join a", env).managed).toMatchObject({ token: { path: resolve("t"), waits: true }, host: "h" });
    expect(valid("init --no-serve", env)).toMatchObject({ managed: { serves: false }, warnings: [] });
  });

  it("takes the token from LITECD_JOIN_TOKEN", () => {
    const { managed } = valid("join a --advertise h --data-dir d", { LITECD_JOIN_TOKEN: token });
    expect(managed).toMatchObject({ token: { kind: "variable", text: token } });
  });

  it("takes the ordinary settings from a config file", () => {
    const { config } = valid("init --advertise h --config-file f", {}, "data-dir: d\nheartbeat-interval: 50\n");
    expect(config).toMatchObject({ name: "h", heartbeatIntervalMs: 50 });
  });
});

describe("an invalid command line", () => {
  it.each([
    ["init --data-dir d", "--advertise is required"],
    ["init --advertise h", "requires --data-dir"],
    ...["0.0.0.0", "::", "h:2379", "https://h", "10.0.0", "fe80::1%eth0"].map((host) => [
      `init --advertise ${host} --data-dir d`,
      "invalid --advertise",
    ]),
    [`${init} other`, "takes only flags"],
    [`${init} --token-file t`, "--token-file is a flag of litecd join"],
    [`${init} --bump-revision 5`, "requires --snapshot"],
    [`${init} --keep-revisions`, "requires --snapshot"],
    [`${init} --snapshot s --keep-revisions --bump-revision 5`, "conflicts with --bump-revision"],
    [`${init} --force-new-cluster`, "cannot be used with litecd init"],
    [`${init} --peer-port 2379`, "must differ"],
    [`${init} --cert-validity 1s`, "at least 2s"],
    [`${init} --tls-san a/b`, "not a host name"],
    [`${init} --listen-client-urls http://0.0.0.0:1`, "only over TLS"],
    [`${init} --name=`, "must not be empty"],
    [`${init} --name=a\u001b[2J`, "control characters"],
    [`${init} --force`, "unknown flag --force"],
    [`${init} --peer-port`, "requires a value"],
    ...["initial-cluster=a=https://a:1", "cert-file=f", "peer-auto-tls", "client-cert-auth=false", "dev"].map(
      (flag) => [`${join} --${flag}`, "cannot be used with litecd join"],
    ),
    [`${join} --snapshot s`, "--snapshot is a flag of litecd init"],
    [`${join} --token t`, "did you mean --token-file?"],
    [`${join} http://a:1`, "invalid member address"],
    [`${join} a:70000`, "invalid member address"],
    ["join --token-file t --advertise h --data-dir d", "at least one member"],
    ["join a --advertise h --data-dir d", "requires a token"],
  ])("is refused: %s", (line, message) => {
    expect(parse(line).parsed).toMatchObject({ kind: "error", exitCode: 2, message: expect.stringContaining(message) });
  });

  it.each([
    [`${join} ${token}`, {}],
    [`${join} --token-file=${token}`, {}],
    ["join a --advertise h --data-dir d", { ETCD_TOKEN_FILE: token }],
  ])("does not quote a misplaced token (%#)", (line, env) => {
    const { parsed } = parse(line, env);
    expect(parsed).toMatchObject({ kind: "error", message: expect.stringContaining("must be in the file") });
    expect(JSON.stringify(parsed)).not.toContain("ccc");
  });
});

describe("without init or join", () => {
  it.each([
    [["--advertise", "h"], "--advertise requires litecd init or litecd join"],
    [["--data-dir", "d", "init"], "init must come first"],
    [["int", "--data-dir", "d"], "the commands are init, join"],
  ])("%j is refused", (argv, message) => {
    expect(parseConfig({ argv, env: {}, readFile: () => "" })).toMatchObject({
      message: expect.stringContaining(message),
    });
  });
});

it.each([
  ["init", "--snapshot", "--wait-for-token"],
  ["join", "--wait-for-token", "--snapshot"],
])("prints the help of %s with only its own flags", (command, own, other) => {
  const { parsed } = parse(`${command} --help`);
  expect(parsed).toEqual({ kind: "help", text: expect.stringContaining(own) });
  expect(parsed).toEqual({ kind: "help", text: expect.not.stringContaining(other) });
});
