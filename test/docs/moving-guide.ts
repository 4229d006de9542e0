/** Follows docs/guides/moving.md from a real etcd with mutual TLS to three members and back. Each machine is a loopback address. */
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { existsSync, mkdirSync, mkdtempSync, readFileSync } from "node:fs";
import { createServer as createHttpServer } from "node:http";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { expect } from "vitest";
import { createClient } from "../../src/client/index.js";
import { opensslCa, opensslPair } from "../support/files/openssl-ca.js";
import { etcdIn, Member } from "../support/member.js";
import { realEtcdDirectory } from "../support/real-etcd.js";
import { readPage } from "./pages.js";
import type { Sandbox } from "./sandbox.js";
import { parseSteps, type Step, Substitutions } from "./transcript.js";

export interface Site {
  /** Stands for /etc/kubernetes/pki. */
  readonly pki: string;
  /** The load balancer's IP address. Its port is 2379. */
  readonly host: string;
}

export interface Application {
  /** Writes the files of `kubeadm init phase certs`. */
  createCertificates(site: Site): void;
  /** Starts a client of the load balancer. `check` resolves once that client has made progress. */
  start(site: Site): Promise<AsyncDisposable & { check(): Promise<void> }>;
}

/** Imitates kubeadm and kube-apiserver, which only the nightly run has. */
const imitation: Application = {
  createCertificates({ pki, host }) {
    mkdirSync(join(pki, "etcd"));
    const issuer = opensslCa(pki, "etcd/ca", { subject: "/CN=etcd-ca", key: "rsa:2048" });
    const extensions = [`subjectAltName=IP:127.0.0.1,IP:${host}`];
    const names = {
      "etcd/server": "node",
      "etcd/healthcheck-client": "check",
      "apiserver-etcd-client": "kube-apiserver-etcd-client",
    };
    for (const [file, name] of Object.entries(names))
      opensslPair(pki, file, { issuer, subject: `/CN=${name}`, extensions });
  },
  async start({ pki, host }) {
    const file = (name: string) => ({ file: join(pki, name) });
    const tls = {
      ca: file("etcd/ca.crt"),
      cert: file("apiserver-etcd-client.crt"),
      key: file("apiserver-etcd-client.key"),
    };
    // An SDK client stays with its first cluster, so each write has a new one.
    const check = async (): Promise<void> => {
      await using client = createClient({ endpoints: `https://${host}:2379`, tls, timeoutMs: slowly.timeout });
      const { ID: lease } = await client.raw.lease.leaseGrant({ TTL: 600n });
      await client.raw.kv.put({ key: Buffer.from("event"), lease });
    };
    await check();
    return { check, [Symbol.asyncDispose]: () => Promise.resolve() };
  },
};

const slowly = { timeout: 60_000, interval: 100 };

const mask = (output: string): string =>
  output
    .replace(/^(?:Stop the old members at|Keeping \d+ leases? alive:) .*\n/gm, "")
    // The mirror reports each new reason for its wait, such as a reset by a member that is starting.
    .replace(/^waiting for .*\n(?=.)/gm, "")
    .replace(/\d+ (revision|lease)s?|(?<=revision |about )\d+|(?<=^waiting for ).*/gm, "N");
const isCutOver = ({ input }: Step): boolean => input?.includes("switch-clients new") === true;

/** The application decides the revisions and the TTLs, and the mirror may name members that it waits for. */
class AnyNumbers extends Substitutions {
  override matches(documented: string, printed: string): boolean {
    return super.matches(mask(documented), mask(printed));
  }
}

