/**
 * Decides where each peer is dialed, and which process counts as that peer. This file also runs in the simulator, so it does no I/O itself.
 *
 * A member can come back at another address than the one in the membership, when no quorum is left to update it. A copy of its data
 * directory looks the same: it has the member's id and key. Raft loses writes if it counts both, so each process has a random instance id,
 * and these rules apply:
 *
 * 1. While this member is connected to one process of a peer, it refuses all others.
 * 2. A process at the peer's home is accepted at once, unless another member has recently reported a process elsewhere. The home is where
 *    this member last reached a peer that has moved, and otherwise the stored URLs.
 * 3. Any other process is accepted after a survey, in which nothing else responds at the home, and no member that responds is connected to
 *    another process.
 * 4. If two members count different processes after a partition, the one that has counted its process for less time disconnects.
 * 5. A refused process is a duplicate if the counted one has responded since, and a survey has found it connected to nobody. The two have
 *    then run at the same time, so the refused one may lack acknowledged entries. It must stay out for good.
 * 6. DNS may still return a peer's previous address. The address from which the peer has called is then dialed under the peer's name. A
 *    clone has the same name, so that address counts as another place than the home, and rule 3 applies.
 *
 * A survey requests the cluster view from every known URL, including those on the command line. It also introduces this process, so that
 * members find each other after all of them have moved. Surveys run only while a peer is disconnected, refused or not at a stored URL.
 */
import type { ClusterViewAnswer, PeerSighting } from "../../../proto/gen/internal/peer.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { MemberId } from "../raft/types.js";
import type { PeerAddress } from "../replica/types.js";
import type { PeerProcess, Refusal } from "./handshake.js";
import { pinUrl, unpinUrl } from "./host-names.js";

/** A peer that was last reached at `to`. The record is void once its stored URLs are no longer `from`. */
export interface Move {
  readonly id: MemberId;
  readonly from: readonly string[];
  readonly to: readonly string[];
}

export interface MoveStore {
  readonly saved: readonly Move[];
  /** Never rejects. */
  save(moves: readonly Move[]): Promise<void>;
}

export interface AddressBookOptions {
  readonly memberId: MemberId;
  readonly instance: string;
  /** See origin.ts. */
  readonly origin?: string | undefined;
  readonly moves?: MoveStore | undefined;
  /** The peer URLs on the command line. It is not known which member each belongs to. */
  readonly seedUrls: readonly string[];
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly logger: Logger;
  readonly electionMs: number;
  /** Resolves with undefined if no member of this cluster responds in time. `connectedId` is set if a link is connected to the URL. */
  readonly requestView: (url: string, connectedId: MemberId | undefined) => Promise<ClusterViewAnswer | undefined>;
  /** Called when the result of `addresses` or `refusal` may have changed. */
  readonly onChange: () => void;
  /** Called when a survey shows that this member was removed. */
  readonly onRemoved: () => void;
}

/** A process that a member is connected to. */
interface Sighting {
  readonly id: MemberId;
  readonly instance: string;
  url: string;
  /** The process was running at this time or later. */
  aliveMs: number;
}

interface Connection extends Sighting {
  /** The URLs that the process announces. */
  readonly urls: readonly string[];
  /** When this member first connected to the process. */
  readonly sinceMs: number;
  /** Set if the process must be disconnected, because another member counts another process. */
  isDisputed: boolean;
}

/** Another member's connection. */
interface Report extends Sighting {
  readonly requestedMs: number;
  /** On the other member's clock. */
  readonly reportMs: number;
  readonly sinceMs: number;
}

/** A process that was refused. */
interface Claim {
  readonly process: PeerProcess;
  readonly sinceMs: number;
  lastMs: number;
  /** Whether the last survey found the process connected to nobody. */
  isAlone: boolean;
  isDuplicate: boolean;
}

/** The response from one URL in a survey. */
interface Reply {
  readonly url: string;
  readonly view: ClusterViewAnswer;
}

/** Limits the callers that are not known members, and the refused processes. Without certificates, a caller can claim any id. */
const callersMax = 16;
const surveyIntervalMs = 1000;
/** Retention of a refused process after its last call. A duplicate exits at once, but must stay visible in the metrics. */
const claimMs = { waiting: 10_000, duplicate: 15 * 60_000 };
/** Another member's report is ignored when it is older than this, plus two election timeouts. */
const reportAgeMs = 5000;

