/** What is repeated after which failure, seen on a client whose transport answers as the test says. */
import { afterEach, describe, expect, it, vi } from "vitest";
import { Code, type StatusName, status } from "../../proto/status.js";
import { backoffMs } from "../../src/client/calls/retry.js";
import {
  type ClientOptions,
  CompactedError,
  createClient,
  type EtcdError,
  op,
  UnsupportedError,
} from "../../src/client/index.js";
import type { Connection, Duplex, Method, Transport, WireCall } from "../../src/client/transport/transport.js";
import { TransportError } from "../../src/client/transport/transport.js";

/** What happens to one attempt. */
type Answer = "ok" | { readonly grpcStatus: number; readonly message: string; readonly sent?: boolean } | "hang";

interface Attempt {
  readonly endpoint: string;
  readonly path: string;
  readonly metadata: Readonly<Record<string, string>>;
  readonly deadlineMs: number | undefined;
}

/** Gives each attempt the next answer, and "ok" when there is none left. */
class ScriptedTransport implements Transport {
  readonly attempts: Attempt[] = [];
  /** How long each connection was given to become ready. */
  readonly connectMs: number[] = [];
  connected = true;
  /** Called with each attempt, before its answer. */
  meanwhile: () => void = () => {};
  /** Called when a connection is waited for. */
  connecting: () => void = () => {};
  private readonly answers: Answer[];

  constructor(answers: readonly Answer[]) {
    this.answers = [...answers];
  }

  connect(endpoint: string): Connection {
    return {
      isReady: () => this.connected,
      ready: async ({ timeoutMs }) => {
        this.connectMs.push(timeoutMs);
        this.connecting();
      },
      unary: (method, _request, call) => this.answer(endpoint, method, call),
      serverStream: () => never(),
      duplex: <Req, Res>(): Duplex<Req, Res> => never(),
      close: () => {},
    };
  }

  private async answer<Req, Res>(endpoint: string, method: Method<Req, Res>, call: WireCall): Promise<Res> {
    // Only calls of the test count as attempts.
    if (/\/(Status|MemberList)$/.test(method.path)) return method.decode(Buffer.alloc(0));
    this.attempts.push({ endpoint, path: method.path, metadata: call.metadata, deadlineMs: call.deadlineMs });
    this.meanwhile();
    const answer = this.answers.shift() ?? "ok";
    if (answer === "ok") return method.decode(Buffer.alloc(0));
    if (answer === "hang") {
      await new Promise<void>((resolve) => call.signal?.addEventListener("abort", () => resolve()));
      throw new TransportError("Call cancelled", { grpcStatus: Code.CANCELLED, sent: true });
    }
    throw new TransportError(answer.message, { grpcStatus: answer.grpcStatus, sent: answer.sent ?? true });
  }
}

function never(): never {
  throw new Error("this test opens no stream");
}

const refusal = (name: StatusName): Answer => ({ grpcStatus: status[name].code, message: status[name].message });
const dropped: Answer = { grpcStatus: Code.UNAVAILABLE, message: "Connection dropped" };

function scripted(answers: readonly Answer[], options: Partial<ClientOptions> = {}) {
  const transport = new ScriptedTransport(answers);
  const client = createClient({ endpoints: ["a", "b"], routing: "spread", transport, ...options });
  return { transport, client };
}

async function failureOf(promise: Promise<unknown>): Promise<EtcdError> {
  return promise.then(
    () => {
      throw new Error("the call went well");
    },
    (error: unknown) => error as EtcdError,
  );
}

afterEach(() => {
  vi.useRealTimers();
  vi.restoreAllMocks();
});

