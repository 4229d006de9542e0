/** The `litecd gateway` and `litecd grpc-proxy` commands: flags, startup errors, TLS, shutdown, and the gateway's load balancing. */
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Server } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { createServer as createTlsServer } from "node:tls";
import { describe, expect, it, onTestFinished } from "vitest";
import { formatDuration, parseDuration } from "../../src/base/go/go-formats.js";
import { createClient } from "../../src/client/index.js";
import { Coalescer } from "../../src/proxy/request-coalescer.js";
import { pick } from "../../src/proxy/tcp-gateway.js";
import { TestCa } from "../support/certificates.js";
import { onClusterTargets } from "../support/cluster-targets.js";
import { freePort } from "../support/free-ports.js";
import { etcdIn, litecd, Member, type Program } from "../support/member.js";
import { startDnsStub } from "../support/network/dns-stub.js";
import { ProxyProcess } from "../support/proxy-process.js";
import { realEtcdDirectory } from "../support/real-etcd.js";

function run({ command, args }: Program, line: string) {
  return spawnSync(command, [...args, ...line.split(" ")], { encoding: "utf8", timeout: 15_000 });
}

/** Starts a TCP server that replies with its name and the received data once the client half-closes. */
async function startEchoServer(name: string, port = 0): Promise<Server & { endpoint: string; port: number }> {
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    let received = "";
    socket.on("data", (chunk) => (received += chunk.toString()));
    socket.on("end", () => socket.end(name + received)).on("error", () => socket.destroy());
  });
  onTestFinished(() => void server.close());
  await once(server.listen(port, "127.0.0.1"), "listening");
  const bound = (server.address() as AddressInfo).port;
  return Object.assign(server, { endpoint: `127.0.0.1:${bound}`, port: bound });
}

function dial({ endpoint }: ProxyProcess) {
  return connect({ host: "127.0.0.1", port: Number(endpoint.split(":")[1]), allowHalfOpen: true });
}

async function respondingMembers(front: ProxyProcess, count: number): Promise<string> {
  let all = "";
  for (let at = 0; at < count; at += 1) all += await text(dial(front).end());
  return all.split("").toSorted().join("");
}

/** Returns a litecd program that uses the given DNS server. */
function withDnsServer(address: string): Program {
  const resolver = `import dns from "node:dns"; dns.setServers(["${address}"]);`;
  return { ...litecd, args: ["--import", `data:text/javascript,${encodeURIComponent(resolver)}`, ...litecd.args] };
}

/** Returns the flag names and defaults in etcd's help text, which omits zero values. */
function etcdFlagsIn(help: string): string[] {
  const flags = help.matchAll(/^ +(?:-h, )?(--\S+).*?(?:\(default ["[]?([^ ]*?)["\]]?\))?$/gm);
  return [...flags].map(([, name, initial]) => `${name} ${initial}`);
}

/** Returns the flag names and defaults in litecd's help text, in the form of `etcdFlagsIn`. */
function flagsIn(help: string): string[] {
  const flags = help.replaceAll("\n    ", " ").matchAll(/^ {2}(--[\w-]+)( <duration>)?.*?(?:Default: (\S+))?$/gm);
  return [...flags].map(([, name, isDuration, written = ""]) => {
    const initial = isDuration === undefined ? written : formatDuration(parseDuration(written));
    return `${name} ${["", "0", "0s", "false"].includes(initial) ? undefined : initial}`;
  });
}

function remote(endpoint: string, priority: number, weight: number, deadUntilMs = 0) {
  return { endpoint, priority, weight, deadUntilMs, address: { host: "", port: 0 } };
}

