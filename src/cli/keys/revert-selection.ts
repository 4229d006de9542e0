/** Turns the prefixes or patterns of `revert` into key ranges, and rejects a typo before anything is written. */
import { compileGlob, type Glob } from "../../admin/keys/glob.js";
import { intervalToKeyRange, scanRange } from "../../admin/keys/ranges.js";
import { merged } from "../../admin/keys/readable-keys.js";
import type { RevertPlan } from "../../admin/keys/revert.js";
import { byteText, byteTextToBytes, goQuote, InputError } from "../../base/go/go-formats.js";
import { keyText, prefixInterval } from "../../base/keys/keys.js";
import { badArguments, ExitCode, Failure } from "../failure.js";
import { checkKnown } from "../session/readable-keys.js";
import type { Session } from "../session/session.js";

/** A prefix or a pattern. A prefix has no `glob`. */
export interface Selector {
  readonly text: string;
  readonly prefix: Uint8Array;
  readonly glob: Glob | undefined;
}

/** Throws Failure (exit code 128). */
export function parseSelector(text: string, isPattern: boolean): Selector {
  try {
    const glob = isPattern ? compileGlob(text, "/") : undefined;
    return { text, prefix: byteTextToBytes(glob?.start ?? text), glob };
  } catch (error) {
    throw error instanceof InputError ? badArguments(error.message) : error;
  }
}

function matches({ prefix, glob }: Selector, key: Uint8Array): boolean {
  return glob?.matches(byteText(key)) ?? Buffer.compare(prefix, key.subarray(0, prefix.length)) === 0;
}

/** Throws Failure (exit code 1) if a selector matches no key, neither at the revision of the source nor in the cluster. */
export async function selectKeys(
  selectors: readonly Selector[],
  { source, revision, cluster }: { readonly source: Session; readonly revision: bigint; readonly cluster: Session },
): Promise<Pick<RevertPlan, "ranges" | "selects">> {
  const hasMatch = async (session: Session, selector: Selector, at: bigint): Promise<boolean> => {
    const options = { ...session.longDeadline(), revision: at, keysOnly: true };
    for await (const { keyBytes } of session.store.scan(scanRange(selector.prefix), options))
      if (matches(selector, keyBytes)) return true;
    return false;
  };
  for (const selector of selectors) {
    if (await hasMatch(source, selector, revision)) continue;
    const problem = `no key matches ${goQuote(selector.text)}, now or at revision ${revision}: check the pattern`;
    if (selector.glob === undefined) await checkKnown(cluster, selector);
    else if (!(await hasMatch(cluster, selector, 0n))) throw new Failure(ExitCode.Error, problem);
  }
  const ranges = merged(selectors.map(({ prefix }) => prefixInterval(keyText(prefix)))).map(intervalToKeyRange);
  return { ranges, selects: (key) => selectors.some((selector) => matches(selector, key)) };
}
