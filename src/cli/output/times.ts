/** Times in the person's own zone for a terminal, and in UTC for programs. */

/** `21 December 14:02:11`, with the year if it is another one than now. */
export function timeText(time: Date, now = new Date()): string {
  const year = time.getFullYear() === now.getFullYear() ? "" : ` ${time.getFullYear()}`;
  const month = time.toLocaleString("en", { month: "long" });
  return `${time.getDate()} ${month}${year} ${clockText(time)}`;
}

/** The same with milliseconds. */
export function exactTimeText(time: Date): string {
  return `${timeText(time)}.${String(time.getMilliseconds()).padStart(3, "0")}`;
}

/** {@link timeText} without the day if that is today. */
export function shortTimeText(time: Date, now = new Date()): string {
  return time.toDateString() === now.toDateString() ? clockText(time) : timeText(time, now);
}

function clockText(time: Date): string {
  return time.toTimeString().slice(0, 8);
}