export class AddressBook {
  private readonly options: AddressBookOptions;
  private members: ReadonlyMap<MemberId, PeerAddress> = new Map();
  /** The accepted processes that are dialed at their announced URLs: those of members that have moved, and callers that are not members. */
  private readonly announced = new Map<MemberId, PeerProcess>();
  /** The members that have called, with their home URLs pinned to the address that they called from. */
  private readonly callers = new Map<MemberId, PeerProcess>();
  private readonly connections = new Map<MemberId, Connection>();
  /** The latest connection to each peer, even if it has ended. */
  private readonly latest = new Map<MemberId, Connection>();
  private moves: readonly Move[];
  /** By member id and instance id. */
  private readonly claims = new Map<string, Claim>();
  /** The connections that each member reported last. */
  private readonly reports = new Map<MemberId, readonly Report[]>();
  private isSurveying = false;
  private nextSurveyMs: number;

  constructor(options: AddressBookOptions) {
    this.options = options;
    this.moves = options.moves?.saved ?? [];
    this.nextSurveyMs = this.nowMs + surveyIntervalMs;
  }

  setMembers(members: readonly PeerAddress[]): void {
    for (const id of this.members.keys()) if (!members.some((member) => member.id === id)) this.announced.delete(id);
    this.members = new Map(members.map((address) => [address.id, address]));
    for (const id of this.reports.keys()) if (!this.isMember(id)) this.reports.delete(id);
    // A later `member update` back to the old URLs must not revive a record.
    for (const { id, from } of this.moves)
      if (this.isMember(id) && from.join() !== this.storedUrls(id).join()) this.setHome(id, undefined);
    for (const id of this.latest.keys()) if (!this.isMember(id)) this.latest.delete(id);
  }

  isMember(id: MemberId): boolean {
    return this.members.has(id);
  }

  /** Returns all members and callers, each with its URLs in the order in which to dial them. */
  addresses(): readonly PeerAddress[] {
    return [...new Set([...this.members.keys(), ...this.announced.keys()])].map((id) => {
      const announced = this.announced.get(id)?.urls;
      // An accepted process may also have returned to the stored URLs, with outdated flags.
      const urls =
        announced === undefined ? this.homeUrls(id) : [...announced, ...this.homeUrls(id), ...this.storedUrls(id)];
      return { id, peerUrls: [...new Set(urls)] };
    });
  }

  /**
   * Returns the reason why a process does not count as its member now, or undefined if it does. `dialedUrl` is the URL at which this member
   * has reached the process. A refused process is included in the next survey.
   */
  refusal(process: PeerProcess, dialedUrl?: string): Refusal | undefined {
    const { id, instance } = process;
    const connection = this.connections.get(id);
    const isConnected = connection?.instance === instance;
    if (isConnected && !connection.isDisputed) return undefined;
    const urls = this.urlsOf(process, dialedUrl);
    const rival = (isConnected ? undefined : connection) ?? this.reportedRival(process, urls);
    const isAccepted = !this.isMember(id) || this.isHome(id, urls) || this.announced.get(id)?.instance === instance;
    if (rival === undefined && isAccepted && this.claims.get(claimKey(process))?.isDuplicate !== true) {
      this.claims.delete(claimKey(process));
      return undefined;
    }
    const claim = this.recordClaim(process);
    claim.isDuplicate ||= claim.isAlone && rival !== undefined && rival.aliveMs > claim.sinceMs;
    const member = `member ${id.toString(16)}`;
    if (claim.isDuplicate)
      return {
        kind: "duplicate",
        reason: `another process is running as ${member}${rival ? ` at ${rival.url}` : ""}, besides the one at ${process.urls.join(",")}`,
      };
    const why = rival === undefined ? `has moved to ${process.urls.join(",")}` : `is still connected at ${rival.url}`;
    return { kind: "address", reason: `${member} ${why}; waiting until no member reaches its previous process` };
  }

  /** Records an accepted caller and its IP address, so that this member can reply. A non-member may be a leader that joined recently. */
  addCaller(process: PeerProcess, address?: string): void {
    const { id, urls } = process;
    const pinned = urls.flatMap((url) => (address !== undefined && this.isHome(id, [url]) ? pinUrl(url, address) : []));
    if (pinned.length > 0) this.callers.set(id, { ...process, urls: pinned });
    const count = [...this.announced.keys()].filter((known) => known !== id && !this.isMember(known)).length;
    if (this.isMember(id) || id === this.options.memberId || urls.length === 0 || count >= callersMax) return;
    this.announced.set(id, process);
    this.options.onChange();
  }

