/** The flag `--dev`, and flags that cannot be combined with it. */
import { describe, expect, it } from "vitest";
import type { DevConfig } from "../../../src/server/config/config.js";
import { memberEnvironment } from "../../../src/server/config/dev.js";
import { configOf, errorOf, parse } from "./parse.js";

function parseDev(line: string, env: Readonly<Record<string, string>> = {}): DevConfig {
  const parsed = parse(line, { env });
  if (parsed.kind !== "dev") throw new Error(`expected a development cluster, got ${JSON.stringify(parsed)}`);
  return parsed.dev;
}

const temporaryFlags = ["--log-level=error", "--unsafe-no-fsync"];

describe("--dev", () => {
  it.each([
    ["--dev", 1],
    ["--dev 3", 3],
    ["--dev=5", 5],
    ["-dev 3 --max-txn-ops 7", 3],
    ["--max-txn-ops 7 --dev", 1],
    ["--dev --max-txn-ops 7", 1],
  ])("%s is a cluster of %i", (line, memberCount) => {
    const memberFlags = [...temporaryFlags, ...(line.includes("txn") ? ["--max-txn-ops=7"] : [])];
    expect(parseDev(line)).toEqual({ memberCount, portBase: 0, dataDir: undefined, memberFlags });
  });

  it("uses the given data directory, and then keeps fsync on", () => {
    expect(parseDev("--dev 3 --data-dir d --dev-port 4000 --log-level=info")).toEqual({
      memberCount: 3,
      portBase: 4000,
      dataDir: "d",
      memberFlags: ["--log-level=info"],
    });
    expect(parseDev("--dev", { ETCD_DATA_DIR: "d" }).dataDir).toBe("d");
    expect(parseDev("--dev --auto-tls=false").memberFlags).toContain("--auto-tls=false");
  });

  it.each([
    ["--dev 0", "2 --dev=0: must be an integer from 1 to 9"],
    ["--dev=x", "2 --dev=x: must be an integer from 1 to 9"],
    ["--dev three", `1 unexpected argument "three": --dev takes the number of members, such as 3`],
    ["--dev 3 --name a", "1 --name cannot be used with --dev, which chooses names and addresses itself"],
    [
      "--dev --initial-cluster a=http://h:1",
      "1 --initial-cluster cannot be used with --dev, which chooses names and addresses itself",
    ],
    [
      "--dev --auto-tls",
      "1 --auto-tls cannot be used with --dev: a development cluster does not use TLS, and listens only on loopback",
    ],
    [
      "--dev --cert-file c --key-file k",
      "1 --cert-file cannot be used with --dev: a development cluster does not use TLS, and listens only on loopback",
    ],
    [
      "--dev --peer-auto-tls",
      "1 --peer-auto-tls cannot be used with --dev: a development cluster does not use TLS, and listens only on loopback",
    ],
    ["--dev-port 4000", "1 --dev-port requires --dev"],
    ["--dev --election-timeout 100", /at least 5 times/],
  ])("%s is rejected", (line, message) => {
    expect(errorOf(line)).toMatch(message);
  });

  it("is ignored in a config file, which describes a single member", () => {
    const files = { "c.yaml": "dev: 3\nname: a\n" };
    expect(configOf("--config-file c.yaml", { files }).name).toBe("a");
  });
});

it("members do not inherit the environment variables that configure the development cluster", () => {
  const env = { ETCD_DEV: "3", ETCD_DEV_PORT: "1", ETCD_DATA_DIR: "d", ETCD_LOG_LEVEL: "info", PATH: "p" };
  expect(memberEnvironment(env)).toEqual({ ETCD_LOG_LEVEL: "info", PATH: "p" });
});
