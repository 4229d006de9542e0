/** Retry rules: which calls are retried after which failures, tested with a scripted transport. */
import { afterEach, describe, expect, it, vi } from "vitest";
import { Code, type StatusName, status } from "../../../proto/status.js";
import { backoffMs } from "../../../src/base/async/timers.js";
import {
  type ClientOptions,
  CompactedError,
  createClient,
  type EtcdError,
  op,
  UnsupportedError,
} from "../../../src/client/index.js";
import type { Connection, Duplex, Method, Transport, WireCall } from "../../../src/client/transport/transport.js";
import { TransportError } from "../../../src/client/transport/transport.js";
import { isFenceLookup } from "../../support/clients/fence-lookup.js";

/** The scripted result of one attempt. */
type ScriptedResult =
  | "ok"
  | { readonly grpcStatus: number; readonly message: string; readonly sent?: boolean }
  | "hang";

interface Attempt {
  readonly endpoint: string;
  readonly path: string;
  readonly metadata: Readonly<Record<string, string>>;
  readonly deadlineMs: number | undefined;
}

/** Gives each attempt the next scripted result, or "ok" once the script is exhausted. */
class ScriptedTransport implements Transport {
  readonly attempts: Attempt[] = [];
  /** The timeout passed to each `ready()` call. */
  readonly connectMs: number[] = [];
  connected = true;
  /** Called on each attempt, before it gets its result. */
  onAttempt: () => void = () => {};
  /** Called whenever the client waits for a connection. */
  onConnect: () => void = () => {};
  private readonly script: ScriptedResult[];

  constructor(script: readonly ScriptedResult[]) {
    this.script = [...script];
  }

  connect(endpoint: string): Connection {
    return {
      isReady: () => this.connected,
      ready: async ({ timeoutMs }) => {
        this.connectMs.push(timeoutMs);
        this.onConnect();
      },
      unary: async (method, request, call) =>
        isFenceLookup(request) ? method.decode(Buffer.alloc(0)) : this.nextResult(endpoint, method, call),
      serverStream: () => never(),
      duplex: <Req, Res>(): Duplex<Req, Res> => never(),
      close: () => {},
    };
  }

  private async nextResult<Req, Res>(endpoint: string, method: Method<Req, Res>, call: WireCall): Promise<Res> {
    // The client's own topology probes do not count as attempts.
    if (/\/(Status|MemberList|Alarm)$/.test(method.path)) return method.decode(Buffer.alloc(0));
    this.attempts.push({ endpoint, path: method.path, metadata: call.metadata, deadlineMs: call.deadlineMs });
    this.onAttempt();
    const nextResult = this.script.shift() ?? "ok";
    if (nextResult === "ok") return method.decode(Buffer.alloc(0));
    if (nextResult === "hang") {
      await new Promise<void>((resolve) => call.signal?.addEventListener("abort", () => resolve()));
      throw new TransportError("Call cancelled", { grpcStatus: Code.CANCELLED, sent: true });
    }
    throw new TransportError(nextResult.message, { grpcStatus: nextResult.grpcStatus, sent: nextResult.sent ?? true });
  }
}

function never(): never {
  throw new Error("ScriptedTransport does not support streams");
}

const serverError = (name: StatusName): ScriptedResult => ({
  grpcStatus: status[name].code,
  message: status[name].message,
});
const dropped: ScriptedResult = { grpcStatus: Code.UNAVAILABLE, message: "Connection dropped" };

function scripted(script: readonly ScriptedResult[], options: Partial<ClientOptions> = {}) {
  const transport = new ScriptedTransport(script);
  const client = createClient({ endpoints: ["a", "b"], routing: "spread", transport, ...options });
  return { transport, client };
}

async function catchError(promise: Promise<unknown>): Promise<EtcdError> {
  return promise.then(
    () => {
      throw new Error("expected the call to fail");
    },
    (error: unknown) => error as EtcdError,
  );
}

afterEach(() => {
  vi.useRealTimers();
  vi.restoreAllMocks();
});

