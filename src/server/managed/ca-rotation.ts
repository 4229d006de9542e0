/**
 * Replaces the CAs without downtime. Each step is one change of the trust document, and starts when every member has stored the step before:
 *
 * 1. Publish the next CAs. The members fetch their keys.
 * 2. Make them the current CAs, which revokes all join tokens. The members trust both generations. They present a new certificate with a
 *    bridge certificate from the previous CA, so that peers and clients that know only the previous CA accept it.
 * 3. Stop trusting the previous peer CA.
 * 4. On request, after the clients have new certificates, stop trusting the previous client CA, and an adopted CA.
 */
import { Code, WireError } from "../../../proto/status.js";
import { pause } from "../../base/async/cancellation.js";
import { type Authorities, currentCa, type PerCa, type PreviousCa } from "../../certificates/ca-file.js";
import { caValidityMs, createCa, crossSign, type KeyPair } from "../../certificates/issue.js";
import type { Clock } from "../../runtime/clock.js";
import type { Replica, WaitOptions } from "../replica/types.js";
import type { Member } from "../state/types.js";
import type { CaSync } from "./ca-sync.js";
import type { MemberReport } from "./finish-check.js";
import type { MemberCertificates } from "./member-certificates.js";
import { type TrustDocument, withAuthorities } from "./trust-document.js";
import type { TrustStore } from "./trust-store.js";

export interface RotationOptions {
  readonly replica: Pick<Replica, "state">;
  readonly store: TrustStore;
  readonly sync: CaSync;
  readonly certificates: MemberCertificates;
  readonly clock: Clock;
}

/** Maximum wait for all members in each step. */
export const stepMsMax = 8000;
const pollMs = 100;

export function precondition(message: string): WireError {
  return new WireError({ code: Code.FAILED_PRECONDITION, message });
}

/**
 * The validity of a CA hardly depends on the clock of the machine that creates it. A wrong clock would otherwise produce CAs that are not
 * valid yet or have expired, and no member or client could connect to repair that.
 */
const caValidFromMs = Date.UTC(2000, 0);
const earliestNowMs = Date.UTC(2026, 0);

export async function createCas(nowMs: number): Promise<PerCa<KeyPair>> {
  const validity = { notBeforeMs: caValidFromMs, notAfterMs: Math.max(nowMs, earliestNowMs) + caValidityMs };
  return { peer: await createCa("litecd peer CA", validity), client: await createCa("litecd client CA", validity) };
}

export class CaRotation {
  readonly #options: RotationOptions;
  #isRunning = false;

  constructor(options: RotationOptions) {
    this.#options = options;
  }

