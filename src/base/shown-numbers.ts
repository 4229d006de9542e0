/** Ids, sizes, counts and times as etcd's tools and logs write them. */

/** A member or cluster id: hex without padding. */
export function hexId(id: bigint): string {
  return BigInt.asUintN(64, id).toString(16);
}

/** A lease id: 16 hex digits. Lease ids are signed, and Go counts the sign as a digit. */
export function leaseId(id: bigint): string {
  return id < 0n ? `-${(-id).toString(16).padStart(15, "0")}` : id.toString(16).padStart(16, "0");
}

const sizeUnits = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];

/** Bytes in units of 1000, with one decimal below ten: "20 kB", "2.1 MB". */
export function humanSize(bytes: bigint): string {
  if (bytes < 10n) return `${bytes} B`;
  const size = Number(bytes);
  const power = Math.min(Math.floor(Math.log(size) / Math.log(1000)), sizeUnits.length - 1);
  const value = Math.floor((size / 1000 ** power) * 10 + 0.5) / 10;
  return `${value < 10 ? value.toFixed(1) : halfToEven(value)} ${sizeUnits[power]}`;
}

/** A half goes to the even neighbour, as in Go's %.0f. */
function halfToEven(value: number): string {
  const floor = Math.floor(value);
  const isHalf = value - floor === 0.5;
  return String(isHalf ? floor + (floor % 2) : Math.round(value));
}

/** A number of things in words: "1 key", "2 keys". */
export function counted(count: number, thing: string): string {
  return `${count} ${thing}${count === 1 ? "" : "s"}`;
}

/** RFC 3339, to the second. */
export function utcText(time: Date): string {
  return time.toISOString().replace(/\.\d+Z$/, "Z");
}
