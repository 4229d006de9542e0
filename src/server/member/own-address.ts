/** Stores the peer URLs of a member that has moved, as `litectl member update` would. */
import type { Answer } from "../../../proto/gen/internal/peer.js";
import { status, WireError } from "../../../proto/status.js";
import { deadline } from "../../base/async/cancellation.js";
import type { Clock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import type { Peers, Replica } from "../replica/types.js";

export interface OwnAddressOptions {
  readonly replica: Pick<Replica, "status" | "state" | "members">;
  readonly peers: Pick<Peers, "ask">;
  readonly clock: Clock;
  readonly logger: Logger;
  /** The peer URLs in the member's flags. */
  readonly urls: readonly string[];
}

const timeoutMs = 5000;

/**
 * Makes one attempt, and returns whether another is needed. The stored URLs stay if the other members reach this one through them, because
 * an operator may have set them on purpose, for example to a NAT gateway.
 */
export async function storeOwnAddress(options: OwnAddressOptions): Promise<"done" | "again"> {
  const { replica, clock, logger, urls } = options;
  const { memberId } = replica.status();
  const members = replica.state.members();
  const stored = members.find(({ id }) => id === memberId)?.peerUrls;
  if (stored === undefined) return "again";
  if (urls.every((url) => stored.includes(url))) return "done";
  const others = members.filter(({ id }) => id !== memberId);
  if (others.length > 0) {
    const dialed = (await Promise.all(others.map(({ id }) => dialedUrls(options, id)))).flat();
    if (dialed.every((url) => stored.includes(url))) return dialed.length === others.length ? "done" : "again";
  }
  // Two members cannot have the same URL. If they have swapped addresses, each would wait for the other, so this one releases its URL first.
  const isTaken = others.some(({ peerUrls }) => peerUrls.some((url) => urls.includes(url)));
  const wanted = isTaken ? [`unixs://moving-${memberId.toString(16)}`] : urls;
  if (wanted.join() === stored.join()) return "again";
  const { signal, cancel } = deadline(clock, timeoutMs);
  try {
    await replica.members.update(memberId, wanted, { signal });
    logger.info("updated this member's peer URLs", { "peer-urls": wanted, "previous-peer-urls": stored });
    return isTaken ? "again" : "done";
  } catch (error) {
    if (!(error instanceof WireError)) throw error;
    if (error.message !== status.Stopped.message) logger.warn("failed to update this member's peer URLs", { error });
    return "again";
  } finally {
    cancel();
  }
}

/** Returns the URL through which a peer is connected to this member, or nothing if that is unknown. */
async function dialedUrls({ peers, replica }: OwnAddressOptions, peer: bigint): Promise<readonly string[]> {
  let response: Answer;
  try {
    response = await peers.ask(peer, { kind: { $case: "clusterView", value: {} } }, { timeoutMs });
  } catch (error) {
    if (error instanceof WireError) return [];
    throw error;
  }
  const connected = response.kind?.$case === "clusterView" ? response.kind.value.connected : [];
  return connected.filter(({ id }) => id === replica.status().memberId).map(({ url }) => url);
}
