/** Formats ids, sizes, counts and times as etcd's tools and logs do. */

/** Formats a member or cluster id as unpadded hex. */
export function hexId(id: bigint): string {
  return BigInt.asUintN(64, id).toString(16);
}

/** Formats a lease id as hex, padded to 16 characters. As in Go, the minus sign of a negative id counts as one of the 16. */
export function leaseId(id: bigint): string {
  return id < 0n ? `-${(-id).toString(16).padStart(15, "0")}` : id.toString(16).padStart(16, "0");
}

const sizeUnits = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];

/** Formats a size in powers of 1000: "20 kB", "2.1 MB". Numbers below 10 get one decimal place. */
export function humanSize(bytes: bigint): string {
  if (bytes < 10n) return `${bytes} B`;
  const size = Number(bytes);
  const power = Math.min(Math.floor(Math.log(size) / Math.log(1000)), sizeUnits.length - 1);
  const value = Math.floor((size / 1000 ** power) * 10 + 0.5) / 10;
  return `${value < 10 ? value.toFixed(1) : halfToEven(value)} ${sizeUnits[power]}`;
}

/** Rounds half to even, like Go's %.0f. */
function halfToEven(value: number): string {
  const floor = Math.floor(value);
  const isHalf = value - floor === 0.5;
  return String(isHalf ? floor + (floor % 2) : Math.round(value));
}

/** Formats a count with a singular or plural noun: "1 key", "2 keys". */
export function formatCount(count: number, thing: string, formatNumber: (count: number) => string = String): string {
  return `${formatNumber(count)} ${thing}${count === 1 ? "" : "s"}`;
}

/** Formats a time as RFC 3339 in UTC, without fractional seconds. */
export function formatUtc(time: Date): string {
  return time.toISOString().replace(/\.\d+Z$/, "Z");
}
