/** The URLs that a member advertises when no flag sets them. */
import { isIPv4 } from "node:net";
import { describe, expect, it } from "vitest";
import { defaultHost } from "../../../src/runtime/os-integration.js";
import type { ServerConfig } from "../../../src/server/config/config.js";
import { parseConfig } from "../../../src/server/config/parse.js";

function configOn(host: string | undefined, line: string, content = ""): ServerConfig {
  const parsed = parseConfig({ argv: line.split(" "), env: {}, readFile: () => content, defaultHost: () => host });
  if (parsed.kind !== "config") throw new Error(JSON.stringify(parsed));
  return parsed.config;
}

describe("a member that listens on 0.0.0.0", () => {
  it("advertises the machine's address with its listen port, as etcd does", () => {
    const config = configOn("10.0.0.7", "--name a --listen-peer-urls http://0.0.0.0:13380");
    expect(config.initialAdvertisePeerUrls).toEqual(["http://10.0.0.7:13380"]);
    expect(config.initialCluster).toEqual([{ name: "a", peerUrls: ["http://10.0.0.7:13380"] }]);
    const fromFile = configOn("10.0.0.7", "--config-file f", "listen-client-urls: http://0.0.0.0:1");
    expect(fromFile.advertiseClientUrls).toEqual(["http://10.0.0.7:1"]);
  });

  it("prefers an explicit URL, and falls back to localhost on a machine without a default route", () => {
    const listen = "--listen-peer-urls http://0.0.0.0:2380";
    const explicit = configOn("10.0.0.7", `${listen} --initial-advertise-peer-urls http://m1:2380`);
    expect(explicit.initialAdvertisePeerUrls).toEqual(["http://m1:2380"]);
    expect(configOn(undefined, listen).initialAdvertisePeerUrls).toEqual(["http://localhost:2380"]);
    expect(configOn("10.0.0.7", "--listen-peer-urls http://127.0.0.1:2380").initialAdvertisePeerUrls).toEqual([
      "http://localhost:2380",
    ]);
  });

  it("gets an IPv4 address or undefined from the system", () => {
    const host = defaultHost();
    expect(host === undefined || isIPv4(host)).toBe(true);
  });
});
