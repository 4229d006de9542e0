/** A member without TCP ports: clients, peers and monitoring connect over Unix sockets. */
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { get } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { createClient } from "../../src/client/index.js";
import { silentLogger } from "../../src/runtime/logger.js";
import { startServerWith } from "../../src/server/server.js";
import { configOf } from "./config/parse.js";

function onFatal(error: unknown): void {
  throw error;
}

function httpGet(socketPath: string, path: string): Promise<string> {
  return new Promise((resolve, reject) => {
    get({ socketPath, path, agent: false }, (reply) => {
      reply.setEncoding("utf8").once("data", resolve);
    }).once("error", reject);
  });
}

it("serves gRPC, HTTP and metrics on Unix sockets, and removes the socket files on close", async () => {
  const directory = mkdtempSync(join(tmpdir(), "litecd-sockets-"));
  const at = (name: string): string => join(directory, name);
  const [clients, peers, metrics] = ["clients", "peers", "metrics"].map((name) => `unix://${at(name)}`);
  const flags = [
    `--data-dir=${at("data")} --unsafe-no-fsync`,
    `--listen-client-urls=${clients} --advertise-client-urls=${clients} --listen-metrics-urls=${metrics}`,
    `--listen-peer-urls=${peers} --initial-advertise-peer-urls=${peers} --initial-cluster=default=${peers}`,
  ];
  const config = configOf(flags.join(" "));
  const server = await startServerWith({ config, logger: silentLogger, onFatal }, "inline");
  try {
    await using client = createClient({ endpoints: clients ?? "" });
    await client.put("by", "socket");
    const [self] = await client.cluster.members();
    expect([self?.clientUrls, self?.peerUrls]).toEqual([[clients], [peers]]);
    expect(await httpGet(at("clients"), "/version")).toContain('"etcdserver"');
    expect(await httpGet(at("metrics"), "/livez")).toBe("ok\n");
  } finally {
    await server.close();
  }
  expect(readdirSync(directory)).toEqual(["data"]);
  rmSync(directory, { recursive: true });
});

/** Maximum socket path length: 108 bytes on Linux and 104 on macOS, minus the terminating NUL. */
const pathBytesMax = process.platform === "linux" ? 107 : 103;

describe("a socket path", () => {
  const kinds = ["listen-client-urls", "listen-client-http-urls", "listen-metrics-urls", "listen-peer-urls"];

  it.each(kinds)(
    "that is too long for --%s fails startup with an error that states the limit, and leaves no files",
    async (flag) => {
      const directory = mkdtempSync(join(tmpdir(), "litecd-sockets-"));
      const path = pathOfLength(directory, pathBytesMax + 1);
      const flags = `--data-dir=${join(directory, "data")} --advertise-client-urls=http://127.0.0.1:2379`;
      const config = configOf(`${flags} --${flag}=unix://${path}`);
      await expect(startServerWith({ config, logger: silentLogger, onFatal }, "inline")).rejects.toMatchObject({
        code: "ENAMETOOLONG",
        message: expect.stringMatching(
          `${path}: the socket path is ${pathBytesMax + 1} bytes long, but the limit on this system is ${pathBytesMax}`,
        ),
      });
      expect(readdirSync(directory)).toEqual([]);
      rmSync(directory, { recursive: true });
    },
  );

  it("of the maximum length works for server and client, and the client rejects one more byte", async () => {
    const directory = mkdtempSync(join(tmpdir(), "litecd-sockets-"));
    const url = `unix://${pathOfLength(directory, pathBytesMax)}`;
    const flags = `--data-dir=${join(directory, "data")} --unsafe-no-fsync --listen-peer-urls=http://127.0.0.1:0`;
    const config = configOf(`${flags} --listen-client-urls=${url} --advertise-client-urls=${url}`);
    const server = await startServerWith({ config, logger: silentLogger, onFatal }, "inline");
    try {
      await using client = createClient({ endpoints: url });
      await client.put("by", "socket");
      await using tooLong = createClient({ endpoints: `${url}x` });
      await expect(tooLong.get("by")).rejects.toThrow(`the socket path is ${pathBytesMax + 1} bytes long`);
    } finally {
      await server.close();
    }
    expect(readdirSync(directory)).toEqual(["data"]);
    rmSync(directory, { recursive: true });
  });
});

function pathOfLength(directory: string, bytes: number): string {
  return join(directory, "s".repeat(bytes - directory.length - 1));
}
