/** Wildcard addresses: every listener accepts IPv4 and IPv6, and still starts on a machine without IPv6. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type ListenOptions, type Server, type Socket } from "node:net";
import { networkInterfaces } from "node:os";
import { text } from "node:stream/consumers";
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { formatRemoteAddress } from "../../../src/base/net/sockets.js";
import { openListeners } from "../../../src/serving/listen/listen.js";
import { listenAt } from "../../../src/serving/listen/multiplexed-port.js";
import { onClusterTargets } from "../../support/cluster-targets.js";
import { freePort } from "../../support/free-ports.js";
import { Member } from "../../support/member.js";
import { ProxyProcess } from "../../support/proxy-process.js";

const hasIpv6 = Object.values(networkInterfaces()).some((all) => all?.some(({ address }) => address === "::1"));

function newServer(): Server {
  const server = createServer();
  onTestFinished(() => void server.close());
  return server;
}

function echoAddress(socket: Socket): void {
  socket.resume().end(formatRemoteAddress(socket));
}

/** Opens listeners that respond with the client's address, and returns the first port. */
async function openEcho(...urls: string[]): Promise<number> {
  const listeners = await openListeners(urls.map((url) => ({ url, http1: echoAddress })));
  onTestFinished(() => listeners.close(0));
  return Number(listeners.urls[0]?.split(":").at(-1));
}

function addressesSeen(port: number): Promise<string[]> {
  const seenFrom = async (host: string) => (await text(connect(port, host).end("GET"))).replace(/:\d+$/, "");
  return Promise.all(["127.0.0.1", "::1"].map(seenFrom));
}

describe.runIf(hasIpv6)("a wildcard listener", () => {
  it.each(["0.0.0.0", "[::]"])("on %s accepts both families and reports IPv4 clients as IPv4", async (host) => {
    expect(await addressesSeen(await openEcho(`http://${host}:0`))).toEqual(["127.0.0.1", "[::1]"]);
  });

  it("leaves IPv6 to another URL with the same port", async () => {
    const port = await freePort();
    await openEcho(`http://0.0.0.0:${port}`, `http://[::1]:${port}`);
    expect(await addressesSeen(port)).toEqual(["127.0.0.1", "[::1]"]);
  });

  it.each(["127.0.0.1", "::1"])("fails if another program has the port on %s", async (host) => {
    const other = newServer();
    await once(other.listen(0, host), "listening");
    const { port } = other.address() as AddressInfo;
    await expect(openEcho(`http://0.0.0.0:${port}`)).rejects.toMatchObject({ code: "EADDRINUSE", port });
  });
});

it.each(["0.0.0.0", "::", ""])("listens on IPv4 for the host %j on a machine without IPv6", async (host) => {
  const server = newServer();
  const listen = server.listen.bind(server);
  vi.spyOn(server, "listen").mockImplementation(((where: ListenOptions) => {
    if (where.host !== "::") return listen(where);
    process.nextTick(() => server.emit("error", Object.assign(new Error("no IPv6"), { code: "EAFNOSUPPORT" })));
    return server;
  }) as Server["listen"]);
  await listenAt(server, { host, port: 0 });
  expect(server.address()).toMatchObject({ address: "0.0.0.0" });
});

onClusterTargets("0.0.0.0", ({ program, flags }) => {
  it.runIf(hasIpv6)("includes IPv6 for clients, peers, metrics, the proxy and the gateway", async () => {
    const ports = await Promise.all(Array.from({ length: 6 }, () => freePort()));
    const [client, peer, metrics, proxy, proxyMetrics, gateway] = ports.map((port) => `0.0.0.0:${port}`);
    await using member = await Member.create(program, flags);
    await member.start([
      `--listen-client-urls=http://${member.endpoint},http://${client}`,
      `--listen-peer-urls=http://${peer}`,
      `--listen-metrics-urls=http://${metrics}`,
    ]);
    const endpoints = `--endpoints=${member.endpoint}`;
    const proxyFlags = [endpoints, `--listen-addr=${proxy}`, `--metrics-addr=http://${proxyMetrics}`];
    const advertised = `--advertise-client-url=127.0.0.1:${ports[3]}`;
    const proxyProcess = await ProxyProcess.start("grpc-proxy", [...proxyFlags, advertised], program);
    onTestFinished(() => proxyProcess[Symbol.asyncDispose]());
    const gatewayProcess = await ProxyProcess.start("gateway", [endpoints, `--listen-addr=${gateway}`], program);
    onTestFinished(() => gatewayProcess[Symbol.asyncDispose]());
    for (const host of ["127.0.0.1", "::1"]) {
      for (const port of ports) {
        const socket = connect(port, host);
        await once(socket, "connect");
        socket.destroy();
      }
    }
  });
});
