/**
 * Test fixture: the API services on a real state machine in a temporary directory. Commands are applied immediately, without a Raft log.
 */

import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { WireError, type WireStatus } from "../../../proto/status.js";
import { storageVersionFor } from "../../../src/base/versions.js";
import { type Clock, systemClock } from "../../../src/runtime/clock.js";
import { type Logger, silentLogger } from "../../../src/runtime/logger.js";
import { PasswordThreads } from "../../../src/server/api/auth/passwords.js";
import { SimpleTokens, TokenStore } from "../../../src/server/api/auth/tokens.js";
import type { ApiDependencies } from "../../../src/server/api/dependencies.js";
import { createServices } from "../../../src/server/api/services.js";
import type { ApiLimits, Services } from "../../../src/server/api/types.js";
import type {
  LeaseClock,
  MembershipControl,
  Outcome,
  ProposeOptions,
  Replica,
  ReplicaMaintenance,
  ReplicaStatus,
} from "../../../src/server/replica/types.js";
import { SpaceController, type SpaceOptions } from "../../../src/server/space/controller.js";
import { serverCaller } from "../../../src/server/state/auth/auth-types.js";
import { encodeCommand } from "../../../src/server/state/command-codec.js";
import { openState } from "../../../src/server/state/file/open-state.js";
import type { CommandBody, CommandResponse, Member, State } from "../../../src/server/state/types.js";
import { WatchHub } from "../../../src/server/watch/hub.js";
import type { WatchLimits } from "../../../src/server/watch/watcher.js";
import type { CallContext } from "../../../src/serving/grpc/handler-types.js";
import { type MemoryStream, memorySnapshot } from "../../support/clients/snapshot-stream.js";

export const clusterId = 0xcdf818194e3a8c32n;
export const memberId = 0x8e9e05c52164694dn;
const term = 2;

export const soleMember: Member = {
  id: memberId,
  name: "one",
  peerUrls: ["http://localhost:2380"],
  clientUrls: ["http://localhost:2379"],
  learner: false,
};

export interface FixtureOptions {
  readonly limits?: Partial<ApiLimits>;
  readonly quotaBackendBytes?: number;
  readonly watchLimits?: Partial<WatchLimits>;
  readonly members?: readonly Member[];
  readonly tokenTtlMs?: number;
  readonly clock?: Clock;
  readonly logger?: Logger;
}

const defaultLimits: ApiLimits = {
  requestBytesMax: 1_572_864,
  txnOpsMax: 128,
  stopServingOnDefrag: false,
};

/** A fake replica that applies proposals immediately, counts read barriers, and can be configured to fail. */
export class DirectReplica implements Replica {
  readonly #state: State;
  readonly dir: string;
  readonly proposed: CommandBody[] = [];
  barriers = 0;
  defragmented = 0;
  /** Thrown by every proposal and barrier while set. */
  refusal: WireStatus | undefined;
  statusOverrides: Partial<ReplicaStatus> = {};
  onApplied: (applied: ReturnType<State["apply"]>) => void = () => undefined;
  readonly leases: LeaseClock = {
    renew: async (id) => this.state.lease(id)?.ttlSeconds ?? 0,
    renewAtOnce: () => undefined,
    timeToLive: async (id) => {
      this.#refuse();
      const lease = this.state.lease(id);
      if (lease === undefined) return undefined;
      return { remainingSeconds: lease.ttlSeconds - 1, grantedSeconds: lease.ttlSeconds };
    },
    ordered: () =>
      this.state
        .leases()
        .toSorted((a, b) => a.ttlSeconds - b.ttlSeconds)
        .map(({ id }) => id),
    ttlSecondsMin: 2,
    nextId: () => {
      this.#lastLease += 1n;
      return this.#lastLease;
    },
  };
  readonly maintenance: ReplicaMaintenance = {
    commitState: async () => this.#state.commit(),
    defragment: async () => {
      this.defragmented += 1;
    },
    openSnapshot: async () => {
      const path = join(this.dir, "snapshot.db");
      this.#state.exportTo(path);
      const stream = memorySnapshot(readFileSync(path));
      rmSync(path);
      this.snapshots.push(stream);
      return stream;
    },
    hashKv: async (revision) => this.state.hashKv(revision),
    hashAll: async () => this.state.hashAll(),
    compactionFinished: async () => {
      while (this.#state.compactStep());
    },
  };
  /** The requested membership changes, as text. They are recorded but not applied. */
  readonly changes: string[] = [];
  readonly members: MembershipControl = {
    add: async ({ peerUrls, learner }) => {
      this.#change(`add ${learner ? "learner" : "voter"} ${peerUrls.join(",")}`);
      return { id: 9n, name: "", peerUrls, clientUrls: [], learner };
    },
    remove: async (id) => this.#change(`remove ${id}`),
    update: async (id, peerUrls) => this.#change(`update ${id} ${peerUrls.join(",")}`),
    promote: async (id) => this.#change(`promote ${id}`),
    transfer: async (to) => this.#change(`transfer ${to}`),
  };
  #lastLease = 1000n;
  readonly snapshots: MemoryStream[] = [];
  readonly space: SpaceController;
  readonly storageVersion = (): string => storageVersionFor(this.state.clusterVersion());

  constructor(state: State, dir: string, quotaBackendBytes = 0) {
    this.#state = state;
    this.dir = dir;
    const idle = {
      core: { membership: {} },
      limits: {},
      maintenance: {},
      defragmentation: {},
      lowDisk: {},
      proposals: {},
    };
    this.space = new SpaceController({
      ...(idle as SpaceOptions),
      memberId,
      state: state.reader,
      quotaBackendBytes,
      autoCompaction: { kind: "off" },
      propose: (body) => this.proposeAsLeader(body),
      clock: systemClock,
      logger: silentLogger,
    });
  }

  get state(): State["reader"] {
    return this.#state.reader;
  }

  status(): ReplicaStatus {
    const index = this.state.appliedIndex();
    const usual = { clusterId, memberId, term, role: "leader", leader: memberId, learner: false } as const;
    return { ...usual, committedIndex: index + 1, appliedIndex: index, ...this.statusOverrides };
  }

  async propose<K extends CommandResponse["kind"]>(
    body: CommandBody,
    options?: Partial<ProposeOptions>,
  ): Promise<Outcome<K>> {
    this.#refuse();
    this.proposed.push(body);
    const index = this.state.appliedIndex() + 1;
    const data = encodeCommand({ origin: memberId, boot: 1, sequence: index }, body, options?.caller);
    const applied = this.#state.apply([{ index, term, kind: "command", data }]);
    this.onApplied(applied);
    const result = applied[0]?.result;
    if (result === undefined) throw new Error("nothing was applied");
    if (result.kind === "failed") throw new WireError(result.status);
    return { revision: result.revision, response: result.response as Outcome<K>["response"] };
  }

  proposeAsLeader<K extends CommandResponse["kind"]>(body: CommandBody): Promise<Outcome<K>> {
    return this.propose(body, { caller: serverCaller });
  }

  async linearizableRead(): Promise<void> {
    this.#refuse();
    this.barriers += 1;
  }

  #change(description: string): void {
    this.#refuse();
    this.changes.push(description);
  }

