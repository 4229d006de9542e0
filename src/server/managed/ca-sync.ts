/**
 * Keeps a member's CA file equal to the CAs in the trust document. Private keys never pass through the Raft log, so a member that lacks a
 * key fetches it from another member.
 */
import type { Answer, CaAnswer, CaQuestion } from "../../../proto/gen/internal/peer.js";
import { Code, WireError } from "../../../proto/status.js";
import { isSystemError } from "../../base/go/system-errors.js";
import { type Authorities, findKey } from "../../certificates/ca-file.js";
import type { Logger } from "../../runtime/logger.js";
import type { Peers, Replica } from "../replica/types.js";
import { writeCaFile } from "./files.js";
import { findOldClients } from "./finish-check.js";
import type { MemberCertificates } from "./member-certificates.js";
import type { OpenConnections } from "./open-connections.js";

export interface CaSyncOptions {
  readonly replica: Pick<Replica, "state" | "status">;
  readonly peers: Pick<Peers, "ask">;
  readonly certificates: MemberCertificates;
  readonly clients: OpenConnections;
  readonly dataDir: string;
  readonly logger: Logger;
}

const askTimeoutMs = 2000;

export class CaSync {
  readonly #options: CaSyncOptions;
  /** The keys of the CAs that this member has just created for a rotation. */
  #created: readonly string[] = [];
  #lastProblem: string | undefined;

  constructor(options: CaSyncOptions) {
    this.#options = options;
  }

  offer(keys: readonly string[]): void {
    this.#created = keys;
  }

  /** Stores and uses `wanted` if it is newer than the CA file. Returns false if that failed and must be retried. Calls must not overlap. */
  async follow(wanted: Authorities): Promise<boolean> {
    const { certificates, dataDir, logger } = this.#options;
    if (wanted.generation <= certificates.ca.generation) return true;
    const keys = await this.#collectKeys(wanted);
    if (keys === undefined) return this.#failed("no reachable member has their keys");
    const file = { ...wanted, keys };
    try {
      await writeCaFile(dataDir, file);
    } catch (error) {
      if (!isSystemError(error)) throw error;
      return this.#failed(error.message);
    }
    await certificates.install(file);
    this.#lastProblem = undefined;
    logger.info("updated the CAs", { generation: wanted.generation });
    return true;
  }

  /** Responds to another member. The transport has verified that the caller has the key of the member `from`. */
  respond(from: bigint | undefined, request: CaQuestion): Answer {
    if (!this.#options.replica.state.members().some(({ id }) => id === from)) {
      const value = { code: Code.PERMISSION_DENIED, message: "only cluster members may request the CAs" };
      return { kind: { $case: "failure", value } };
    }
    return { kind: { $case: "ca", value: this.#describe(request) } };
  }

  /** Returns the generation of the CAs that a member uses, or undefined if the member does not respond. */
  async generationOf(id: bigint): Promise<number | undefined> {
    const response = await this.#ask(id, {});
    return response === undefined ? undefined : Number(response.generation);
  }

  /** Returns undefined if the member does not respond. */
  oldClientsOf(id: bigint): Promise<Pick<CaAnswer, "oldClients"> | undefined> {
    return this.#ask(id, { withOldClients: true });
  }

  #describe({ withKeys, withOldClients }: CaQuestion): CaAnswer {
    const { certificates, clients } = this.#options;
    const { generation, keys, current } = certificates.ca;
    const oldClients = withOldClients ? findOldClients(clients, current.client) : undefined;
    return { generation: BigInt(generation), keys: withKeys ? [...keys] : [], oldClients };
  }

  async #collectKeys({ current, next, adopted }: Authorities): Promise<readonly string[] | undefined> {
    const { replica, certificates } = this.#options;
    const needed = [current, ...(next === undefined ? [] : [next])].flatMap(({ peer, client }) => [peer, client]);
    if (adopted !== undefined) needed.push(adopted.cert);
    const pick = (pool: readonly string[]): readonly string[] | undefined => {
      const keys = needed.flatMap((cert) => findKey(cert, pool) ?? []);
      return keys.length === needed.length ? keys : undefined;
    };
    const own = [...certificates.ca.keys, ...this.#created];
    const found = pick(own);
    if (found !== undefined) return found;
    const others = replica.state.members().filter(({ id }) => id !== replica.status().memberId);
    const responses = await Promise.all(others.map(({ id }) => this.#ask(id, { withKeys: true })));
    return pick([...own, ...responses.flatMap((response) => response?.keys ?? [])]);
  }

  async #ask(id: bigint, request: Partial<CaQuestion>): Promise<CaAnswer | undefined> {
    const value = { withKeys: false, withOldClients: false, ...request };
    if (id === this.#options.replica.status().memberId) return this.#describe(value);
    try {
      const { kind } = await this.#options.peers.ask(id, { kind: { $case: "ca", value } }, { timeoutMs: askTimeoutMs });
      return kind?.$case === "ca" ? kind.value : undefined;
    } catch (error) {
      if (error instanceof WireError) return undefined;
      throw error;
    }
  }

  #failed(reason: string): false {
    if (reason !== this.#lastProblem) this.#options.logger.info("cannot use the new CAs yet; retrying", { reason });
    this.#lastProblem = reason;
    return false;
  }
}