describe("the proxy commands", () => {
  it.each(["gateway", "grpc-proxy"])("%s has the same flags and defaults as etcd's", (name) => {
    const [ours, theirs] = [litecd, etcdIn(realEtcdDirectory)].map((program) => run(program, `${name} start --help`));
    const since36 = name === "grpc-proxy" ? ["--experimental-enable-grpc-logging undefined"] : [];
    expect(new Set(flagsIn(ours?.stdout ?? ""))).toEqual(new Set([...etcdFlagsIn(theirs?.stdout ?? ""), ...since36]));
    expect(flagsIn(ours?.stdout ?? "").length).toBeGreaterThan(7);
    expect(run(litecd, name)).toMatchObject({
      status: 0,
      stdout: expect.stringContaining(`litecd ${name} [command]`),
    });
  });

  it.each([
    ["gateway start --nope", "Error: unknown flag: --nope\nUsage:"],
    ["gateway start --listen-addr=x", "failed to validate listen address: x"],
    ["gateway start --endpoints=x", 'error parsing endpoint "x"'],
    ["gateway start --listen-addr=:9 --endpoints=127.0.0.1:9", "should not resolve to the gateway listen addr (:9)"],
    ["grpc-proxy start --resolver-prefix=p", "invalid resolver-ttl 0"],
    ["grpc-proxy start --tls-min-version=x", 'must be one of "TLS1.2", "TLS1.3"'],
    ["grpc-proxy start --tls-max-version=x", 'must be one of "", "TLS1.2", "TLS1.3"'],
    ["grpc-proxy start --listen-cipher-suites=x", "is not a Go cipher suite name"],
    ["grpc-proxy start --cert-file=c", "--cert-file and --key-file must be set together"],
    ["grpc-proxy start --trusted-ca-file=ca", "--trusted-ca-file requires --cert-file and --key-file, or --auto-tls"],
    ["grpc-proxy start --cacert=/no/such", "open /no/such: no such file or directory"],
    ["grpc-proxy start --experimental-leasing-prefix=p", "is not supported"],
  ])("reject %s", (line, message) => {
    expect(run(litecd, line)).toMatchObject({ status: 1, stderr: expect.stringContaining(message) });
  });

  it.each(["gateway", "grpc-proxy"] as const)("%s does not log the password in an endpoint URL", async (name) => {
    const { endpoint } = await startEchoServer("");
    await using front = await ProxyProcess.start(name, [`--endpoints=http://ada:hush,hush@${endpoint}`]);
    expect(front.log).toContain(endpoint);
    expect(front.log).not.toContain("hush");
    expect(run(litecd, `${name} start --endpoints=http://ada:hush"@${endpoint}`).stderr).not.toContain("hush");
  });

  it.each([
    "gateway start -endpoints=http://ada:hush@127.0.0.1:1",
    "gateway start --endpoints:http://ada:hush=x@127.0.0.1:1",
    "gateway start --endpoints=ada:hush,hush@127.0.0.1:1",
    "grpc-proxy start --endpoints=http://ada:hush,hush,x@127.0.0.1:1",
    "grpc-proxy start --endpoints=http://ada:x@hush,x@127.0.0.1:1",
    "grpc-proxy start --endpoints=http://ada:hush,http://x@127.0.0.1:1",
  ])("reject %s without printing the password", (line) => {
    expect(run(litecd, line)).toMatchObject({ status: 1, stderr: expect.not.stringContaining("hush") });
  });

  it.each(["gateway", "grpc-proxy"])("%s reports that its port is in use", async (name) => {
    const [{ endpoint }, member] = [await startEchoServer(""), await startEchoServer("")];
    const stderr = expect.stringContaining(`listen tcp ${endpoint}: bind: address already in use\n`);
    expect(run(litecd, `${name} start --listen-addr=${endpoint} --endpoints=${member.endpoint}`)).toMatchObject({
      status: 1,
      stderr,
    });
  });
});

