/** Tests the time formats that `--at` accepts and rejects. */
import { afterAll, expect, it, onTestFinished, vi } from "vitest";
import { parseTime } from "../../../src/cli/command-line/parse-time.js";
import { exactTimeText, shortTimeText, timeText } from "../../../src/cli/output/format-time.js";

vi.stubEnv("TZ", "Europe/Berlin");
afterAll(() => vi.unstubAllEnvs());

/** 00:30:10 on 23 December in Berlin. */
const now = new Date("2026-12-22T23:30:10Z");

it.each([
  ["0:05:07", "12-22T23:05:07"],
  ["today 00:00", "12-22T23:00:00"],
  ["yesterday 14:00", "12-22T13:00:00"],
  ["Yesterday 2:00 PM", "12-22T13:00:00"],
  ["12:10am", "12-22T23:10:00"],
  ["yesterday", "12-21T23:30:10"],
  ["14:00 UTC", "12-22T14:00:00"],
  ["14:00Z", "12-22T14:00:00"],
  ["14:00 UTC-3", "12-22T17:00:00"],
  ["2026-12-21T14:00", "12-21T13:00:00"],
  ["2026-12-21 14:00:01", "12-21T13:00:01"],
  ["2026-12-21", "12-20T23:00:00"],
  ["2026-12-21T14:00Z", "12-21T14:00:00"],
  ["2026-12-21T14:00:30.5+0200", "12-21T12:00:30.500"],
  ["2026-12-21T14:00:30,123456789+05:30", "12-21T08:30:30.123"],
  ["2026-12-21 14:00:30 -0800", "12-21T22:00:30"],
  ["Mon Dec 21 14:00:30 UTC 2026", "12-21T14:00:30"],
  ["Tue Dec  1 02:00:30 PM CET 2026", "12-01T13:00:30"],
  ["Mon 21 Dec 14:00:30 GMT 2026", "12-21T14:00:30"],
  ["Mon 21 Dec 2026 02:00:30 PM -03", "12-21T17:00:30"],
  ["Mon Dec 21 14:00:30 2026 -0500", "12-21T19:00:30"],
  ["Mon, 21 Dec 2026 14:00:30 +0000", "12-21T14:00:30"],
  ["21 December 14:02:11 (uncertain)", "12-21T13:02:11"],
  ["25 October 02:30 CEST", "10-25T00:30:00"],
  ["25 October 02:30 +0100", "10-25T01:30:00"],
  ["@1797861630.25", "12-21T14:00:30.250"],
  ["now", "12-22T23:30:10.000"],
  ["10m", "12-22T23:20:10.000"],
  ["10m ago", "12-22T23:20:10.000"],
  ["1h30m", "12-22T22:00:10.000"],
  ["2 days 1 hour ago", "12-20T22:30:10.000"],
])("parses %s", (words, utc) => {
  expect(parseTime(words, now)).toEqual({ time: new Date(`2026-${utc}Z`), isWholeSecond: !utc.includes(".") });
});

it("parses the times that litectl prints", () => {
  for (const time of ["2025-03-01T09:08:07Z", "2026-07-04T12:00:00Z", "2026-12-22T23:10:00Z"].map(
    (text) => new Date(text),
  )) {
    for (const text of [timeText(time, now), shortTimeText(time, now)]) expect(parseTime(text, now).time).toEqual(time);
  }
  const exact = new Date("2020-01-02T03:04:05.006Z");
  expect(parseTime(exactTimeText(exact), now).time).toEqual(exact);
});

it.each([
  "",
  "noon",
  "25:00",
  "14:60",
  "13:00 pm",
  "2026-02-30",
  "2026-13-01",
  "10",
  "-10m",
  "1 month ago",
  "ago",
  "1/2/2026",
  "10m later",
  "31 November 14:00",
  "1 Ma 14:00",
  "Tue Dec 21 14:00:30 UTC 2026",
  "@99999999999999999",
])("rejects %j", (words) => {
  expect(() => parseTime(words, now)).toThrow("for --at: use 14:00, ");
});

it.each([
  ["25 October 02:30", "occurred twice because of a clock change; add +0200 for the first or +0100 for the second"],
  ["2026-03-29T02:30", "that local time does not exist because of a clock change"],
  ["21 December 14:00 IST", "IST is not the local time zone"],
  ["21 December 14:00 +2500", "is not the local time zone"],
  ["18:00", "in the future; for the day before, use 'yesterday 18:00'"],
  ["2027-01-01T00:00", "it is in the future"],
])("explains why it rejects %s", (words, reason) => {
  expect(() => parseTime(words, now)).toThrow(reason);
});

function setForTest(variable: string, value: string): void {
  const before = process.env[variable];
  vi.stubEnv(variable, value);
  onTestFinished(() => void vi.stubEnv(variable, before));
}

it.each([
  ["Europe/Moscow", "MSK", "11:00"],
  ["Asia/Jakarta", "WIB", "07:00"],
  ["Asia/Karachi", "PKT", "09:00"],
  ["Asia/Taipei", "CST", "06:00"],
  ["Asia/Tokyo", "JST", "05:00"],
  ["Pacific/Guam", "ChST", "04:00"],
])("parses the output of date in %s", (zone, name, utc) => {
  setForTest("TZ", zone);
  expect(parseTime(`Mon Dec 21 14:00:00 ${name} 2026`, now).time).toEqual(new Date(`2026-12-21T${utc}Z`));
});

it.each([
  ["Europe/Moscow", "MST", "MST is not the local time zone"],
  ["Asia/Karachi", "PST", "PST is not the local time zone"],
  ["Europe/Berlin", "CEST", "CEST is not the local time zone"],
  ["Europe/Istanbul", "TRT", "cannot verify that TRT is the local time zone"],
])("in %s, rejects %s", (zone, name, reason) => {
  setForTest("TZ", zone);
  expect(() => parseTime(`21 December 14:00 ${name}`, now)).toThrow(reason);
});

it("accepts only the abbreviations of Intl if date is missing", () => {
  setForTest("PATH", "/nonexistent");
  expect(parseTime("21 December 14:00 CET", now).time).toEqual(new Date("2026-12-21T13:00Z"));
  setForTest("TZ", "Europe/Moscow");
  expect(() => parseTime("21 December 14:00 MSK", now)).toThrow("cannot verify that MSK is the local time zone");
});