  /** Called when a caller's last stream has ended. */
  removeCaller(id: MemberId): void {
    const isPinned = this.announced.get(id)?.urls.some((url) => unpinUrl(url) !== url) === true;
    this.callers.delete(id);
    if ((isPinned || !this.isMember(id)) && this.announced.delete(id)) this.options.onChange();
  }

  /** Records that the link to a peer is connected to an accepted process. */
  connected(process: PeerProcess, url: string): void {
    const { id, instance, urls } = process;
    const last = this.latest.get(id);
    const sinceMs = last?.instance === instance && !last.isDisputed ? last.sinceMs : this.nowMs;
    const connection = { ...process, url, aliveMs: -Infinity, sinceMs, isDisputed: false };
    this.connections.set(id, connection);
    if (this.isMember(id)) {
      this.latest.set(id, connection);
      if (!this.isHome(id, [unpinUrl(url)])) this.setHome(id, this.isStored(id, [url]) ? undefined : urls);
      // The link's other lane may still need a pinned URL.
      if (unpinUrl(url) === url) this.announced.delete(id);
    }
    this.options.onChange();
  }

  /** Records that the connected process has responded to a ping that was sent at `sentMs`. */
  responded(id: MemberId, sentMs: number): void {
    const connection = this.connections.get(id);
    if (connection !== undefined) connection.aliveMs = sentMs;
  }

  disconnected(id: MemberId): void {
    this.connections.delete(id);
  }

  /** Returns this member's connections, for its cluster view. */
  sightings(): PeerSighting[] {
    return [...this.connections.values()].map(({ id, instance, url, aliveMs, sinceMs }) => {
      return { id, instance, url, sinceMs, pingMs: aliveMs, reportMs: this.nowMs };
    });
  }

  /** Returns the members that are connected at a URL other than the stored ones, and the processes that have been refused for a while. */
  problems(): readonly AddressProblem[] {
    const moved = this.moved().flatMap(({ id, url, urls }) =>
      this.isStored(id, [unpinUrl(url)]) ? [] : { id, urls, kind: "moved" as const },
    );
    const refused = [...this.claims.values()].flatMap(({ process: { id, urls }, sinceMs, lastMs, isDuplicate }) => {
      if (!isDuplicate && lastMs - sinceMs < claimMs.waiting) return [];
      return { id, urls, kind: isDuplicate ? ("duplicate" as const) : ("refused" as const) };
    });
    return [...moved, ...refused].filter(({ id }) => this.isMember(id));
  }

  /** Starts a survey if one is due. Called several times per election timeout. */
  tick(): void {
    for (const [key, { lastMs, isDuplicate }] of this.claims)
      if (this.nowMs - lastMs > claimMs[isDuplicate ? "duplicate" : "waiting"]) this.claims.delete(key);
    if (this.isSurveying) return;
    const isSearching = this.waiting().length > 0 || [...this.members.keys()].some((id) => !this.connections.has(id));
    if (!isSearching && this.moved().length === 0) {
      this.reports.clear();
      this.nextSurveyMs = this.nowMs + surveyIntervalMs;
    } else if (this.nowMs >= this.nextSurveyMs) void this.survey(isSearching);
  }

  private async survey(isSearching: boolean): Promise<void> {
    this.isSurveying = true;
    this.nextSurveyMs = this.nowMs + surveyIntervalMs;
    const claims = this.waiting();
    const connections = [...this.connections.values()];
    const callers = [...this.callers.values()].filter(({ id }) => !this.connections.has(id));
    const urls = [
      ...connections.flatMap(({ url }) => [url, unpinUrl(url)]),
      ...callers.flatMap((caller) => caller.urls),
      ...(isSearching ? this.searchUrls(claims) : []),
    ];
    const replies = await Promise.all([...new Set(urls)].map((url) => this.request(url)));
    this.isSurveying = false;
    const responded = replies.filter((reply) => reply !== undefined);
    // A connected member that does not respond may be the one that reaches the previous process.
    const isComplete = connections.every(({ url }) => responded.some((reply) => reply.url === url));
    for (const claim of this.waiting().filter((one) => claims.includes(one))) {
      const { process } = claim;
      claim.isAlone = isComplete && !responded.some(({ view }) => showsConnected(view, process));
      if (!isComplete || this.connections.has(process.id)) continue;
      if (this.isHome(process.id, process.urls)) continue;
      if (!responded.some((reply) => this.objects(reply, process))) this.accept(process, process.urls);
    }
    for (const caller of isComplete ? callers : []) {
      const { id, instance } = caller;
      const found = responded.filter(({ view }) => view.process?.instance === instance).map(({ url }) => url);
      // The address may be that of a NAT gateway, and the name may lead to the caller by now.
      if (found.length === 0 || this.isHome(id, found) || this.connections.has(id)) continue;
      if (this.callers.get(id)?.instance === instance && !responded.some((reply) => this.objects(reply, caller)))
        this.accept(caller, caller.urls);
    }
  }