describe("the gateway", () => {
  it("balances connections, skips a dead member, and retries it later", async () => {
    const [a, port] = [await startEchoServer("a"), await freePort()];
    const b = await startEchoServer("b", port);
    await using front = await ProxyProcess.start("gateway", [
      `--endpoints=${a.endpoint},http://${b.endpoint}`,
      "--retry-delay=300ms",
    ]);
    expect(await respondingMembers(front, 4)).toBe("aabb");
    b.close();
    expect(await respondingMembers(front, 4)).toBe("aaaa");
    await expect.poll(() => front.log).toContain("deactivated endpoint");
    await startEchoServer("b", port);
    await expect.poll(() => respondingMembers(front, 2)).toBe("ab");
  });

  it("keeps forwarding in both directions after SIGTERM, and then closes the remaining connections", async () => {
    const member = await startEchoServer("a");
    await using front = await ProxyProcess.start("gateway", [`--endpoints=${member.endpoint}`]);
    const idle = dial(front);
    await once(member, "connection");
    const client = dial(front);
    await once(member, "connection");
    const ended = front.end("SIGTERM");
    await expect.poll(() => front.log, { interval: 5 }).toContain("received a signal");
    expect(await Promise.all([text(client.end("!")), text(idle), ended])).toEqual(["a!", "", 0]);
  });

  it("uses the SRV targets with the lowest priority value, and plaintext ones only with --insecure-discovery", async () => {
    const members = [await startEchoServer("a"), await startEchoServer("b")];
    const records = members.map(({ port }, priority) => ({ target: "localhost", port, priority }));
    await using names = await startDnsStub(new Map([["_etcd-client._tcp.x.test", records]]));
    const program = withDnsServer(names.address);
    await expect(ProxyProcess.start("gateway", ["--discovery-srv=x.test"], program)).rejects.toThrow(
      "--insecure-discovery",
    );
    await using front = await ProxyProcess.start(
      "gateway",
      ["--discovery-srv=x.test", "--insecure-discovery"],
      program,
    );
    expect(await respondingMembers(front, 3)).toBe("aaa");
    members[0]?.close();
    expect(await respondingMembers(front, 2)).toBe("bb");
  });

  it("uses only the SRV targets that have a certificate for the domain", async () => {
    const testCa = await TestCa.create("ca");
    onTestFinished(() => testCa.remove());
    const records = [];
    for (const name of ["x.test", "other.test"]) {
      const { cert, key } = await testCa.issue({ commonName: "m", names: [`DNS:${name}`] });
      const server = createTlsServer({ cert, key }, (socket) => socket.on("error", () => socket.destroy()));
      onTestFinished(() => void server.close());
      await once(server.listen(0, "127.0.0.1"), "listening");
      records.push({ target: "localhost", port: (server.address() as AddressInfo).port });
    }
    await using names = await startDnsStub(new Map([["_etcd-client-ssl._tcp.x.test", records]]));
    const flags = ["--discovery-srv=x.test", `--trusted-ca-file=${testCa.caFile}`];
    await using front = await ProxyProcess.start("gateway", flags, withDnsServer(names.address));
    expect(front.log).toContain(`"ready to proxy client requests","endpoints":["localhost:${records[0]?.port}"]`);
  });

  it("picks by weight, and picks a dead member if all are dead", () => {
    const remotes = [remote("a", 0, 1), remote("b", 0, 3), remote("c", 1, 9)];
    expect([0, 1, 2, 3].map((chance) => pick(remotes, 0, () => chance)?.endpoint).join("")).toBe("abbb");
    expect(pick([remote("a", 0, 0, Infinity)], 0)?.endpoint).toBe("a");
  });
});

describe("the coalescer", () => {
  it("never returns the result of a run that started before the call, and shares one run among waiting calls", async () => {
    const rounds = new Coalescer<number>();
    let runs = 0;
    const call = (): Promise<number> => rounds.run("k", async () => ++runs);
    expect(await Promise.all([call(), call(), call()])).toEqual([1, 2, 2]);
    await expect(rounds.run("k", () => Promise.reject(new Error("no")))).rejects.toThrow("no");
    expect(await call()).toBe(3);
  });
});

onClusterTargets("TLS in front of a member", ({ program, flags }) => {
  it("is passed through by the gateway and terminated by the proxy, which requires client certificates and presents one without a common name", async () => {
    const testCa = await TestCa.create("ca");
    onTestFinished(() => testCa.remove());
    const ca = testCa.caFile;
    const [served, nameless] = [await testCa.issue({ commonName: "server" }), await testCa.issue()];
    const serving = [`--cert-file=${served.certFile}`, `--key-file=${served.keyFile}`, `--trusted-ca-file=${ca}`];
    await using member = await Member.create(program, [...flags, ...serving, "--client-cert-auth"], "https");
    await member.start();
    const toMember = [`--endpoints=https://${member.endpoint}`, `--cacert=${ca}`];
    const named = ProxyProcess.start("grpc-proxy", [
      ...toMember,
      `--cert=${served.certFile}`,
      `--key=${served.keyFile}`,
    ]);
    await expect(named).rejects.toThrow("cert has non empty Common Name (server)");
    toMember.push(`--cert=${nameless.certFile}`, `--key=${nameless.keyFile}`);
    await using proxy = await ProxyProcess.start("grpc-proxy", [...toMember, ...serving]);
    await using gateway = await ProxyProcess.start("gateway", [`--endpoints=${proxy.endpoint}`]);
    const endpoints = `https://${gateway.endpoint}`;
    await using client = createClient({ endpoints, tls: { ca: { file: ca }, cert: served.cert, key: served.key } });
    await client.put("k", "v");
    await using withoutCertificate = createClient({ endpoints, tls: { ca: { file: ca } } });
    await expect(withoutCertificate.get("k")).rejects.toThrow(/certificate/);
    await using auto = await ProxyProcess.start("grpc-proxy", [
      ...toMember,
      "--auto-tls",
      `--data-dir=${member.directory}`,
    ]);
    const made = { file: join(member.directory, "fixtures/client/cert.pem") };
    await using trusting = createClient({ endpoints: `https://${auto.endpoint}`, tls: { ca: made } });
    expect(await trusting.get("k")).toMatchObject({ value: "v" });
  });
});