export async function runMovingGuide(sandbox: Sandbox, application: Application = imitation): Promise<void> {
  const pki = mkdtempSync(join(sandbox.directory, "pki-"));
  const network = `127.${randomInt(2, 255)}.${randomInt(255)}`;
  const site = { pki, host: `${network}.100` };
  application.createCertificates(site);
  const files = { "cert-file": "server.crt", "key-file": "server.key", "trusted-ca-file": "ca.crt" };
  const flags = Object.entries(files).map(([flag, name]) => `--${flag}=${join(pki, "etcd", name)}`);
  await using old = await Member.create(etcdIn(realEtcdDirectory), [...flags, "--client-cert-auth"], "https");
  await old.start();
  const backends = { old: [old.endpoint], new: [1, 2, 3].map((at) => `${network}.${at}:2379`) };
  using balancer = await startBalancer(site.host, backends);
  await sandbox.addProgram({ name: "switch-clients", command: "curl", args: ["-s", balancer.controlUrl, "-d"] });
  await using client = await application.start(site);

  const dataDir = (member: number): string => join(pki, `litecd-${member}`);
  const localize = (words: string, member: number): string =>
    words
      .replace("--advertise 10.0.1.1", `--advertise 10.0.1.${member}`)
      .replace("--token-file token", `--token-file ${join(dataDir(1), "join-token")}`)
      .replace("litecd.log", `${dataDir(member)}.log`)
      .replaceAll("10.0.0.100", site.host)
      .replaceAll("10.0.0.1:2379", old.endpoint)
      .replaceAll("10.0.1.", `${network}.`)
      .replaceAll("/etc/kubernetes/pki", pki)
      .replaceAll("/var/lib/litecd", dataDir(member));
  const documented = parseSteps(readPage("docs/guides/moving.md"));
  const out = documented.slice(0, documented.findIndex(isCutOver) + 1);
  expect(out.filter(({ input, terminal }) => input !== undefined && terminal !== "member")).toHaveLength(6);
  const steps = documented.flatMap((step) =>
    (step.terminal === "member" ? [1, 2, 3] : [1]).map((member) => ({
      ...step,
      terminal: step.terminal === "member" ? `member ${member}` : step.terminal,
      input: step.input && localize(step.input, member),
      output: localize(step.output, member),
    })),
  );
  const hasJoined = (member: number): boolean =>
    existsSync(`${dataDir(member)}.log`) &&
    readFileSync(`${dataDir(member)}.log`, "utf8").includes("ready to serve client requests");
  const inUse = async (cluster: keyof typeof backends): Promise<void> => {
    await expect.poll(() => balancer.target, slowly).toBe(cluster);
    await client.check();
  };
  const end = { terminal: "", line: 0, input: "true\n", output: "", isLast: false };
  let previous: Step | undefined;
  await sandbox.run([...steps, end], new AnyNumbers(), async (step) => {
    if (isCutOver(step)) {
      await expect.poll(() => [1, 2, 3].every(hasJoined), slowly).toBe(true);
      await inUse("old");
    }
    if (previous !== undefined && isCutOver(previous)) {
      await inUse("new");
      await old.stop();
    }
    if (step.input?.includes("--lift-fence")) await old.start();
    if (step.input?.includes("switch-clients old")) await inUse("new");
    if (step === end) await inUse("old");
    previous = step;
  });
}

/** A TCP load balancer. A POST to `controlUrl` switches it to the cluster that the body names, and closes its connections. */
async function startBalancer(host: string, backends: Readonly<Record<string, readonly string[]>>) {
  const sockets = new Set<Socket>();
  let [target, connections] = ["old", 0];
  const server = createServer((client) => {
    const addresses = backends[target] ?? [];
    const { hostname, port } = new URL(`tcp://${addresses[connections++ % addresses.length]}`);
    const backend = connect(Number(port), hostname);
    for (const [from, to] of [
      [client, backend],
      [backend, client],
    ] as const) {
      sockets.add(from.setNoDelay());
      from
        .on("error", () => {})
        .on("close", () => sockets.delete(from) && to.destroy())
        .pipe(to);
    }
  }).listen(2379, host);
  const cut = (): void => sockets.forEach((socket) => void socket.destroy());
  const control = createHttpServer((request, response) => {
    void text(request).then((name) => {
      target = name;
      cut();
      response.end();
    });
  }).listen(0, "127.0.0.1");
  await Promise.all([once(server, "listening"), once(control, "listening")]);
  return {
    controlUrl: `http://127.0.0.1:${(control.address() as AddressInfo).port}`,
    get target() {
      return target;
    },
    [Symbol.dispose]() {
      for (const one of [server, control]) one.close();
      cut();
    },
  };
}
