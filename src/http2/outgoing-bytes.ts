/** Data to send, which may be produced only when the peer is ready for it. Producing one part then overlaps with sending the previous one. */

export type OutgoingBytes = Uint8Array | { readonly length: number; produce(): Uint8Array };

export function toBytes(data: OutgoingBytes): Uint8Array {
  return "produce" in data ? data.produce() : data;
}
