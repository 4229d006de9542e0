/** Opens a URL in the user's browser. */
import { spawn } from "node:child_process";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { homedir, tmpdir } from "node:os";
import { join } from "node:path";

/** Whether a graphical display is available for a browser. */
export function hasDisplay(): boolean {
  return openers[process.platform] !== undefined || Boolean(process.env["DISPLAY"] ?? process.env["WAYLAND_DISPLAY"]);
}

const openers: Partial<Record<NodeJS.Platform, readonly string[]>> = {
  darwin: ["open"],
  win32: ["cmd", "/c", "start", '""'],
};

/** Time until the redirect file is removed, in ms. It must be long enough for a cold start of the browser. */
const redirectFileTtlMs = 30_000;

/**
 * Opens `address` in the browser. Other users can see command-line arguments, so the address is passed in a private HTML file that
 * redirects to it. A missing browser is not reported, since the caller also prints the address.
 *
 * Returns a function that removes the file. The file is also removed automatically after `redirectFileTtlMs`.
 */
export function openBrowser(address: string): () => void {
  // Use the home directory on systems with Snap. Browsers installed as snaps cannot read the temporary directory or hidden files.
  const home = existsSync("/snap") ? homedir() : tmpdir();
  const folder = mkdtempSync(join(home, "litectl-console-"));
  const file = join(folder, "console.html");
  writeFileSync(file, `<!doctype html><meta http-equiv="refresh" content="0;url=${address}">\n`, { mode: 0o600 });
  const [program = "", ...words] = openers[process.platform] ?? ["xdg-open"];
  const child = spawn(program, [...words, file], { stdio: "ignore", detached: true });
  child.once("error", () => undefined);
  child.unref();
  const removeFile = (): void => rmSync(folder, { recursive: true, force: true });
  setTimeout(removeFile, redirectFileTtlMs).unref();
  return removeFile;
}
