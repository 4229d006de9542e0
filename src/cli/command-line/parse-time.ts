/**
 * Parses the value of `--at` or `--since`: a duration, a time of day, ISO 8601, or a time as printed by litectl, `date` or `git log`.
 *
 * This module lists the formats explicitly instead of using a natural-language date library. Such libraries silently skip the parts that
 * they cannot parse, such as the time zone in git's format.
 */

import { goQuote } from "../../base/go/go-formats.js";
import type { PastTime } from "../../base/revisions/revision-at.js";
import { badArguments } from "../failure.js";
import { systemZoneAt } from "./system-time-zone.js";

const examples =
  "use 14:00, '14:00 UTC', 'yesterday 14:00', '21 December 14:00', 2026-12-21T14:00:30.250Z, or a duration such as 1d or '10m ago'";

const months = "january february march april may june july august september october november december".split(" ");
const weekdays = "sunday monday tuesday wednesday thursday friday saturday".split(" ");

const clock = String.raw`(?<hour>\d\d?):(?<minute>\d\d)(?::(?<second>\d\d)(?:[.,](?<fraction>\d+))?)?(?: ?(?<half>[ap]m))?`;
const zone = String.raw`(?: ?(?<zone>(?:utc|gmt)?[+-]\d\d?(?::?\d\d)?|[a-z]{1,5}))?`;
const weekday = "(?:(?<weekday>[a-z]+),? )?";
const [day, month, year] = [String.raw`(?<day>\d\d?)`, "(?<month>[a-z]+)", String.raw`(?<year>\d{4})`];
const formats = [
  `(?:(?<relative>today|yesterday) )?${clock}${zone}`,
  String.raw`${year}-(?<month>\d\d)-(?<day>\d\d)(?:[t ]${clock}${zone})?`,
  // The format of litectl, the web console and `date -R`. Plain `date` also uses it in many English locales.
  `${weekday}${day} ${month}(?: ${year})?,? ${clock}${zone}`,
  // Two other formats of `date`.
  `${weekday}(?:${month} ${day}) ${clock}${zone} ${year}`,
  `${weekday}${day} ${month} ${clock}${zone} ${year}`,
  // The format of `git log`.
  `${weekday}${month} ${day} ${clock} ${year}${zone}`,
].map((form) => new RegExp(`^${form}$`));

type Fields = Readonly<Record<string, string | undefined>>;

const units = [
  [/^(?:w|weeks?)$/, 604_800_000],
  [/^(?:d|days?)$/, 86_400_000],
  [/^(?:h|hours?)$/, 3_600_000],
  [/^(?:m|mins?|minutes?)$/, 60_000],
  [/^(?:s|secs?|seconds?)$/, 1000],
  [/^ms$/, 1],
] as const;

/**
 * Parses a time, in the local time zone unless the text names a zone. Throws Failure (exit code 128) for a time that is invalid, ambiguous
 * or in the future.
 */
export function parseTime(input: string, now: Date, flag = "--at"): PastTime {
  const text = input
    .toLowerCase()
    .replace(/\s+/g, " ")
    .trim()
    .replace(/ \(uncertain\)$/, "");
  const invalid = (reason: string): Error => badArguments(`invalid time ${goQuote(input)} for ${flag}: ${reason}`);
  const fields = formats.map((form) => form.exec(text === "yesterday" ? yesterday(now) : text)?.groups).find(Boolean);
  const past = fields === undefined ? relativeTime(text, now) : calendarTime(fields, now, invalid);
  if (past === undefined || Number.isNaN(past.time.getTime())) throw invalid(examples);
  if (past.time <= now) return past;
  const isToday = fields !== undefined && fields["day"] === undefined;
  const advice = isToday ? `; for the day before, use 'yesterday ${input.trim().replace(/^today /i, "")}'` : "";
  throw invalid(`it is in the future${advice}`);
}

