/**
 * The join protocol. A newcomer opens a TLS connection to a member's peer port without a certificate, and selects the protocol through ALPN.
 * Each message is one line of JSON:
 *
 * 1. The member sends its peer CA. The newcomer compares the CA with the digest in its token, and verifies the member's certificate.
 * 2. The newcomer sends the token's secret and its own id, name and peer URL.
 * 3. The member responds and closes the connection.
 *
 * Before the leader admits a newcomer, it probes the newcomer's peer URL in plaintext. The newcomer responds with the nonce of its request.
 */
import type { Socket } from "node:net";
import type { CaFile } from "../../certificates/ca-file.js";
import type { JsonPeer } from "./files.js";

export const joinProtocol = "litecd-join-1";

/** Matches the name of a member. */
export const namePattern = /^\P{Cc}+$/u;

export interface Greeting {
  readonly ca: string;
}

export interface JoinRequest {
  readonly tokenId: string;
  readonly secret: string;
  /** In hexadecimal. */
  readonly memberId: string;
  readonly name: string;
  readonly peerUrl: string;
  readonly memberVersion: string;
  readonly nonce: string;
}

export interface Admitted {
  readonly kind: "admitted";
  /** In hexadecimal. */
  readonly clusterId: string;
  readonly origin?: string | undefined;
  readonly peers: readonly JsonPeer[];
  readonly ca: CaFile;
}

export type JoinResponse =
  | Admitted
  | { readonly kind: "redirect"; readonly peerUrl: string }
  /** The newcomer was admitted earlier, missed the response, and has been removed since. It must ask again with a new id. */
  | { readonly kind: "lapsed" }
  | { readonly kind: "wait"; readonly reason: string }
  | { readonly kind: "refused"; readonly reason: string };

/** The message with which the leader probes a newcomer. */
export const probeMessage = "litecd-probe";

export const messageBytesMax: number = 64 * 1024;

/** The connection failed, or the other side does not follow the protocol. */
export class ExchangeFailed extends Error {
  override readonly name = "ExchangeFailed";
}

export function send(socket: Socket, message: Greeting | JoinRequest | JoinResponse | string): void {
  socket.write(`${JSON.stringify(message)}\n`);
}

/** Closes the socket after `timeoutMs`, unless it has closed by then. Also prevents unhandled errors. */
export function limitLifetime(socket: Socket, timeoutMs: number): () => void {
  const timer = setTimeout(() => socket.destroy(new Error("timed out")), timeoutMs);
  socket.on("error", () => socket.destroy()).once("close", () => clearTimeout(timer));
  return () => clearTimeout(timer);
}

/** Reads the next message. The two sides alternate, so nothing follows it. Rejects with ExchangeFailed. */
export function receive(socket: Socket): Promise<unknown> {
  return new Promise((resolve, reject) => {
    let received = Buffer.alloc(0);
    const stopListening = (): void => void socket.off("data", onData).off("error", onError).off("close", onClose);
    const fail = (reason: string): void => {
      stopListening();
      reject(new ExchangeFailed(reason));
    };
    const onError = (error: Error): void => fail(error.message.split("\n", 1).join());
    const onClose = (): void => fail("the connection was closed");
    const onData = (chunk: Buffer): void => {
      received = Buffer.concat([received, chunk]);
      // Every message is a JSON object or string. This check ends a TLS handshake or an HTTP request at once.
      if (received.length > messageBytesMax || !'{"'.includes(received.toString("latin1", 0, 1)))
        return fail("invalid message");
      if (!chunk.includes("\n")) return;
      try {
        resolve(JSON.parse(received.toString()));
        stopListening();
      } catch {
        fail("invalid message"); // the parser's message could quote a secret
      }
    };
    if (socket.destroyed) onClose();
    else socket.on("data", onData).on("error", onError).on("close", onClose);
  });
}
