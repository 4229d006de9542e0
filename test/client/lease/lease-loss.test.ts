/** The state of a lease and the reported cause of its loss, tested with a fake transport. */
import { afterEach, describe, expect, it, vi } from "vitest";
import { Code, status } from "../../../proto/status.js";
import { createClient, type EtcdClient, type Lease, observe, TransportError } from "../../../src/client/index.js";
import { FakeKeepAlive } from "./fake-keepalive.js";

const clients: EtcdClient[] = [];

function createTrackedClient(transport: FakeKeepAlive): EtcdClient {
  const client = createClient({
    endpoints: [...transport.endpoints.keys()],
    transport,
    clock: { now: () => Date.now() },
  });
  clients.push(client);
  return client;
}

afterEach(async () => {
  vi.useRealTimers();
  await Promise.all(clients.splice(0).map((client) => client.close()));
});

describe("a lost lease", () => {
  it("reports the endpoint that failed", async () => {
    vi.useFakeTimers();
    const transport = new FakeKeepAlive(["one:1"]);
    const lease = await createTrackedClient(transport).leases.grant(9);
    transport.at("one:1").mode = "refuses";
    await vi.advanceTimersByTimeAsync(9_500);
    expect(lease.signal.reason).toMatchObject({ reason: "unreachable", cause: { endpoint: "one:1" } });
  });

  it("reports a renewal timeout if the server stopped responding", async () => {
    vi.useFakeTimers();
    const transport = new FakeKeepAlive(["one:1"]);
    const lease = await createTrackedClient(transport).leases.grant(9);
    transport.at("one:1").mode = "silent";
    await vi.advanceTimersByTimeAsync(9_500);
    const { cause } = lease.signal.reason as { cause?: unknown };
    expect(String(cause)).toMatch(/one:1: lease renewal timed out/);
  });
});

async function revokeWithError(error: TransportError): Promise<{ lease: Lease; failure: unknown }> {
  const transport = new FakeKeepAlive(["one:1"]);
  transport.revocation = error;
  const lease = await createTrackedClient(transport).leases.grant(60);
  try {
    await lease.revoke();
  } catch (failure) {
    return { lease, failure };
  }
  throw new Error("expected the revocation to fail");
}

describe("a failed revocation", () => {
  it("marks the lease as lost if the error is LeaseNotFound", async () => {
    const { code: grpcStatus, message } = status.LeaseNotFound;
    const { lease, failure } = await revokeWithError(new TransportError(message, { grpcStatus, sent: true }));
    expect(failure).toMatchObject({ code: "LeaseNotFound" });
    expect(lease.state).toBe("lost");
    expect(lease.signal.reason).toMatchObject({ reason: "revoked" });
  });

  it("marks the lease as suspect until the next renewal if the response was lost", async () => {
    const { lease, failure } = await revokeWithError(
      new TransportError("Connection dropped", { grpcStatus: Code.UNAVAILABLE, sent: true }),
    );
    expect(failure).toMatchObject({ outcome: "unknown" });
    expect(lease).toMatchObject({ state: "suspect", remainingMs: 0 });
    await expect.poll(() => lease.state).toBe("held");
  });

  it("leaves the lease held if the request was never sent", async () => {
    const { lease } = await revokeWithError(
      new TransportError("trying to send message larger than max", {
        grpcStatus: Code.RESOURCE_EXHAUSTED,
        sent: false,
      }),
    );
    expect(lease.state).toBe("held");
  });
});

describe("renewals of a lease with a TTL of 40 days", () => {
  it("continue after the first response", async () => {
    vi.useFakeTimers();
    const transport = new FakeKeepAlive(["one:1"]);
    // Exceeds the maximum delay of `setTimeout`.
    transport.ttlSeconds = 40n * 24n * 3_600n;
    const responses = createTrackedClient(transport).raw.lease.keepAlive(5n)[Symbol.asyncIterator]();
    expect(await responses.next()).toMatchObject({ done: false });
    const second = responses.next();
    await vi.advanceTimersByTimeAsync(15 * 24 * 3_600_000);
    expect(await second).toMatchObject({ done: false, value: { TTL: transport.ttlSeconds } });
    await responses.return?.();
  });
});

describe("a leader change", () => {
  it("is published once", async () => {
    const changes: unknown[] = [];
    using _ = observe("litecd:leader", (change) => changes.push(change));
    const client = createTrackedClient(new FakeKeepAlive(["one:1", "two:2"]));
    await client.ready();
    expect(changes).toEqual([{ memberId: 1n, term: 2n }]);
  });
});