  private searchUrls(claims: readonly Claim[]): readonly string[] {
    const missing = this.addresses().filter(({ id }) => this.isMember(id) && !this.connections.has(id));
    return [
      ...missing.flatMap(({ peerUrls }) => peerUrls),
      ...claims.flatMap(({ process }) => [...process.urls, ...this.storedUrls(process.id)]),
      ...[...this.reports.values()].flat().flatMap(({ id, url }) => (id === this.options.memberId ? [] : url)),
      ...this.options.seedUrls,
    ];
  }

  private async request(url: string): Promise<Reply | undefined> {
    const requestedMs = this.nowMs;
    const connectedId = [...this.connections.values()].find((connection) => connection.url === url)?.id;
    const view = await this.options.requestView(url, connectedId);
    if (view === undefined) return undefined;
    if (view.removed.includes(this.options.memberId) && this.connections.size === 0) this.options.onRemoved();
    // A cluster that was forced or restored has the same id, but does not replace this one.
    const { origin } = this.options;
    if (origin !== undefined && (view.origin ?? origin) !== origin) return undefined;
    const { process } = view;
    const pinned = process && this.connections.get(process.id);
    // The name has caught up, so the pinned address is the home.
    if (pinned !== undefined && pinned.instance === process?.instance && unpinUrl(pinned.url) === url) pinned.url = url;
    // A process that does not count may be part of a copied cluster. Its reports must not displace the real members.
    if (process !== undefined && this.isMember(process.id) && this.refusal(process, url) === undefined) {
      const reports = view.connected.map((sighting) => toReport(sighting, requestedMs, this.reports.get(process.id)));
      this.reports.set(process.id, reports);
      for (const report of reports) this.checkForDispute(report);
      // The process announces an outdated URL, which happens after `member update` with unchanged flags.
      if (!this.connections.has(process.id) && !this.isHome(process.id, process.urls) && this.isHome(process.id, [url]))
        this.accept(process, []);
    }
    return { url, view };
  }

  /** Whether a response forbids accepting a process at its announced URLs. */
  private objects({ view }: Reply, process: PeerProcess): boolean {
    const { id, instance, urls } = process;
    if (view.process === undefined) return true;
    // A process that is connected to a copy of this member belongs to a copy of the cluster.
    const self = { id: this.options.memberId, instance: this.options.instance };
    if (view.process.id === id)
      return view.process.instance !== instance || view.connected.some((sighting) => isRival(sighting, self, []));
    return view.connected.some((sighting) => isRival(sighting, process, urls));
  }

  private accept(process: PeerProcess, urls: readonly string[]): void {
    const { id } = process;
    this.claims.delete(claimKey(process));
    this.announced.set(id, { ...process, urls });
    const fields = { member: id, urls, "stored-urls": this.storedUrls(id) };
    if (urls.length > 0) this.options.logger.warn("accepted a peer at a new address", fields);
    this.options.onChange();
  }

  /** Applies rule 4. */
  private checkForDispute(theirs: Report): void {
    const ours = this.connections.get(theirs.id);
    if (ours === undefined || !isRival(theirs, ours, [ours.url]) || theirs.aliveMs <= ours.sinceMs) return;
    if (theirs.reportMs - theirs.sinceMs < theirs.requestedMs - ours.sinceMs) return;
    ours.isDisputed = true;
    this.setHome(ours.id, undefined);
    this.options.onChange();
  }

