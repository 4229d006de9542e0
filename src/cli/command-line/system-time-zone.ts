/**
 * Looks up the local time zone with the system's `date` command. `Intl` lacks most of the abbreviations that `date` prints, such as MSK and
 * WIB, and its time zone rules may be older or newer than the system's.
 */
import { spawnSync } from "node:child_process";

export interface SystemZone {
  /** The abbreviation in lower case, such as "msk". A zone without an abbreviation has a number instead, such as "+04". */
  readonly name: string;
  readonly offsetMs: number;
}

/** Returns the local time zone at a Unix time in ms, or undefined if `date` is missing or fails. */
export function systemZoneAt(timeMs: number): SystemZone | undefined {
  if (process.platform === "win32") return undefined;
  const seconds = Math.floor(timeMs / 1000);
  const time = process.platform === "linux" ? ["-d", `@${seconds}`] : ["-r", String(seconds)];
  const { status, stdout } = spawnSync("date", [...time, "+%Z %z"], { encoding: "utf8", timeout: 5_000 });
  const [, name, sign, hours, minutes] = (status === 0 && /^(\S+) ([+-])(\d\d)(\d\d)$/m.exec(stdout)) || [];
  if (name === undefined) return undefined;
  return { name: name.toLowerCase(), offsetMs: Number(`${sign}1`) * (Number(hours) * 60 + Number(minutes)) * 60_000 };
}
