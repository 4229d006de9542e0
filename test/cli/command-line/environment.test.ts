/** Tests how ETCDCTL_* environment variables set flags. */
import { describe, expect, it } from "vitest";
import { readEnvironment } from "../../../src/cli/command-line/environment.js";
import { endpointFlags, globalFlags } from "../../../src/cli/command-line/flags.js";

const none = new Map();

describe("environment variables", () => {
  it("set inherited flags", async () => {
    const env = {
      ETCDCTL_ENDPOINTS: "a:1,b:2",
      ETCDCTL_WRITE_OUT: "json",
      ETCDCTL_COMMAND_TIMEOUT: "1s",
      ETCDCTL_CLUSTER: "true",
    };
    const { values, conflicts, unknown } = await readEnvironment(env, { ...globalFlags, ...endpointFlags }, none);
    expect(Object.fromEntries(values)).toEqual({
      endpoints: ["a:1", "b:2"],
      "write-out": "json",
      "command-timeout": 1_000_000_000n,
      cluster: true,
    });
    expect([conflicts, unknown]).toEqual([[], []]);
  });

  it("are ignored if empty or unparsable", async () => {
    const env = { ETCDCTL_WRITE_OUT: "", ETCDCTL_COMMAND_TIMEOUT: "abc", ETCDCTL_INSECURE_TRANSPORT: "" };
    expect((await readEnvironment(env, globalFlags, none)).values.size).toBe(0);
  });

  it("set a boolean flag to false if the value is not a valid boolean", async () => {
    const env = { ETCDCTL_INSECURE_TRANSPORT: "no", ETCDCTL_HEX: "yes", ETCDCTL_DEBUG: "T" };
    expect(Object.fromEntries((await readEnvironment(env, globalFlags, none)).values)).toEqual({
      "insecure-transport": false,
      hex: false,
      debug: true,
    });
  });

  it("conflict with a flag on the command line, even if the values are equal", async () => {
    const given = new Map([["write-out", "json"]]);
    expect((await readEnvironment({ ETCDCTL_WRITE_OUT: "json" }, globalFlags, given)).conflicts).toEqual([
      "ETCDCTL_WRITE_OUT",
    ]);
  });

  it("are reported by name only if unknown, except for the special variables", async () => {
    const env = { ETCDCTL_PASSWRD: "secret", ETCDCTL_API: "3", ETCDCTL_WATCH_KEY: "k", ETCD_NAME: "m1", PATH: "/bin" };
    expect((await readEnvironment(env, globalFlags, none)).unknown).toEqual(["ETCDCTL_PASSWRD"]);
  });
});