describe("a write", () => {
  it.each<[string, ScriptedResult]>([
    ["it was never sent", { grpcStatus: Code.UNAVAILABLE, message: "No connection established", sent: false }],
    ["the member had no leader", serverError("NoLeader")],
    ["the server had too many requests", serverError("TooManyRequests")],
    ["the member is a learner", serverError("NotSupportedForLearner")],
    [
      "the member is an etcd 3.5 learner, which uses another status code",
      { grpcStatus: Code.UNAVAILABLE, message: status.NotSupportedForLearner.message },
    ],
  ])("is retried if %s", async (_why, nextResult) => {
    const { transport, client } = scripted([nextResult]);
    await client.put("k", "v");
    expect(transport.attempts).toHaveLength(2);
  });

  it.each<[StatusName]>([
    ["Stopped"],
    ["Timeout"],
    ["TimeoutDueToLeaderFail"],
    ["TimeoutDueToConnectionLost"],
    ["LeaderChanged"],
    ["RaftProposalDropped"],
    ["Canceled"],
    ["ContextDeadlineExceeded"],
    ["Corrupt"],
    ["NoSpace"],
  ])("is not retried after %s, and its outcome is unknown", async (name) => {
    const { transport, client } = scripted([serverError(name)]);
    expect(await catchError(client.put("k", "v"))).toMatchObject({
      code: name,
      outcome: "unknown",
      attempts: 1,
      retryable: name !== "Corrupt" && name !== "NoSpace",
      serverMessage: status[name].message,
    });
    expect(transport.attempts).toHaveLength(1);
  });

  it.each<[string, ScriptedResult]>([
    ["a dropped connection", dropped],
    ["an unexpected CANCELLED", { grpcStatus: Code.CANCELLED, message: "Call cancelled" }],
    ["a premature DEADLINE_EXCEEDED", { grpcStatus: Code.DEADLINE_EXCEEDED, message: "too slow" }],
    ["a broken stream", { grpcStatus: Code.INTERNAL, message: "Received RST_STREAM with code 2" }],
    [
      "a RESOURCE_EXHAUSTED from the transport",
      { grpcStatus: Code.RESOURCE_EXHAUSTED, message: "Bandwidth exhausted" },
    ],
    ["an unrecognized error message", { grpcStatus: Code.UNKNOWN, message: "something else" }],
  ])("is not retried after %s, and its outcome is unknown", async (_what, nextResult) => {
    const { transport, client } = scripted([nextResult]);
    expect(await catchError(client.put("k", "v"))).toMatchObject({ outcome: "unknown", attempts: 1 });
    expect(transport.attempts).toHaveLength(1);
  });

  it.each<[StatusName]>([
    ["EmptyKey"],
    ["LeaseNotFound"],
    ["PermissionDenied"],
    ["TooManyOps"],
    ["RequestTooLarge"],
    ["Unhealthy"],
    ["InvalidAuthToken"],
  ])("fails permanently with %s", async (name) => {
    const { transport, client } = scripted([serverError(name)]);
    expect(await catchError(client.put("k", "v"))).toMatchObject({
      code: name,
      outcome: "not-applied",
      retryable: false,
    });
    expect(transport.attempts).toHaveLength(1);
  });

  it("is retried after any transient error if the caller marks it as idempotent", async () => {
    const { transport, client } = scripted([dropped, serverError("LeaderChanged"), serverError("Timeout")]);
    await client.put("k", "v", { retry: "idempotent" });
    expect(transport.attempts).toHaveLength(4);
  });

  it("is not retried after NoSpace, even if it is idempotent", async () => {
    const { transport, client } = scripted([serverError("NoSpace")]);
    const failure = await catchError(client.put("k", "v", { retry: "idempotent" }));
    expect(failure).toMatchObject({ code: "NoSpace", outcome: "unknown", retryable: false });
    expect(transport.attempts).toHaveLength(1);
  });

  it.each<[StatusName, "not-applied" | "unknown"]>([
    ["LeaseNotFound", "not-applied"],
    ["NoLeader", "not-applied"],
    ["PermissionDenied", "unknown"],
    ["MutexSessionExpired", "unknown"],
    ["Compacted", "unknown"],
  ])("that waits in a lock or election queue and fails with %s has the outcome %s", async (name, outcome) => {
    const { client } = scripted(Array.from({ length: 200 }, () => serverError(name)));
    const queueName = new TextEncoder().encode("lock");
    expect(await catchError(client.raw.lock.lock({ name: queueName, lease: 1n }))).toMatchObject({
      code: name,
      outcome,
    });
    const campaign = client.raw.election.campaign({ name: queueName, lease: 1n });
    expect(await catchError(campaign)).toMatchObject({ code: name, outcome });
  });

  it("keeps its unknown outcome if a later attempt is rejected", async () => {
    const { client } = scripted([dropped, serverError("LeaseNotFound")]);
    expect(await catchError(client.put("k", "v", { retry: "idempotent" }))).toMatchObject({
      code: "LeaseNotFound",
      outcome: "unknown",
      attempts: 2,
    });
  });

  it("tries the members for at most 600 ms while there is no leader, however long the backoff is", async () => {
    vi.useFakeTimers();
    const { transport, client } = scripted(Array.from({ length: 200 }, () => serverError("NoLeader")));
    const random = vi.spyOn(Math, "random").mockReturnValue(0.99);
    for (let pause = 0; pause < 6; pause++) random.mockReturnValueOnce(0);
    const failing = catchError(client.put("k", "v"));
    await vi.advanceTimersByTimeAsync(599);
    const { length } = transport.attempts;
    await vi.advanceTimersByTimeAsync(3);
    // A final attempt is made at the end of that period, since an election may have finished by then.
    expect(transport.attempts.length).toBeGreaterThan(length);
    expect(await failing).toMatchObject({ code: "NoLeader", outcome: "not-applied" });
  });

  it.each([
    ["NoLeader", "no leader"],
    ["TooManyRequests", "too many requests"],
  ] as const)("names the cause %s if the read before an update times out", async (name, text) => {
    vi.useFakeTimers();
    const { client } = scripted(Array.from({ length: 200 }, () => serverError(name)));
    const failing = catchError(client.update("k", () => "v", { timeoutMs: 1000 }));
    await vi.advanceTimersByTimeAsync(1001);
    expect((await failing).message).toMatch(
      new RegExp(`^update: timed out after 1000 ms \\(\\S+ reported ${text}\\)$`),
    );
  });

  it.each([
    [0, ""],
    [15_000, ", 16 s ago"],
  ])("reports the age of an endpoint's failure %i ms before the call that timed out", async (pauseMs, age) => {
    vi.useFakeTimers();
    const refused = { grpcStatus: Code.UNAVAILABLE, message: "connect ECONNREFUSED", sent: false };
    const late = { grpcStatus: Code.DEADLINE_EXCEEDED, message: "Deadline exceeded" };
    const { transport, client } = scripted([refused, "ok", "ok", late]);
    // After two puts, it is the turn of the endpoint that has not failed.
    for (let n = 0; n < 2; n++) await client.put("k", "v");
    await vi.advanceTimersByTimeAsync(pauseMs);
    transport.onAttempt = () => vi.advanceTimersByTime(900);
    const { message } = await catchError(client.put("k", "v", { timeoutMs: 900 }));
    expect(message).toMatch(new RegExp(`^put: timed out after 900 ms \\([ab]: connect ECONNREFUSED${age}\\)$`));
  });

  it("requires a leader, as does a linearizable read", async () => {
    const { transport, client } = scripted([]);
    await client.put("k", "v");
    await client.get("k");
    await client.get("k", { consistency: "serializable" });
    await client.put("k", "v", { requireLeader: false });
    const requested = transport.attempts.map(({ metadata }) => metadata["hasleader"]);
    expect(requested).toEqual(["true", "true", undefined, undefined]);
    expect(transport.attempts[0]?.metadata["client-api-version"]).toBe("3.7");
  });
});