describe("a write", () => {
  it.each<[string, Answer]>([
    ["it never left", { grpcStatus: Code.UNAVAILABLE, message: "No connection established", sent: false }],
    ["the member knew no leader", refusal("NoLeader")],
    ["the server had too many requests", refusal("TooManyRequests")],
    ["the member is a learner", refusal("NotSupportedForLearner")],
    ["3.5 says so with another code", { grpcStatus: Code.UNAVAILABLE, message: status.NotSupportedForLearner.message }],
  ])("is repeated when %s", async (_why, answer) => {
    const { transport, client } = scripted([answer]);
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
  ])("is not repeated after %s, and its outcome is unknown", async (name) => {
    const { transport, client } = scripted([refusal(name)]);
    expect(await failureOf(client.put("k", "v"))).toMatchObject({
      code: name,
      outcome: "unknown",
      attempts: 1,
      retryable: name !== "Corrupt" && name !== "NoSpace",
      serverMessage: status[name].message,
    });
    expect(transport.attempts).toHaveLength(1);
  });

  it.each<[string, Answer]>([
    ["a dropped connection", dropped],
    ["a CANCELLED nobody asked for", { grpcStatus: Code.CANCELLED, message: "Call cancelled" }],
    ["a DEADLINE_EXCEEDED ahead of time", { grpcStatus: Code.DEADLINE_EXCEEDED, message: "too slow" }],
    ["a broken stream", { grpcStatus: Code.INTERNAL, message: "Received RST_STREAM with code 2" }],
    ["a transport out of breath", { grpcStatus: Code.RESOURCE_EXHAUSTED, message: "Bandwidth exhausted" }],
    ["words nobody knows", { grpcStatus: Code.UNKNOWN, message: "something else" }],
  ])("is not repeated after %s, and its outcome is unknown", async (_what, answer) => {
    const { transport, client } = scripted([answer]);
    expect(await failureOf(client.put("k", "v"))).toMatchObject({ outcome: "unknown", attempts: 1 });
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
  ])("is refused for good by %s", async (name) => {
    const { transport, client } = scripted([refusal(name)]);
    expect(await failureOf(client.put("k", "v"))).toMatchObject({
      code: name,
      outcome: "not-applied",
      retryable: false,
    });
    expect(transport.attempts).toHaveLength(1);
  });

  it("is repeated after anything that may pass if the caller vouches for it", async () => {
    const { transport, client } = scripted([dropped, refusal("LeaderChanged"), refusal("Timeout")]);
    await client.put("k", "v", { retry: "idempotent" });
    expect(transport.attempts).toHaveLength(4);
  });

  it("is not repeated after NoSpace, whoever vouches for it: there will be no more space", async () => {
    const { transport, client } = scripted([refusal("NoSpace")]);
    const failure = await failureOf(client.put("k", "v", { retry: "idempotent" }));
    expect(failure).toMatchObject({ code: "NoSpace", outcome: "unknown", retryable: false });
    expect(transport.attempts).toHaveLength(1);
  });

  it.each<[StatusName, "not-applied" | "unknown"]>([
    ["LeaseNotFound", "not-applied"],
    ["NoLeader", "not-applied"],
    ["PermissionDenied", "unknown"],
    ["MutexSessionExpired", "unknown"],
    ["Compacted", "unknown"],
  ])("that stands in line first, and fails with %s, is %s", async (name, outcome) => {
    const { client } = scripted(Array.from({ length: 200 }, () => refusal(name)));
    const line = new TextEncoder().encode("lock");
    expect(await failureOf(client.raw.lock.lock({ name: line, lease: 1n }))).toMatchObject({ code: name, outcome });
    const campaign = client.raw.election.campaign({ name: line, lease: 1n });
    expect(await failureOf(campaign)).toMatchObject({ code: name, outcome });
  });

  it("stays unknown when a later attempt is refused", async () => {
    const { client } = scripted([dropped, refusal("LeaseNotFound")]);
    expect(await failureOf(client.put("k", "v", { retry: "idempotent" }))).toMatchObject({
      code: "LeaseNotFound",
      outcome: "unknown",
      attempts: 2,
    });
  });

  it("goes from member to member for 600 ms at most while there is no leader, however long a pause would be", async () => {
    vi.useFakeTimers();
    const { transport, client } = scripted(Array.from({ length: 200 }, () => refusal("NoLeader")));
    const random = vi.spyOn(Math, "random").mockReturnValue(0.99);
    for (let pause = 0; pause < 6; pause++) random.mockReturnValueOnce(0);
    const failing = failureOf(client.put("k", "v"));
    await vi.advanceTimersByTimeAsync(599);
    const { length } = transport.attempts;
    await vi.advanceTimersByTimeAsync(3);
    // The last one comes when the time is over, since an election may have ended by then.
    expect(transport.attempts.length).toBeGreaterThan(length);
    expect(await failing).toMatchObject({ code: "NoLeader", outcome: "not-applied" });
  });

  it("asks for a leader, as a linearizable read does", async () => {
    const { transport, client } = scripted([]);
    await client.put("k", "v");
    await client.get("k");
    await client.get("k", { consistency: "serializable" });
    await client.put("k", "v", { requireLeader: false });
    const asked = transport.attempts.map(({ metadata }) => metadata["hasleader"]);
    expect(asked).toEqual(["true", "true", undefined, undefined]);
    expect(transport.attempts[0]?.metadata["client-api-version"]).toBe("3.7");
  });
});