/** As in `date` and git, a bare "yesterday" means the current time of day, one day ago. */
function yesterday(now: Date): string {
  return `yesterday ${now.toTimeString().slice(0, 8)}`;
}

/** Parses `10m`, `1h30m ago`, `2 days ago`, `now`, or `@` followed by a Unix timestamp. Returns undefined for any other text. */
function relativeTime(text: string, now: Date): PastTime | undefined {
  if (text === "now") return { time: now, isWholeSecond: false };
  const [, seconds, fraction] = /^@(\d+)(?:\.(\d+))?$/.exec(text) ?? [];
  if (seconds !== undefined) {
    return { time: new Date(Number(seconds) * 1000 + milliseconds(fraction)), isWholeSecond: fraction === undefined };
  }
  const duration = text.replace(/ ago$/, "");
  const parts = [...duration.matchAll(/(\d+(?:\.\d+)?) ?([a-z]+) ?/gy)];
  if (duration === "" || parts.map(([part]) => part).join("") !== duration) return undefined;
  const partsMs = parts.map(
    ([, count, unit = ""]) => Number(count) * (units.find(([name]) => name.test(unit))?.[1] ?? NaN),
  );
  return { time: new Date(now.getTime() - partsMs.reduce((sum, ms) => sum + ms)), isWholeSecond: false };
}

function milliseconds(fraction = ""): number {
  return Number(fraction.padEnd(3, "0").slice(0, 3));
}

function calendarTime(fields: Fields, now: Date, invalid: (reason: string) => Error): PastTime | undefined {
  const { zone: zoneName = "", fraction } = fields;
  const offsetMs = zoneOffsetMs(zoneName);
  const wallMs = wallClockMs(fields, new Date(now.getTime() + (offsetMs ?? localOffsetMs(now.getTime()))));
  if (wallMs === undefined) return undefined;
  const isNamed = offsetMs === undefined && zoneName !== "";
  const unnamedTimes = offsetMs === undefined ? localTimes(wallMs) : [new Date(wallMs - offsetMs)];
  const [time, other] = isNamed ? namedLocalTimes(wallMs, zoneName) : unnamedTimes;
  if (time === undefined && isNamed)
    throw invalid(`${zoneProblem(wallMs, zoneName)}; use UTC or an offset such as +0200`);
  if (time === undefined)
    throw invalid("that local time does not exist because of a clock change; add UTC or an offset such as +0200");
  if (other !== undefined && other <= now) {
    throw invalid(
      `that local time occurred twice because of a clock change; add ${offsetText(time)} for the first or ${offsetText(other)} for the second`,
    );
  }
  return { time, isWholeSecond: fraction === undefined };
}

/**
 * Returns the date and time in `fields` as a Unix timestamp in ms, as if they were in UTC. A missing date or year is taken from the UTC
 * fields of `today`. Returns undefined if the date or time is out of range.
 */
function wallClockMs(fields: Fields, today: Date): number | undefined {
  const { hour = "0", minute = "0", second = "0", half, fraction } = fields;
  const isHour = half === undefined ? Number(hour) < 24 : Number(hour) >= 1 && Number(hour) <= 12;
  const dayMs = dateMs(fields, today);
  if (dayMs === undefined || !isHour || Number(minute) > 59 || Number(second) > 59) return undefined;
  const hours = half === undefined ? Number(hour) : (Number(hour) % 12) + (half === "pm" ? 12 : 0);
  return dayMs + ((hours * 60 + Number(minute)) * 60 + Number(second)) * 1000 + milliseconds(fraction);
}

