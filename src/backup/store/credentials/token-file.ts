/** Reads the token with which a process proves its identity to a credential service. */
import { readFile, stat } from "node:fs/promises";
import { decodeText } from "../../../base/text/text-encoding.js";
import { DiskGate } from "../disk-gate.js";
import { AttemptError } from "../retry.js";
import { isHeaderValue } from "./keys.js";

const tokenBytesMax = 64 * 1024;
const stallMs = 5000;

/**
 * Checks the file, and returns a function that reads it again, because Kubernetes replaces a token before it expires. Errors name the
 * variable and not the path, in case the variable holds the token itself.
 */
export async function openTokenFile(path: string, variable: string): Promise<(signal: AbortSignal) => Promise<string>> {
  const gate = new DiskGate(stallMs);
  const read = (signal: AbortSignal): Promise<string> =>
    gate
      .run(signal, () => readToken(path))
      .catch((error: unknown) => {
        if (!(error instanceof AttemptError)) throw error;
        throw new AttemptError(error.kind, `cannot read the file in ${variable}: ${error.message}`);
      });
  await read(new AbortController().signal);
  return read;
}

async function readToken(path: string): Promise<string> {
  const file = await stat(path);
  if (!file.isFile()) throw new AttemptError("refused", "it is not a regular file");
  const token = file.size > tokenBytesMax ? "" : decodeText(await readFile(path)).trim();
  if (!isHeaderValue(token)) throw new AttemptError("refused", "it must contain a token, as one line of ASCII text");
  return token;
}