describe("a refusal whose code has a class of its own", () => {
  it("is of that class, whatever was asked", async () => {
    const { client } = scripted([refusal("Compacted"), refusal("Compacted")]);
    const unknown = { message: status.Compacted.message, compactRevision: 0n, resumeRevision: 0n };
    for (const call of [client.compact(1n), client.txn({ then: [op.put("k", "v")] })]) {
      const error = await failureOf(call);
      expect(error).toBeInstanceOf(CompactedError);
      expect(error).toMatchObject({ ...unknown, code: "Compacted", outcome: "not-applied", attempts: 1 });
    }
  });

  it("is of that class also when an earlier attempt left the outcome open", async () => {
    const lacking = { grpcStatus: Code.UNIMPLEMENTED, message: "unknown method Put" };
    const { client } = scripted([dropped, lacking]);
    const error = await failureOf(client.put("k", "v", { retry: "idempotent" }));
    expect(error).toBeInstanceOf(UnsupportedError);
    expect(error).toMatchObject({ method: "/etcdserverpb.KV/Put", outcome: "unknown" });
  });
});

describe("a read", () => {
  it("is repeated elsewhere after whatever may pass", async () => {
    const passing: Answer[] = [dropped, refusal("LeaderChanged"), refusal("Timeout"), refusal("Stopped")];
    const { transport, client } = scripted(passing);
    await client.get("k");
    expect(
      transport.attempts
        .map(({ endpoint }) => endpoint)
        .slice(0, 2)
        .toSorted(),
    ).toEqual(["a", "b"]);
    expect(transport.attempts).toHaveLength(5);
  });

  it("is not repeated if the caller does not want it", async () => {
    const { transport, client } = scripted([dropped]);
    expect(await failureOf(client.get("k", { retry: "none" }))).toMatchObject({ outcome: "not-applied", attempts: 1 });
    expect(transport.attempts).toHaveLength(1);
  });

  it("gives up at its deadline with what it knows", async () => {
    vi.useFakeTimers();
    const { client } = scripted(Array.from({ length: 200 }, () => dropped));
    const failing = failureOf(client.get("k", { timeoutMs: 150 }));
    await vi.advanceTimersByTimeAsync(151);
    const error = await failing;
    expect(error).toMatchObject({ code: "TimedOut", grpcStatus: 4, outcome: "not-applied", retryable: true });
    expect(error.message).toContain("a: Connection dropped");
    expect(error.message).toContain("b: Connection dropped");
  });

  it("stops after as many attempts as the policy allows", async () => {
    const { transport, client } = scripted(
      Array.from({ length: 200 }, () => dropped),
      { retry: { maxAttempts: 3 } },
    );
    expect(await failureOf(client.get("k"))).toMatchObject({ code: "ConnectionLost", attempts: 3 });
    expect(transport.attempts).toHaveLength(3);
  });

  // With the default pauses, so many attempts would take minutes.
  it.each([{ baseMs: 0 }, { maxMs: 0 }])("pauses between attempts as the policy %j says", async (pauses) => {
    const { client } = scripted(
      Array.from({ length: 300 }, () => dropped),
      { retry: { ...pauses, maxAttempts: 300 }, timeoutMs: 15_000 },
    );
    expect(await failureOf(client.get("k"))).toMatchObject({ code: "ConnectionLost", attempts: 300 });
  });
});

