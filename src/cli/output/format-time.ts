/** Formats timestamps in the local time zone for a terminal. */

/** Formats a time as `21 December 14:02:11`, adding the year unless it is the current year. */
export function timeText(time: Date, now = new Date()): string {
  const year = time.getFullYear() === now.getFullYear() ? "" : ` ${time.getFullYear()}`;
  const month = time.toLocaleString("en", { month: "long" });
  return `${time.getDate()} ${month}${year} ${clockText(time)}`;
}

/** Like {@link timeText}, but adds milliseconds. */
export function exactTimeText(time: Date): string {
  return `${timeText(time)}.${String(time.getMilliseconds()).padStart(3, "0")}`;
}

/** Like {@link timeText}, but omits the date if it is today. */
export function shortTimeText(time: Date, now = new Date()): string {
  return time.toDateString() === now.toDateString() ? clockText(time) : timeText(time, now);
}

function clockText(time: Date): string {
  return time.toTimeString().slice(0, 8);
}
