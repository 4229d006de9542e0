/** Tests the escaping of terminal output, and how litectl reports the exit of a child command. */
import { describe, expect, it } from "vitest";
import { openFailure } from "../../../src/base/go/system-errors.js";
import { escapeControls } from "../../../src/cli/terminal/control-characters.js";
import { runCommand } from "../../../src/cli/terminal/run-command.js";

describe("text for a terminal", () => {
  it("keeps letters, newlines and tabs, and escapes control characters", () => {
    expect(escapeControls(Buffer.from("é日本🎉 \t\n"))).toBe("é日本🎉 \t\n");
    expect(escapeControls(Buffer.from("\u001b[31mred\u0007\r\u009b0m\u007f"))).toBe(
      "\\x1b[31mred\\x07\\x0d\\x9b0m\\x7f",
    );
    expect(escapeControls(Uint8Array.of(0x61, 0xff, 0x00))).toBe("a\\xff\\x00");
  });
});

describe("a child command", () => {
  it("succeeds, or fails with Go's message for its exit code", async () => {
    await expect(runCommand([process.execPath, "-e", "0"], process.env)).resolves.toEqual({ kind: "success" });
    await expect(runCommand([process.execPath, "-e", "process.exit(7)"], process.env)).resolves.toEqual({
      kind: "failed",
      text: "exit status 7",
      exitCode: 7,
    });
  });

  it("may be killed by a signal", async () => {
    const suicide = [process.execPath, "-e", "process.kill(process.pid, 'SIGKILL')"];
    await expect(runCommand(suicide, process.env)).resolves.toEqual({
      kind: "failed",
      text: "signal: killed",
      exitCode: 255,
    });
  });

  it("may not exist", async () => {
    await expect(runCommand(["/nonexistent/cmd"], process.env)).resolves.toEqual({
      kind: "notStarted",
      text: "fork/exec /nonexistent/cmd: no such file or directory",
    });
    await expect(runCommand(["nosuch-command-anywhere"], process.env)).resolves.toEqual({
      kind: "notStarted",
      text: 'exec: "nosuch-command-anywhere": executable file not found in $PATH',
    });
  });
});

describe("a file that cannot be opened", () => {
  it("is reported with the system's error text, or else with the error's message", () => {
    const denied = Object.assign(new Error("EACCES: …"), { code: "EACCES" });
    expect(openFailure("f", denied)).toBe("open f: permission denied");
    expect(openFailure("f", new Error("odd"))).toBe("open f: odd");
  });
});
