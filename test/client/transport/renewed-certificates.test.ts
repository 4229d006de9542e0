/** Temporary certificate failures: long-running operations resume once the certificates are fixed. */
import type { SecureContextOptions } from "node:tls";
import { afterAll, beforeAll, beforeEach, expect, it } from "vitest";
import { createCache } from "../../../src/client/cache/index.js";
import { lock, withLock } from "../../../src/client/concurrency/index.js";
import { endpoints, register } from "../../../src/client/discovery/index.js";
import { createClient, type EtcdClient, type LogEntry } from "../../../src/client/index.js";
import { mirror } from "../../../src/client/mirror/index.js";
import { wipe } from "../../../src/server/testing/local-server.js";
import { type IssuedCertificate, TestCa } from "../../support/certificates.js";
import { startTlsProxy } from "../../support/network/tls-proxy.js";
import type { RealEtcd } from "../../support/real-etcd.js";
import { onTargets, withServer } from "../on-targets.js";

let trustedCa: TestCa;
let untrustedCa: TestCa;
let good: SecureContextOptions;
let clientCert: IssuedCertificate;
beforeAll(async () => {
  trustedCa = await TestCa.create("house CA");
  untrustedCa = await TestCa.create("some other CA");
  const { cert, key } = await trustedCa.issue();
  good = { cert, key, ca: trustedCa.ca };
  clientCert = await trustedCa.issue();
});
afterAll(() => {
  trustedCa.remove();
  untrustedCa.remove();
});

interface TlsFault {
  /** The problem with the server's certificate or TLS settings. */
  readonly fault: string;
  readonly present: () => Promise<SecureContextOptions>;
  /** The client's error message. */
  readonly text: RegExp;
  /** Whether the client logs the failure as permanent. A server that only closes the connection may just be shutting down. */
  readonly isLogged: boolean;
}

const tlsFaults: readonly TlsFault[] = [
  {
    fault: "an expired certificate",
    present: () => withCertificate(trustedCa.issue({ validHours: { from: -48, until: -24 } })),
    text: /has expired/,
    isLogged: true,
  },
  {
    fault: "a certificate from an unknown CA",
    present: () => withCertificate(untrustedCa.issue()),
    text: /was not issued by a CA in tls\.ca/,
    isLogged: true,
  },
  {
    fault: "a certificate for another name",
    present: () => withCertificate(trustedCa.issue({ names: ["DNS:old.example"] })),
    text: /is not valid for 127\.0\.0\.1/,
    isLogged: true,
  },
  {
    fault: "a server that does not trust the client certificate",
    present: async () => ({ ...good, ca: untrustedCa.ca }),
    text: /the client certificate .* may be revoked, or from an untrusted CA/,
    isLogged: false,
  },
];

async function withCertificate(issued: Promise<IssuedCertificate>): Promise<SecureContextOptions> {
  const { cert, key } = await issued;
  return { ...good, cert, key };
}

/** Starts every kind of long-running operation. `seen` collects the names of the operations that have received their expected result. */
class LongRunningOperations implements AsyncDisposable {
  readonly seen = new Set<string>();
  private readonly ending = new AbortController();
  private readonly running: Promise<void>[] = [];

  async begin(client: EtcdClient, plain: EtcdClient): Promise<void> {
    const { signal } = this.ending;
    const range = { prefix: "k/" };
    const watch = client.watch(range, { signal });
    await watch.started;
    this.follow("watch", watch.events(), (event) => event.type === "put" && event.kv.key === "k/after");
    this.follow("follow", client.follow(range, { signal }), (step) => step.kind === "delta" && step.events.length > 0);
    this.follow("endpoints()", endpoints(client, "svc", { signal }), (found) => found.length > 1);
    this.follow("mirror", mirror(client, plain, { ...range, toPrefix: "copy/", signal }), ({ puts }) => puts > 0);
    const cache = await createCache(client, range, { signal });
    this.follow("cache", cache.watch(undefined, { signal }), ({ events }) => events.length > 0);
    const registration = await register(client, "svc", "10.0.0.1:1", { ttl: 60, signal });
    registration.signal.addEventListener("abort", () => signal.aborted || this.seen.add("the registration ended"));
    this.track("lock", () => withLock(client, "mutex", async () => {}, { ttl: 60, signal }));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.ending.abort();
    await Promise.all(this.running);
  }

  private follow<T>(name: string, source: AsyncIterable<T>, isAwaited: (item: T) => boolean): void {
    this.track(name, async () => {
      for await (const item of source) if (isAwaited(item)) return;
    });
  }

  private track(name: string, work: () => Promise<void>): void {
    const ended = (error: unknown): unknown => this.ending.signal.aborted || this.seen.add(`${name}: ${String(error)}`);
    this.running.push(
      work()
        .then(() => void this.seen.add(name), ended)
        .then(() => undefined),
    );
  }
}

onTargets("long-running operations", (target) => {
  let server: RealEtcd;
  let plain: EtcdClient;
  withServer(target, (started) => ({ server, client: plain } = started));
  beforeEach(() => wipe(plain));

  it.each(tlsFaults)("survive $fault", async ({ present, text, isLogged }) => {
    await using front = await startTlsProxy(server.endpoint, good);
    const logged: LogEntry[] = [];
    await using client = createClient({
      endpoints: front.endpoint,
      tls: { ca: trustedCa.ca, cert: clientCert.cert, key: clientCert.key },
      retry: { maxMs: 100 },
      log: (entry) => void logged.push(entry),
    });
    const holder = await lock(plain, "mutex");
    await using work = new LongRunningOperations();
    await work.begin(client, plain);
    await expect.poll(async () => (await plain.list({ prefix: "mutex/" })).kvs.length).toBe(2);
    const events = client.status();
    front.present(await present());
    for await (const event of events) if (event.type === "unhealthy" && text.test(event.cause.message)) break;
    await plain.put("k/after", "1");
    await register(plain, "svc", "10.0.0.2:1");
    await holder.release();
    const got = client.get("k/after");
    front.present(good);
    expect((await got)?.value).toBe("1");
    const all = ["cache", "endpoints()", "follow", "lock", "mirror", "watch"];
    await expect.poll(() => [...work.seen].toSorted(), { timeout: 15_000 }).toEqual(all);
    expect(logged).toHaveLength(isLogged ? 1 : 0);
    for (const entry of logged) {
      expect(entry).toMatchObject({ level: "warn", endpoint: front.endpoint, message: expect.stringMatching(text) });
    }
  });
});

it("fails immediately if the certificate is rejected on the first connection", async () => {
  await using front = await startTlsProxy("http://127.0.0.1:1", await withCertificate(untrustedCa.issue()));
  await using client = createClient({ endpoints: front.endpoint, tls: { ca: trustedCa.ca }, timeoutMs: 60_000 });
  await expect(client.get("x")).rejects.toMatchObject({ code: "ConnectFailed", retryable: false });
  await expect(client.watch("x").started).rejects.toMatchObject({ code: "ConnectFailed" });
});