  /** Runs steps 1 to 3, or the rest of them after an interruption. Rejects with a WireError. */
  async start(wait: WaitOptions): Promise<void> {
    if (this.#isRunning) throw concurrentRotation();
    this.#isRunning = true;
    try {
      let { authorities } = await this.#options.store.latest(wait);
      if (authorities.previous === undefined) authorities = await this.#switchCas(authorities, wait);
      await this.#dropPeerCa(authorities, wait);
    } finally {
      this.#isRunning = false;
    }
  }

  /** Runs step 4, unless `check` rejects. Members that are down follow when they return. Rejects with a WireError. */
  async finish(check: (document: TrustDocument) => Promise<void>, wait: WaitOptions): Promise<void> {
    const { authorities } = await this.#options.store.change(async (document) => {
      const { generation, current, previous } = document.authorities;
      if (previous === undefined) throw precondition("there is no CA rotation to finish");
      if (previous.peer !== undefined)
        throw precondition("the CA rotation was interrupted: run 'litectl cert rotate-ca' again before finishing it");
      await check(document);
      return withAuthorities(document, { generation: generation + 1, current });
    }, wait);
    await this.#membersBehind(authorities, { ...wait, ignoresDown: true });
  }

  /** Requests from every member its clients that use certificates of the previous CA. */
  oldClients(): Promise<readonly MemberReport[]> {
    const { replica, sync } = this.#options;
    return Promise.all(
      replica.state
        .members()
        .map(async (member) => ({ name: formatMember(member), response: await sync.oldClientsOf(member.id) })),
    );
  }

  async #switchCas(before: Authorities, wait: WaitOptions): Promise<Authorities> {
    const { sync, certificates, clock } = this.#options;
    // Ignore an unfinished step 1, whose keys may be lost.
    await this.#waitForMembers({ ...before, generation: 0 }, wait);
    const cas = await createCas(clock.wallMs());
    const next = { peer: cas.peer.cert, client: cas.client.cert };
    sync.offer([cas.peer.key, cas.client.key]);
    const published = await this.#advance(before, { next }, wait);
    await this.#waitForMembers(published, wait);
    const replace = async (side: keyof PerCa<unknown>): Promise<PreviousCa> => {
      const ca = currentCa(certificates.ca, side);
      return { cert: ca.cert, bridge: await crossSign(ca, next[side]) };
    };
    const previous = { peer: await replace("peer"), client: await replace("client") };
    return this.#advance(published, { current: next, next: undefined, previous }, wait);
  }

  async #dropPeerCa(switched: Authorities, wait: WaitOptions): Promise<void> {
    const { previous } = switched;
    if (previous?.peer === undefined) {
      const advice = "reissue the client certificates, then run 'litectl cert rotate-ca --finish'";
      throw precondition(`the CAs have already been replaced, and that rotation is not finished: ${advice}`);
    }
    await this.#waitForMembers(switched, wait);
    const dropped = await this.#advance(switched, { previous: { client: previous.client } }, wait);
    await this.#membersBehind(dropped, { ...wait, ignoresDown: true });
  }

  async #advance(before: Authorities, changes: Partial<Authorities>, wait: WaitOptions): Promise<Authorities> {
    const { store, clock } = this.#options;
    const after = { ...before, ...changes, generation: before.generation + 1 };
    await store.change((document) => {
      if (document.authorities.generation !== before.generation) throw concurrentRotation();
      const rotatedSeconds =
        changes.current === undefined ? document.rotatedSeconds : Math.floor(clock.wallMs() / 1000);
      return { ...withAuthorities(document, after), rotatedSeconds };
    }, wait);
    return after;
  }

  async #waitForMembers(authorities: Authorities, wait: WaitOptions): Promise<void> {
    const behind = await this.#membersBehind(authorities, wait);
    if (behind.length === 0) return;
    const names = behind.map(formatMember).join(", ");
    throw precondition(
      `a CA rotation needs every member, but these are down or cannot store the CAs: ${names}; ` +
        "check their logs or remove them, then run 'litectl cert rotate-ca' again",
    );
  }

  /** Waits until all members use these CAs or later ones. After a timeout, returns the members that do not. */
  async #membersBehind(
    { generation }: Authorities,
    { signal, ignoresDown = false }: WaitOptions & { readonly ignoresDown?: boolean },
  ): Promise<readonly Member[]> {
    const { replica, store, sync, clock } = this.#options;
    const endMs = clock.monotonicMs() + stepMsMax;
    for (;;) {
      // A member that has just joined must be included.
      await store.latest({ signal });
      const members = replica.state.members();
      const generations = await Promise.all(members.map(({ id }) => sync.generationOf(id)));
      const behind = members.filter((_, at) => (generations[at] ?? (ignoresDown ? generation : -1)) < generation);
      if (behind.length === 0 || clock.monotonicMs() >= endMs) return behind;
      await pause(clock, pollMs, signal);
    }
  }
}

function formatMember({ id, name }: Member): string {
  return name === "" ? id.toString(16) : JSON.stringify(name);
}

function concurrentRotation(): WireError {
  return precondition("another CA rotation is running");
}