describe("a read", () => {
  it.each([
    ["linearizable", "true"],
    ["serializable", undefined],
  ] as const)("of many keys that is %s sends hasleader: %s", async (consistency, hasleader) => {
    const { transport, client } = scripted([serverError("PermissionDenied")]);
    await catchError(client.getMany(["a", "b"], { consistency }));
    expect(transport.attempts.map(({ metadata }) => metadata["hasleader"])).toEqual([hasleader]);
  });

  it("at a time looks up the revision with the caller's metadata", async () => {
    const { transport, client } = scripted([serverError("PermissionDenied")]);
    await catchError(client.get("k", { at: new Date(1000), metadata: { tenant: "a" } }));
    expect(transport.attempts).toMatchObject([{ metadata: { tenant: "a" } }]);
  });
});

describe("a server error that has its own error class", () => {
  it("is an instance of that class for every method", async () => {
    const { client } = scripted([serverError("Compacted"), serverError("Compacted")]);
    const unknown = { message: status.Compacted.message, compactRevision: 0n, resumeRevision: 0n };
    for (const call of [client.compact(1n), client.txn({ then: [op.put("k", "v")] })]) {
      const error = await catchError(call);
      expect(error).toBeInstanceOf(CompactedError);
      expect(error).toMatchObject({ ...unknown, code: "Compacted", outcome: "not-applied", attempts: 1 });
    }
  });

  it("is an instance of that class even if an earlier attempt had an unknown outcome", async () => {
    const lacking = { grpcStatus: Code.UNIMPLEMENTED, message: "unknown method Put" };
    const { client } = scripted([dropped, lacking]);
    const error = await catchError(client.put("k", "v", { retry: "idempotent" }));
    expect(error).toBeInstanceOf(UnsupportedError);
    expect(error).toMatchObject({ method: "/etcdserverpb.KV/Put", outcome: "unknown" });
  });
});

