/** Opens a temporary file in the user's editor. Only the file's owner can read it. */
import { existsSync } from "node:fs";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { openFailure } from "../../base/go/system-errors.js";
import { exactEnvironment } from "../../base/raw-arguments.js";
import { withSignalsIgnored } from "../../base/signals.js";
import { ExitCode, Failure } from "../failure.js";
import { runCommand } from "./run-command.js";

/** Returns `VISUAL`, else `EDITOR`, or undefined if neither is set. The value may include flags. */
export function chosenEditor(): string | undefined {
  return [process.env["VISUAL"], process.env["EDITOR"]].find(
    (command) => command !== undefined && command.trim() !== "",
  );
}

const lineFeed = 0x0a;

/**
 * Text that is being edited in a temporary file. Most editors append a final line feed, which would change the text. If the text has no
 * final line feed, this class adds one on write and strips it on read.
 */
export class Draft {
  readonly path: string;
  private readonly directory: string;
  private readonly endsWithLineFeed: boolean;

  private constructor(path: string, directory: string, endsWithLineFeed: boolean) {
    this.path = path;
    this.directory = directory;
    this.endsWithLineFeed = endsWithLineFeed;
  }

  /**
   * Creates the file in its own directory, which also holds the editor's swap and backup files. Unsafe characters in `name` are replaced.
   */
  static async create(text: Uint8Array, name: string): Promise<Draft> {
    const directory = await mkdtemp(join(tmpdir(), "litectl-edit-"));
    const path = join(
      directory,
      name
        .replace(/[^\w.-]/g, "_")
        .replace(/^[.-]+/, "")
        .slice(-nameMax) || "value",
    );
    const endsWithLineFeed = text.at(-1) === lineFeed;
    const content = text.length === 0 || endsWithLineFeed ? text : Buffer.concat([text, Uint8Array.of(lineFeed)]);
    await writeFile(path, content, { mode: 0o600, flag: "wx" });
    return new Draft(path, directory, endsWithLineFeed);
  }

  /** Runs the editor and waits for it to exit. Throws Failure (exit code 1) if the editor cannot be started or fails. */
  async edit(editor: string): Promise<void> {
    const command = ["/bin/sh", "-c", `${editor} "$@"`, editor, this.path];
    const ending = await withSignalsIgnored(() => runCommand(command, exactEnvironment(), "inherit"));
    if (ending.kind !== "success") throw new Failure(ExitCode.Error, `${editor}: ${ending.text}`);
  }

  async read(): Promise<Uint8Array> {
    try {
      const content = await readFile(this.path);
      return !this.endsWithLineFeed && content.at(-1) === lineFeed ? content.subarray(0, -1) : content;
    } catch (error) {
      throw new Failure(ExitCode.Error, openFailure(this.path, error), { cause: error });
    }
  }

  /** Returns the file's content, or undefined if the editor removed the file. */
  async readIfExists(): Promise<Uint8Array | undefined> {
    return existsSync(this.path) ? this.read() : undefined;
  }

  /** Replaces the file's content before another edit. */
  write(text: string): Promise<void> {
    return writeFile(this.path, text === "" || text.endsWith("\n") ? text : `${text}\n`);
  }

  /** Writes exactly `text` and leaves the file in place, so that the user can pass the file to `put` later. */
  async keep(text: string): Promise<void> {
    await writeFile(this.path, text);
  }

  /** Removes the file and any files that the editor created next to it. */
  remove(): Promise<void> {
    return rm(this.directory, { recursive: true, force: true });
  }
}

const nameMax = 60;
