/** Data to send, which may be produced only when the peer is ready for it. Producing one part then overlaps with sending the previous one. */

/** `produce` fills a target of exactly `length` bytes, or allocates one. */
type DeferredBytes = { readonly length: number; produce(target?: Uint8Array): Uint8Array };
export type OutgoingBytes = Uint8Array | DeferredBytes;

export function toBytes(data: OutgoingBytes): Uint8Array {
  return "produce" in data ? data.produce() : data;
}

/** Targets whose data has been sent. Filling a new one takes longer, because of page faults. One holds a full batch of frames. */
const spares: Buffer[] = [];
const spare = { countMax: 4, bytes: 288 * 1024 } as const;

/** Smaller data would waste most of a reused buffer while it waits for a slow peer. */
export function fitsSpare(bytes: number): boolean {
  return bytes <= spare.bytes && bytes >= spare.bytes / 2;
}

/** Produces deferred bytes in a reused buffer. Call `release` once nothing refers to them, or never. */
export function produceInSpare(data: DeferredBytes): { readonly bytes: Uint8Array; readonly release?: () => void } {
  if (!fitsSpare(data.length)) return { bytes: data.produce() };
  const buffer = spares.pop() ?? Buffer.allocUnsafeSlow(spare.bytes);
  const release = (): void => void (spares.length < spare.countMax && spares.push(buffer));
  return { bytes: data.produce(buffer.subarray(0, data.length)), release };
}
