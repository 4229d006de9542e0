/** Endpoints that lead back to the proxy or gateway that uses them. */
import { once } from "node:events";
import { connect } from "node:net";
import { expect, it, onTestFinished } from "vitest";
import { startTcpProxy } from "../../src/server/testing/proxy.js";
import { type RawClient, rawClient } from "../support/clients/raw-client.js";
import { freePort } from "../support/free-ports.js";
import { Member, residentLitecd } from "../support/member.js";
import { ProxyProcess } from "../support/proxy-process.js";
import { bytes } from "./fixture.js";

const loopWarning = /endpoint leads back to this (proxy|gateway)/;
const freeAddress = async (): Promise<string> => `127.0.0.1:${await freePort()}`;

function connectClient(endpoint: string): RawClient {
  const client = rawClient(endpoint);
  onTestFinished(() => client.close());
  return client;
}

it("ignores itself after auto-sync, even behind a gateway and under another name, and survives an outage of its member", async () => {
  const port = await freePort();
  await using member = await Member.create(residentLitecd, [`--advertise-client-urls=http://localhost:${port}`]);
  await member.start();
  await using link = await startTcpProxy(`http://${member.endpoint}`);
  await using proxy = await ProxyProcess.start("grpc-proxy", [
    `--endpoints=${link.endpoint}`,
    "--endpoints-auto-sync-interval=1ms",
  ]);
  await using gateway = await ProxyProcess.start("gateway", [
    `--endpoints=${proxy.endpoint}`,
    `--listen-addr=127.0.0.1:${port}`,
  ]);
  await expect.poll(() => proxy.log).toMatch(loopWarning);
  link.admit("refuse");
  link.cut();
  await expect.poll(() => proxy.log).toContain(`"member is unavailable","endpoint":"${link.endpoint}"`);
  const put = connectClient(proxy.endpoint).put({ key: bytes("k") });
  link.admit("all");
  expect(await put).toMatchObject({ header: { revision: 2n } });
  expect(proxy.log).not.toContain(`"routing calls to member","endpoint":"http://localhost:${port}"`);
  expect(gateway.log).not.toMatch(loopWarning);
});

it("does not forward a call in a loop between two proxies that list each other", async () => {
  await using member = await Member.create(residentLitecd);
  await member.start();
  await using link = await startTcpProxy(`http://${member.endpoint}`);
  const address = await freeAddress();
  await using first = await ProxyProcess.start("grpc-proxy", [`--endpoints=${link.endpoint},${address}`]);
  await using second = await ProxyProcess.start("grpc-proxy", [
    `--endpoints=${first.endpoint}`,
    `--listen-addr=${address}`,
  ]);
  await expect.poll(() => first.log).toMatch(loopWarning);
  link.admit("refuse");
  link.cut();
  await expect.poll(() => first.log).toContain(`"member is unavailable","endpoint":"${link.endpoint}"`);
  const client = connectClient(address);
  await expect(client.put({ key: bytes("k") }, { metadata: { hasleader: "true" } })).rejects.toThrow("no leader");
  const put = client.put({ key: bytes("k") });
  link.admit("all");
  expect(await put).toMatchObject({ header: { revision: 2n } });
  expect(second.log).not.toMatch(loopWarning);
});

it("does not register through itself, which would add its namespace twice", async () => {
  await using member = await Member.create(residentLitecd);
  await member.start();
  const address = await freeAddress();
  const flags = ["--namespace=team/", "--resolver-prefix=proxies", "--resolver-ttl=60", `--listen-addr=${address}`];
  await using proxy = await ProxyProcess.start("grpc-proxy", [`--endpoints=${address},${member.endpoint}`, ...flags]);
  await expect.poll(() => proxy.log).toContain("registered session with lease");
  const { kvs } = await connectClient(member.endpoint).range({ key: bytes("team/"), rangeEnd: bytes("team0") });
  expect(kvs.map(({ key }) => Buffer.from(key).toString())).toEqual([expect.stringMatching(/^team\/proxies\//)]);
});

it("closes a connection that two gateways forward to each other", async () => {
  const address = await freeAddress();
  await using first = await ProxyProcess.start("gateway", [`--endpoints=${address}`]);
  await using second = await ProxyProcess.start("gateway", [
    `--endpoints=${first.endpoint}`,
    `--listen-addr=${address}`,
  ]);
  const client = connect(Number(address.split(":")[1]), "127.0.0.1").resume();
  await Promise.all([once(client, "close"), expect.poll(() => first.log + second.log).toMatch(loopWarning)]);
});
