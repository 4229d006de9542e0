/** The background work of a managed member: admitting newcomers, renewing certificates, following the trust document, and storing its address. */
import { orAborted, pause } from "../../base/async/cancellation.js";
import type { Logger } from "../../runtime/logger.js";
import type { ServerConfig } from "../config/config.js";
import type { Member } from "../member/member.js";
import { storeOwnAddress } from "../member/own-address.js";
import { Admissions } from "../replica/membership/admissions.js";
import type { RunningExtension } from "../server.js";
import { Accounts } from "./accounts.js";
import { CaRotation } from "./ca-rotation.js";
import { CaSync } from "./ca-sync.js";
import { isDeletedUser } from "./client-check.js";
import { JoinEndpoint } from "./join-endpoint.js";
import type { MemberCertificates } from "./member-certificates.js";
import type { PortSecurity } from "./port-security.js";
import type { TrustDocument } from "./trust-document.js";
import { createTrustService } from "./trust-service.js";
import { TrustStore } from "./trust-store.js";

export interface RunningOptions {
  readonly config: ServerConfig;
  readonly certificates: MemberCertificates;
  readonly ports: PortSecurity;
  readonly logger: Logger;
  readonly onFatal: (error: unknown) => void;
}

const checkIntervalMs = 100;
/** Interval between attempts to fetch CA keys that no member had. */
const keyRetryMs = 500;
/** Interval between attempts to store a new `--advertise` address. */
const addressRetryMs = 500;
/** Interval between searches for connections whose certificates have expired. */
const sweepIntervalMs = 60_000;

export function runManaged(member: Member, options: RunningOptions): RunningExtension {
  const { replica, peers, clock, origin } = member;
  const { config, certificates, ports, onFatal } = options;
  const logger = options.logger.in("join");
  const store = new TrustStore(replica);
  const [{ clients }, { dataDir }] = [ports, config];
  const sync = new CaSync({ replica, peers, certificates, clients, dataDir, logger: options.logger.in("tls") });
  const rotation = new CaRotation({ replica, store, sync, certificates, clock });
  const { electionTimeoutMs: electionMs, heartbeatIntervalMs: heartbeatMs } = config;
  const admissions = new Admissions({ replica, peers, clock, logger, electionMs, heartbeatMs });
  const endpoint = new JoinEndpoint({ replica, origin, store, admissions, certificates, clock, logger });
  const stopping = new AbortController();
  const { signal } = stopping;
  ports.attach({
    trustDocument: () => store.local(),
    isMember: (id) => replica.state.members().some((known) => known.id === id),
    isDeleted: (user) => isDeletedUser(replica.state.auth(), user),
    serveJoin: (socket) => (signal.aborted ? void socket.destroy() : void endpoint.serve(socket).catch(onFatal)),
  });
  peers.attach({
    ...replica.listener,
    handleRequest: async (from, request) =>
      request.kind?.$case === "ca"
        ? sync.respond(from, request.kind.value)
        : replica.listener.handleRequest(from, request),
  });
  admissions.start();

  /** Runs `step` until the member stops. `step` returns the delay before its next run. */
  const repeat = async (step: () => Promise<number>): Promise<void> => {
    try {
      for (;;) await pause(clock, await step(), signal);
    } catch (error) {
      if (!signal.aborted) onFatal(error);
    }
  };
  let swept: { document?: TrustDocument | undefined; generation?: number; atMs: number } = { atMs: 0 };
  const sweep = (): void => {
    const now = { document: store.local(), generation: certificates.ca.generation, atMs: clock.monotonicMs() };
    const isSame = now.document === swept.document && now.generation === swept.generation;
    if (isSame && now.atMs - swept.atMs < sweepIntervalMs) return;
    swept = now;
    ports.closeRejected(clock.wallMs());
  };
  const accounts = new Accounts({ replica, store, dataDir, clients, sweep });
  let address: "done" | "again" = "again";
  const loops = [
    repeat(async () => {
      if (address === "again" && replica.status().leader !== undefined)
        address = await orAborted(
          storeOwnAddress({ ...member, logger, urls: config.initialAdvertisePeerUrls }),
          signal,
        );
      return address === "again" ? addressRetryMs : sweepIntervalMs;
    }),
    repeat(async () => {
      await accounts.save();
      const wanted = store.local()?.authorities;
      return wanted === undefined || (await sync.follow(wanted)) ? checkIntervalMs : keyRetryMs;
    }),
    repeat(async () => {
      sweep();
      await certificates.renewIfDue();
      return checkIntervalMs;
    }),
  ];
  return {
    accounts,
    trust: (deps) => createTrustService({ ...deps, store, rotation, certificates, clients }),
    stop: async () => {
      stopping.abort();
      admissions.stop();
      await Promise.all(loops);
    },
  };
}