  private reportedRival(process: PeerProcess, urls: readonly string[]): Sighting | undefined {
    const oldestMs = this.nowMs - reportAgeMs - 2 * this.options.electionMs;
    return [...this.reports.values()].flat().find((one) => one.requestedMs > oldestMs && isRival(one, process, urls));
  }

  private recordClaim(process: PeerProcess): Claim {
    const key = claimKey(process);
    const claim = this.claims.get(key) ?? {
      process,
      sinceMs: this.nowMs,
      lastMs: 0,
      isAlone: false,
      isDuplicate: false,
    };
    claim.lastMs = this.nowMs;
    if (!this.claims.has(key) && this.claims.size < callersMax) {
      this.claims.set(key, claim);
      this.nextSurveyMs = this.nowMs;
    }
    return claim;
  }

  /** Returns the URLs at which a process may be connected without being another process. */
  private urlsOf({ id, instance, urls }: PeerProcess, dialedUrl: string | undefined): readonly string[] {
    if (dialedUrl !== undefined && unpinUrl(dialedUrl) !== dialedUrl) return [dialedUrl];
    const isAtHome = this.isHome(id, dialedUrl === undefined ? urls : [dialedUrl, ...urls]);
    const announced = this.announced.get(id);
    const wasAtHome = announced?.instance === instance && announced.urls.length === 0;
    return isAtHome || wasAtHome ? [...urls, ...this.homeUrls(id)] : urls;
  }

  private waiting(): readonly Claim[] {
    return [...this.claims.values()].filter(({ process, isDuplicate }) => !isDuplicate && this.isMember(process.id));
  }

  private moved(): readonly Connection[] {
    return [...this.connections.values()].filter(({ id, url }) => this.isMember(id) && !this.isStored(id, [url]));
  }

  private storedUrls(id: MemberId): readonly string[] {
    return this.members.get(id)?.peerUrls ?? [];
  }

  private homeUrls(id: MemberId): readonly string[] {
    return this.moves.find((move) => move.id === id)?.to ?? this.storedUrls(id);
  }

  private isHome(id: MemberId, urls: readonly string[]): boolean {
    return this.homeUrls(id).some((url) => urls.includes(url));
  }

  /** Without `urls`, the stored URLs become the home again. */
  private setHome(id: MemberId, urls: readonly string[] | undefined): void {
    const others = this.moves.filter((move) => move.id !== id && this.isMember(move.id));
    this.moves = urls === undefined ? others : [...others, { id, from: this.storedUrls(id), to: urls }];
    void this.options.moves?.save(this.moves);
  }

  private isStored(id: MemberId, urls: readonly string[]): boolean {
    return this.storedUrls(id).some((url) => urls.includes(url));
  }

  private get nowMs(): number {
    return this.options.clock.monotonicMs();
  }
}

export interface AddressProblem {
  readonly id: MemberId;
  readonly urls: readonly string[];
  readonly kind: "moved" | "refused" | "duplicate";
}

function claimKey({ id, instance }: PeerProcess): string {
  return `${id} ${instance}`;
}

/**
 * A process was running after the previous report was requested if it has responded to a ping that was sent since. This needs no comparison
 * of clocks, which matters because the clock of a suspended machine stands still.
 */
function toReport(
  { pingMs, ...sighting }: PeerSighting,
  requestedMs: number,
  previous: readonly Report[] = [],
): Report {
  const last = previous.find(({ id, instance }) => id === sighting.id && instance === sighting.instance);
  const aliveMs = last !== undefined && pingMs > last.reportMs ? last.requestedMs : (last?.aliveMs ?? -Infinity);
  return { ...sighting, requestedMs, aliveMs };
}

/** Whether a view shows that a process is connected to any member. */
function showsConnected({ process, connected }: ClusterViewAnswer, { id, instance }: PeerProcess): boolean {
  const isIt = (other: Pick<PeerProcess, "id" | "instance">): boolean => other.id === id && other.instance === instance;
  return process !== undefined && isIt(process) ? connected.length > 0 : connected.some(isIt);
}

/** Whether a sighting is of another process of the same member. Another process at one of `urls` is only its predecessor. */
function isRival(
  sighting: Omit<Sighting, "aliveMs">,
  { id, instance }: Pick<PeerProcess, "id" | "instance">,
  urls: readonly string[],
): boolean {
  return sighting.id === id && sighting.instance !== instance && !urls.includes(sighting.url);
}