describe("a read", () => {
  it("is retried on another endpoint after any transient error", async () => {
    const transientErrors: ScriptedResult[] = [
      dropped,
      serverError("LeaderChanged"),
      serverError("Timeout"),
      serverError("Stopped"),
    ];
    const { transport, client } = scripted(transientErrors);
    await client.get("k");
    expect(
      transport.attempts
        .map(({ endpoint }) => endpoint)
        .slice(0, 2)
        .toSorted(),
    ).toEqual(["a", "b"]);
    expect(transport.attempts).toHaveLength(5);
  });

  it("is not retried if retry is none", async () => {
    const { transport, client } = scripted([dropped]);
    expect(await catchError(client.get("k", { retry: "none" }))).toMatchObject({ outcome: "not-applied", attempts: 1 });
    expect(transport.attempts).toHaveLength(1);
  });

  it("fails at its deadline with the error of each endpoint", async () => {
    vi.useFakeTimers();
    const { client } = scripted(Array.from({ length: 200 }, () => dropped));
    const failing = catchError(client.get("k", { timeoutMs: 150 }));
    await vi.advanceTimersByTimeAsync(151);
    const error = await failing;
    expect(error).toMatchObject({ code: "TimedOut", grpcStatus: 4, outcome: "not-applied", retryable: true });
    expect(error.message).toContain("a: Connection dropped");
    expect(error.message).toContain("b: Connection dropped");
  });

  it("stops after maxAttempts", async () => {
    const { transport, client } = scripted(
      Array.from({ length: 200 }, () => dropped),
      { retry: { maxAttempts: 3 } },
    );
    expect(await catchError(client.get("k"))).toMatchObject({ code: "ConnectionLost", attempts: 3 });
    expect(transport.attempts).toHaveLength(3);
  });

  // With the default backoff, 300 attempts would take minutes.
  it.each([{ baseMs: 0 }, { maxMs: 0 }])("backs off according to the retry policy %j", async (pauses) => {
    const { client } = scripted(
      Array.from({ length: 300 }, () => dropped),
      { retry: { ...pauses, maxAttempts: 300 }, timeoutMs: 15_000 },
    );
    expect(await catchError(client.get("k"))).toMatchObject({ code: "ConnectionLost", attempts: 300 });
  });
});

describe("the timeout of a call", () => {
  it("is shared by its attempts, each of which gets the remaining time", async () => {
    let nowMs = 0;
    const { transport, client } = scripted([dropped, dropped, dropped], { clock: { now: () => nowMs } });
    transport.onAttempt = () => {
      nowMs += 200;
    };
    await client.get("k", { timeoutMs: 1_000 });
    expect(transport.attempts.map(({ deadlineMs }) => deadlineMs)).toEqual([1_000, 800, 600, 400]);
    const late = scripted([dropped, dropped], { clock: { now: () => nowMs } });
    late.transport.onAttempt = transport.onAttempt;
    await expect(late.client.get("k", { timeoutMs: 400 })).rejects.toMatchObject({ code: "TimedOut", attempts: 2 });
  });

  it("does not blame the connection if it expires just before the request is sent", async () => {
    // Each reading of the clock takes a millisecond, as if the process were descheduled there.
    let nowMs = 0;
    const { client } = scripted([], { clock: { now: () => nowMs++ } });
    await client.get("k");
    // A signal keeps the calls off the fast path, which does not check the deadline before sending.
    const { signal } = new AbortController();
    const outcomes = new Set<string>();
    for (let timeoutMs = 0.5; timeoutMs < 20; timeoutMs += 1) {
      const outcome = client.get("k", { timeoutMs, signal }).then(() => "served");
      outcomes.add(await outcome.catch(({ code }: EtcdError) => code));
    }
    expect([...outcomes]).toEqual(["TimedOut", "served"]);
  });

  it("also limits the time to connect", async () => {
    const { transport, client } = scripted([], { connectTimeoutMs: 700, clock: { now: () => 0 } });
    transport.connected = false;
    await client.get("k", { timeoutMs: 300 });
    await client.get("k", { timeoutMs: 9_000 });
    expect(transport.connectMs).toEqual([300, 700]);
  });

  it("reports the last attempt's error if it expires while reconnecting", async () => {
    let nowMs = 0;
    const refused: ScriptedResult = { grpcStatus: Code.UNAVAILABLE, message: "connect ECONNREFUSED", sent: false };
    const { transport, client } = scripted([refused], { endpoints: "a", clock: { now: () => nowMs } });
    transport.connected = false;
    transport.onConnect = () => {
      if (transport.attempts.length > 0) nowMs = 400;
    };
    const error = await catchError(client.get("k", { timeoutMs: 400 }));
    expect(error).toMatchObject({ code: "ConnectFailed", outcome: "not-applied" });
    expect(error.message).toContain("a: connect ECONNREFUSED");
  });
});

