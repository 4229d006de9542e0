/** Tests the progress line, which appears only on a terminal and is erased when the work is done. */
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { byteMeter, humanSeconds, ProgressLine, ProgressMeter } from "../../../src/cli/terminal/progress-line.js";
import { writeError } from "../../../src/cli/terminal/streams.js";

const { isTTY, columns } = process.stderr;
const wiped = "\r\u001b[J";
let written = "";

beforeEach(() => {
  written = "";
  vi.useFakeTimers();
  vi.stubEnv("TERM", "xterm");
  vi.spyOn(process.stderr, "write").mockImplementation((data) => {
    written += String(data);
    return true;
  });
});

afterEach(() => {
  vi.useRealTimers();
  vi.unstubAllEnvs();
  vi.restoreAllMocks();
  Object.assign(process.stderr, { isTTY, columns });
});

function terminal(width: number): void {
  Object.assign(process.stderr, { isTTY: true, columns: width });
}

function during(seconds: number, text = "step"): Promise<void> {
  let count = 0;
  return ProgressLine.during(
    () => `${text} ${++count} \u001b[31m`,
    async () => {
      await vi.dynamicImportSettled();
      await vi.advanceTimersByTimeAsync(seconds * 1_000);
    },
  );
}

/** Simulates a resize of the terminal window. */
function resize(width: number): void {
  Object.assign(process.stderr, { columns: width });
  process.stderr.emit("resize");
}

describe("the progress line", () => {
  it("is drawn once a second with control characters escaped, and erased at the end", async () => {
    terminal(0);
    await during(2);
    expect(written).toBe(`${wiped}step 1 \\x1b[31m\r${wiped}step 2 \\x1b[31m\r${wiped}`);
  });

  it("is erased before other output reaches the terminal", async () => {
    terminal(80);
    await ProgressLine.during(
      () => "waiting",
      async () => {
        await vi.advanceTimersByTimeAsync(1_000);
        void writeError("result");
      },
    );
    expect(written).toBe(`${wiped}waiting\r${wiped}result\n`);
  });

  it("is not drawn if the work finishes within a second", async () => {
    terminal(80);
    await during(0.5);
    expect(written).toBe("");
  });

  it("is truncated to the terminal width, including wide characters", async () => {
    terminal(5);
    await during(1);
    expect(written).toBe(`${wiped}step\r${wiped}`);
    written = "";
    terminal(6);
    await during(1, "日本語");
    expect(written).toBe(`${wiped}日本\r${wiped}`);
  });

  it("is redrawn immediately on resize, but only while it is visible", async () => {
    terminal(80);
    const line = new ProgressLine(() => "a long line");
    resize(40);
    expect(written).toBe("");
    await vi.advanceTimersByTimeAsync(1_000);
    written = "";
    resize(7);
    expect(written).toBe(`${wiped}a long\r`);
    line[Symbol.dispose]();
    written = "";
    resize(80);
    expect(written).toBe("");
    expect(process.stderr.listenerCount("resize")).toBe(0);
  });

  it("is erased only once by repeated calls to clear", async () => {
    terminal(80);
    using line = new ProgressLine(() => "text");
    await vi.advanceTimersByTimeAsync(1_000);
    written = "";
    line.clear();
    line.clear();
    expect(written).toBe(wiped);
  });

  it("is erased before a signal kills the process, unless the work handles signals itself", async () => {
    terminal(80);
    const died = vi.spyOn(process, "kill").mockReturnValue(true);
    await ProgressLine.during(
      () => "text",
      async () => {
        await vi.advanceTimersByTimeAsync(1_000);
        written = "";
        process.emit("SIGTERM", "SIGTERM");
        expect(written).toBe(wiped);
        expect(died.mock.calls).toEqual([[process.pid, "SIGTERM"]]);
      },
    );
    const before = process.listenerCount("SIGINT");
    const line = new ProgressLine(() => "text", "ends-itself");
    expect(process.listenerCount("SIGINT")).toBe(before);
    line[Symbol.dispose]();
  });

  it.each([
    ["a pipe", { isTTY: false, columns: 80 }, "xterm"],
    ["a terminal with TERM=dumb", { isTTY: true, columns: 80 }, "dumb"],
  ])("writes nothing to %s, and installs no signal handler", async (_, stream, term) => {
    Object.assign(process.stderr, stream);
    vi.stubEnv("TERM", term);
    const before = process.listenerCount("SIGINT");
    await ProgressLine.during(
      () => "text",
      async () => {
        expect(process.listenerCount("SIGINT")).toBe(before);
        await vi.advanceTimersByTimeAsync(2_000);
      },
    );
    expect(written).toBe("");
  });
});

describe("a meter", () => {
  it("shows the progress, total, rate and remaining time", async () => {
    const meter = byteMeter();
    await vi.advanceTimersByTimeAsync(2_000);
    expect(meter.text({ done: 50_000_000, total: 200_000_000 })).toBe("50 MB of 200 MB, 25 MB/s, 6 s left");
    expect(meter.text({ done: 200_000_000, total: 200_000_000 })).toBe("200 MB of 200 MB, 100 MB/s, 0 s left");
  });

  it("omits values that cannot be estimated", async () => {
    const meter = new ProgressMeter(String);
    await vi.advanceTimersByTimeAsync(1_000);
    expect(meter.text({ done: 0, total: 7 })).toBe("0 of 7");
    expect(meter.text({ done: 5, total: undefined })).toBe("5, 5/s");
    expect(meter.text({ done: 8, total: 7 })).toBe("8 of 7, 8/s");
  });

  it("formats durations in minutes and seconds", () => {
    expect([humanSeconds(-1), humanSeconds(59.4), humanSeconds(185)]).toEqual(["0 s", "59 s", "3 min 5 s"]);
  });
});