describe("the time of a call", () => {
  it("is divided among its attempts: each has what the ones before have left", async () => {
    let nowMs = 0;
    const { transport, client } = scripted([dropped, dropped, dropped], { clock: { now: () => nowMs } });
    transport.meanwhile = () => {
      nowMs += 200;
    };
    await client.get("k", { timeoutMs: 1_000 });
    expect(transport.attempts.map(({ deadlineMs }) => deadlineMs)).toEqual([1_000, 800, 600, 400]);
    const late = scripted([dropped, dropped], { clock: { now: () => nowMs } });
    late.transport.meanwhile = transport.meanwhile;
    await expect(late.client.get("k", { timeoutMs: 400 })).rejects.toMatchObject({ code: "TimedOut", attempts: 2 });
  });

  it("is the time for its connections, too", async () => {
    const { transport, client } = scripted([], { connectTimeoutMs: 700, clock: { now: () => 0 } });
    transport.connected = false;
    await client.get("k", { timeoutMs: 300 });
    await client.get("k", { timeoutMs: 9_000 });
    expect(transport.connectMs).toEqual([300, 700]);
  });

  it("ends while the next connection is waited for with what the last one failed of", async () => {
    let nowMs = 0;
    const refused: Answer = { grpcStatus: Code.UNAVAILABLE, message: "connect ECONNREFUSED", sent: false };
    const { transport, client } = scripted([refused], { endpoints: "a", clock: { now: () => nowMs } });
    transport.connected = false;
    transport.connecting = () => {
      if (transport.attempts.length > 0) nowMs = 400;
    };
    const error = await failureOf(client.get("k", { timeoutMs: 400 }));
    expect(error).toMatchObject({ code: "ConnectFailed", outcome: "not-applied" });
    expect(error.message).toContain("a: connect ECONNREFUSED");
  });
});

describe("pauses between attempts", () => {
  it("are random up to a limit that doubles, and has an end", () => {
    const policy = { maxAttempts: 9, baseMs: 25, maxMs: 1_000 };
    const limits = (): number[] => [0, 1, 2, 3, 5, 6, 99].map((pauses) => backoffMs(policy, pauses));
    vi.spyOn(Math, "random").mockReturnValue(1);
    expect(limits()).toEqual([25, 50, 100, 200, 800, 1_000, 1_000]);
    vi.spyOn(Math, "random").mockReturnValue(0.5);
    expect(limits()[0]).toBe(12.5);
  });
});

it("a write of a user with a certificate is sent again when users were changed before it was applied", async () => {
  const refused = Array.from({ length: 3 }, () => refusal("AuthOldRevision"));
  const { transport, client } = scripted(refused);
  await client.put("k", "v");
  expect(transport.attempts).toHaveLength(4);
});

describe("a token", () => {
  it("is asked for once more when it is refused, and then never again", async () => {
    let asked = 0;
    const token = (): string => `t${++asked}`;
    const refused = [refusal("InvalidAuthToken"), refusal("AuthOldRevision")];
    const { transport, client } = scripted(refused, { auth: { token } });
    expect(await failureOf(client.put("k", "v"))).toMatchObject({ code: "AuthOldRevision", outcome: "not-applied" });
    await client.put("k", "v");
    expect(transport.attempts.map(({ metadata }) => metadata["token"])).toEqual(["t1", "t2", "t2"]);
  });

  it("is fetched again when a login fails for the moment", async () => {
    const login = { username: "u", password: "p" };
    const { transport, client } = scripted([refusal("Timeout"), "ok", "ok"], { auth: login });
    await client.put("k", "v");
    expect(transport.attempts.map(({ path }) => path.split("/").at(-1))).toEqual([
      "Authenticate",
      "Authenticate",
      "Put",
    ]);
  });

  it("that cannot be had leaves the outcome of an earlier attempt unknown", async () => {
    const login = { username: "u", password: "p" };
    const answers: Answer[] = ["ok", dropped, refusal("InvalidAuthToken"), refusal("AuthFailed")];
    const { client } = scripted(answers, { auth: login });
    expect(await failureOf(client.put("k", "v", { retry: "idempotent" }))).toMatchObject({
      code: "AuthFailed",
      outcome: "unknown",
    });
  });

  it("is not waited for longer than the call may take", async () => {
    const { client } = scripted([], { auth: { token: () => new Promise<string>(() => {}) } });
    expect(await failureOf(client.put("k", "v", { timeoutMs: 50 }))).toMatchObject({
      code: "ConnectFailed",
      outcome: "not-applied",
    });
  });
});