describe("the backoff between attempts", () => {
  it("is random, with an upper bound that doubles up to maxMs", () => {
    const policy = { maxAttempts: 9, baseMs: 25, maxMs: 1_000 };
    const limits = (): number[] => [0, 1, 2, 3, 5, 6, 99].map((pauses) => backoffMs(policy, pauses, 1));
    vi.spyOn(Math, "random").mockReturnValue(1);
    expect(limits()).toEqual([25, 50, 100, 200, 800, 1_000, 1_000]);
    vi.spyOn(Math, "random").mockReturnValue(0.5);
    expect(limits()[0]).toBe(12.5);
  });
});

it("retries a write of a certificate-authenticated user after AuthOldRevision", async () => {
  const refused = Array.from({ length: 3 }, () => serverError("AuthOldRevision"));
  const { transport, client } = scripted(refused);
  await client.put("k", "v");
  expect(transport.attempts).toHaveLength(4);
});

describe("a token", () => {
  it("is refreshed only once per call if it is rejected", async () => {
    let requested = 0;
    const token = (): string => `t${++requested}`;
    const refused = [serverError("InvalidAuthToken"), serverError("AuthOldRevision")];
    const { transport, client } = scripted(refused, { auth: { token } });
    expect(await catchError(client.put("k", "v"))).toMatchObject({ code: "AuthOldRevision", outcome: "not-applied" });
    await client.put("k", "v");
    expect(transport.attempts.map(({ metadata }) => metadata["token"])).toEqual(["t1", "t2", "t2"]);
  });

  it("that is new gets five attempts, because an etcd follower may not have applied its login yet", async () => {
    let requested = 0;
    const refused = Array.from({ length: 8 }, () => serverError("InvalidAuthToken"));
    const { transport, client } = scripted(refused, { auth: { token: () => `t${++requested}` } });
    expect(await catchError(client.put("k", "v"))).toMatchObject({ code: "InvalidAuthToken", outcome: "not-applied" });
    await client.put("k", "v");
    expect(transport.attempts.map(({ metadata }) => metadata["token"]).join()).toBe("t1,t2,t2,t2,t2,t2,t2,t3,t3");
  });

  it("is fetched again after a transient login failure", async () => {
    const login = { username: "u", password: "p" };
    const { transport, client } = scripted([serverError("Timeout"), "ok", "ok"], { auth: login });
    await client.put("k", "v");
    expect(transport.attempts.map(({ path }) => path.split("/").at(-1))).toEqual([
      "Authenticate",
      "Authenticate",
      "Put",
    ]);
  });

  it("that cannot be refreshed leaves the outcome of an earlier attempt unknown", async () => {
    const login = { username: "u", password: "p" };
    const script: ScriptedResult[] = ["ok", dropped, serverError("InvalidAuthToken"), serverError("AuthFailed")];
    const { client } = scripted(script, { auth: login });
    expect(await catchError(client.put("k", "v", { retry: "idempotent" }))).toMatchObject({
      code: "AuthFailed",
      outcome: "unknown",
    });
  });

  it("is awaited only until the call's deadline", async () => {
    const { client } = scripted([], { auth: { token: () => new Promise<string>(() => {}) } });
    expect(await catchError(client.put("k", "v", { timeoutMs: 50 }))).toMatchObject({
      code: "ConnectFailed",
      outcome: "not-applied",
    });
  });
});
