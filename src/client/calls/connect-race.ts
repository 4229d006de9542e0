/**
 * Connects to an endpoint for a call. If that connection is slow or hangs, the client also starts connecting to the other endpoints, at
 * short intervals. The call uses the first connection that is ready. The request itself is sent to only one endpoint.
 */
import { Code } from "../../../proto/status.js";
import { linkSignals, sleep } from "../../base/async/abort.js";
import type { Channel, Endpoint } from "../transport/endpoint-balancer.js";
import { TransportError } from "../transport/transport.js";

/** Delay before also connecting to the next endpoint. */
const nextEndpointMs = 250;

const neverSent = { grpcStatus: Code.UNAVAILABLE, sent: false } as const;

/** Signals that another endpoint connected first and that the call should go there. */
export class LostConnectRace extends TransportError {
  readonly by: Endpoint;

  constructor(by: Endpoint) {
    super(`${by.name} connected first`, neverSent);
    this.by = by;
  }
}

interface ConnectOptions {
  readonly channel: Channel;
  /** Other eligible endpoints, in the order in which to try them. */
  readonly alternatives: readonly Endpoint[];
  readonly timeoutMs: number;
  /** Whether the call's deadline has passed. */
  readonly isOver: () => boolean;
  readonly signals: readonly [AbortSignal, AbortSignal | undefined];
}

/**
 * Resolves once the endpoint is connected. Throws {@link LostConnectRace} if another endpoint connected first.
 *
 * A failed connection attempt is reported in one of two ways. Either this function throws a TransportError, or it resolves and sending the
 * request then fails.
 */
export async function connectEndpoint(endpoint: Endpoint, connecting: ConnectOptions): Promise<void> {
  const { channel, alternatives, timeoutMs, signals } = connecting;
  const decided = new AbortController();
  const callerAbort = linkSignals(...signals);
  const raceAbort = linkSignals(callerAbort.signal, decided.signal);
  const bounds = { timeoutMs, signal: raceAbort.signal };
  try {
    const chosenReady = endpoint.connection(channel).ready(bounds);
    const faster = await Promise.race([chosenReady, firstConnected(alternatives, channel, bounds)]);
    if (faster !== undefined) throw new LostConnectRace(faster);
  } finally {
    decided.abort();
    raceAbort.dispose();
    callerAbort.dispose();
  }
  if (endpoint.connection(channel).isReady() || !connecting.isOver()) return;
  // Sending the request would normally reveal the connection error, but the deadline has passed. Report the endpoint's previous failure
  // instead, if it has one.
  const earlier = endpoint.failure?.cause;
  throw earlier instanceof TransportError ? earlier : new TransportError("no connection", neverSent);
}

/**
 * Connects to `alternatives` at intervals of `nextEndpointMs`, and resolves with the first endpoint that is ready. Stays pending if none
 * connects.
 */
function firstConnected(
  alternatives: readonly Endpoint[],
  channel: Channel,
  bounds: { readonly timeoutMs: number; readonly signal: AbortSignal },
): Promise<Endpoint> {
  return new Promise((resolve) => {
    const connectAll = async (): Promise<void> => {
      for (const alternative of alternatives) {
        await sleep(nextEndpointMs, bounds.signal);
        if (bounds.signal.aborted) return;
        const connection = alternative.connection(channel);
        const resolveIfReady = (): void => {
          if (connection.isReady()) resolve(alternative);
        };
        // Ignore the error here. It is reported if the call later tries this endpoint.
        connection.ready(bounds).then(resolveIfReady, ignored);
      }
    };
    void connectAll();
  });
}

const ignored = (): void => {};
