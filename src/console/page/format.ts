/** Formats keys, sizes, numbers and times for display. */
import { formatCount, humanSize } from "../../base/text/format-numbers.js";

// Control characters, bytes that are not valid UTF-8, and bidirectional text controls.
// oxlint-disable-next-line no-control-regex -- control characters are what is looked for
const invisible = /[\u0000-\u001f\u007f-\u00a0\u200b-\u200f\u2028-\u202e\u2060-\u2069\ufeff\ud800-\udfff]/gu;

/** Escapes the invisible characters in a text. */
export function printable(text: string): string {
  return text.replace(invisible, (character) => {
    const code = character.charCodeAt(0);
    // The host encodes a byte that is not valid UTF-8 as a lone surrogate. Show the original byte.
    const byte = code >= 0xdc80 && code <= 0xdcff ? code - 0xdc00 : code;
    return byte < 0x100 ? `\\x${byte.toString(16).padStart(2, "0")}` : `\\u${code.toString(16)}`;
  });
}

/** Formats a key name. In each segment between separators, leading and trailing spaces are shown as "␣". */
export function nameText(name: string, separator: string): string {
  const levels = name
    .split(separator)
    .map((level) => printable(level).replace(/^ +|(?<! ) +$/g, (spaces) => "␣".repeat(spaces.length)));
  return levels.join(printable(separator));
}

/** Formats bytes in units of 1000: "20 kB", "2.1 MB". Returns "–" if unknown. */
export function size(bytes: number | undefined): string {
  return bytes === undefined ? "–" : humanSize(BigInt(Math.round(bytes)));
}

const numbers = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });

/** Formats a number with thousands separators. Returns "–" if unknown. */
export function number(value: number | undefined): string {
  return value === undefined ? "–" : numbers.format(value);
}

/** Formats a count with its noun: "1 key", "2,000 keys". */
export function counted(count: number, noun: string): string {
  return formatCount(count, noun, number);
}

/** Formats a duration with its two largest units: "23 h 59 min", "45 s". */
export function duration(seconds: number): string {
  const whole = Math.max(0, Math.floor(seconds));
  const parts = [
    [Math.floor(whole / 86_400), "d"],
    [Math.floor(whole / 3_600) % 24, "h"],
    [Math.floor(whole / 60) % 60, "min"],
    [whole % 60, "s"],
  ] as const;
  const first = parts.findIndex(([count]) => count > 0);
  const shownParts = first === -1 ? parts.slice(-1) : parts.slice(first, first + 2).filter(([count]) => count > 0);
  return shownParts.map(([count, unit]) => `${number(count)} ${unit}`).join(" ");
}

const days = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short" });

/** Formats a time as `14:02:11` or `14:02`. Adds the date if the time is not today, and the year if it is not this year. */
export function formatTime(ms: number, exactness: "second" | "minute" = "second"): string {
  const [day, now] = [new Date(ms), new Date()];
  const clock = day.toTimeString().slice(0, exactness === "second" ? 8 : 5);
  if (day.toDateString() === now.toDateString()) return clock;
  const year = day.getFullYear() === now.getFullYear() ? "" : ` ${day.getFullYear()}`;
  return `${days.format(day)}${year} ${clock}`;
}