function dateMs(fields: Fields, today: Date): number | undefined {
  const { relative, month: monthName, weekday: weekdayName, year: fullYear = today.getUTCFullYear() } = fields;
  if (monthName === undefined) {
    return Date.UTC(
      today.getUTCFullYear(),
      today.getUTCMonth(),
      today.getUTCDate() - (relative === "yesterday" ? 1 : 0),
    );
  }
  const monthIndex = /\d/.test(monthName) ? Number(monthName) - 1 : indexOfName(months, monthName);
  const date = new Date(0);
  date.setUTCFullYear(Number(fullYear), monthIndex, Number(fields["day"]));
  const isWeekday = weekdayName === undefined || indexOfName(weekdays, weekdayName) === date.getUTCDay();
  return date.getUTCMonth() === monthIndex && isWeekday ? date.getTime() : undefined;
}

/** Returns the index of a month or weekday name, or -1. The name may be abbreviated to three letters or more. */
function indexOfName(names: readonly string[], given: string): number {
  return names.findIndex((name) => given.length >= 3 && name.startsWith(given));
}

/** Returns the zone's offset from UTC, or undefined unless the zone is UTC or a valid numeric offset. */
function zoneOffsetMs(name: string): number | undefined {
  if (["z", "utc", "gmt"].includes(name)) return 0;
  const [, sign, hours, minutes = "0"] = /([+-])([01]?\d|2[0-3])(?::?([0-5]\d))?$/.exec(name) ?? [];
  return sign === undefined ? undefined : Number(`${sign}1`) * (Number(hours) * 60 + Number(minutes)) * 60_000;
}

function localOffsetMs(timeMs: number): number {
  return -new Date(timeMs).getTimezoneOffset() * 60_000;
}

/**
 * Returns the instants that have this local wall-clock time, in order. Usually there is one. At a daylight saving transition there are none
 * or two.
 */
function localTimes(wallMs: number): readonly Date[] {
  const offsets = new Set([-86_400_000, 86_400_000].map((awayMs) => localOffsetMs(wallMs + awayMs)));
  return [...offsets]
    .filter((offsetMs) => localOffsetMs(wallMs - offsetMs) === offsetMs)
    .map((offsetMs) => new Date(wallMs - offsetMs));
}

/**
 * Returns the instants that have this local wall-clock time while the local zone has the abbreviation `name`. Abbreviations of other zones
 * yield none, because a name such as CST or IST can mean several zones.
 */
function namedLocalTimes(wallMs: number, name: string): readonly Date[] {
  const offsets = new Set([-86_400_000, 86_400_000].flatMap((awayMs) => systemZoneAt(wallMs + awayMs)?.offsetMs ?? []));
  const confirmed = [...offsets].filter((offsetMs) => {
    const found = systemZoneAt(wallMs - offsetMs);
    return found?.name === name && found.offsetMs === offsetMs;
  });
  if (confirmed.length > 0) return confirmed.map((offsetMs) => new Date(wallMs - offsetMs));
  return localTimes(wallMs).filter((time) => intlZoneNames(time).includes(name));
}

/** Explains why an abbreviation was rejected. Calls it foreign only if the local zone is known to have another abbreviation. */
function zoneProblem(wallMs: number, name: string): string {
  const offsetMs = localOffsetMs(wallMs - localOffsetMs(wallMs));
  const local = systemZoneAt(wallMs - offsetMs);
  return local?.offsetMs === offsetMs && /^[a-z]+$/.test(local.name)
    ? `${name.toUpperCase()} is not the local time zone at that time`
    : `cannot verify that ${name.toUpperCase()} is the local time zone at that time`;
}

/**
 * Returns the names that `Intl` has for the local time zone, which are available even without `date` or a time zone database. Queries
 * several English locales, because each locale has only the abbreviations of its own region.
 */
function intlZoneNames(time: Date): readonly string[] {
  return ["US", "GB", "CA", "AU", "NZ", "IN", "IE", "ZA", "SG", "HK"].flatMap((region) =>
    new Intl.DateTimeFormat(`en-${region}`, { timeZoneName: "short" })
      .formatToParts(time)
      .flatMap(({ type, value }) => (type === "timeZoneName" ? [value.toLowerCase()] : [])),
  );
}

function offsetText(time: Date): string {
  return time.toTimeString().slice(12, 17);
}