  #refuse(): void {
    if (this.refusal !== undefined) throw new WireError(this.refusal);
  }
}

export class ApiFixture {
  readonly dir = mkdtempSync(join(tmpdir(), "litecd-api-"));
  readonly state: State;
  readonly replica: DirectReplica;
  readonly hub: WatchHub;
  readonly services: Services;
  readonly calls: string[] = [];
  readonly tokens: TokenStore;
  readonly passwords = new PasswordThreads({ cost: 4 });
  readonly #abort = new AbortController();

  constructor(options: FixtureOptions = {}) {
    const { limits, watchLimits, members = [soleMember], tokenTtlMs = 300_000, clock = systemClock } = options;
    this.tokens = new TokenStore({ clock, ttlMs: tokenTtlMs });
    const stateOptions = { dir: this.dir, file: "state-1.db", clusterId, unsafeNoFsync: true };
    this.state = openState({ ...stateOptions, bootstrap: { kind: "initial", members } });
    this.replica = new DirectReplica(this.state, this.dir, options.quotaBackendBytes);
    this.hub = new WatchHub({
      source: this.replica,
      clock: systemClock,
      random: { below: () => 0 },
      schedule: setImmediate,
      progressNotifyIntervalMs: 600_000,
      limits: watchLimits ?? {},
    });
    this.replica.onApplied = (batch) => {
      this.hub.onApplied(batch);
      this.tokens.applied(batch);
    };
    const deps: ApiDependencies = {
      replica: this.replica,
      hub: this.hub,
      tokens: new SimpleTokens(this.replica, this.tokens),
      passwords: this.passwords,
      limits: { ...defaultLimits, ...limits },
      clock,
      logger: options.logger ?? silentLogger,
      onCall: (call) => this.calls.push(call),
    };
    this.services = createServices(deps);
  }

  /** Returns a call context that is cancelled when `signal` aborts, by default when the fixture closes. */
  readonly context = (signal: AbortSignal = this.#abort.signal, token?: string): CallContext => ({
    metadata: new Map(token === undefined ? [] : [["token", [token]]]),
    signal,
    remote: "test",
    certificateName: undefined,
  });

  close(): void {
    this.#abort.abort();
    void this.passwords.close();
    this.state.close();
    rmSync(this.dir, { recursive: true, force: true });
  }
}

/** Returns a function that opens fixtures, which are closed after each test. */
export function useFixtures(afterEach: (close: () => void) => void): (options?: FixtureOptions) => ApiFixture {
  const open: ApiFixture[] = [];
  afterEach(() => {
    for (const fixture of open.splice(0)) fixture.close();
  });
  return (options) => {
    const fixture = new ApiFixture(options);
    open.push(fixture);
    return fixture;
  };
}
