/** The `--decode` flag. By default, values are printed raw to a pipe, as in etcdctl, and formatted for reading on a terminal. */

import * as Flags from "@oclif/core/flags";
import type { Decoding, Pair } from "../../admin/values/decode-for-display.js";
import { badFeature } from "../failure.js";
import type { OutputSettings } from "./report.js";

export const decodings: readonly Decoding[] = ["json", "yaml", "k8s", "k8s-all", "gzip", "none"];

export const decodeFlags = {
  decode: Flags.string({
    summary: "how to decode values: json, yaml, k8s, k8s-all, gzip or none; by default, a pipe gets raw values",
    default: "",
  }),
};

/** The paragraph about `--decode` in command descriptions. */
export const decodeText =
  "On a terminal, JSON is indented and a binary value is replaced by a description. --decode also works in a pipe: json\n" +
  "indents, gzip decompresses, and none prints raw values. yaml and k8s show a Kubernetes object as kubectl does, in YAML\n" +
  "or JSON, and k8s-all adds its managedFields. An encrypted object is described. Values in another format are not decoded.";

export interface PairView {
  /** Returns the key-value pair with its value converted for display. Throws Failure (exit code 1) if the value cannot be decompressed. */
  <Kv extends Pair>(pair: Kv): Kv;
  /** Summarizes a change by its fields. Present only if Kubernetes' objects are decoded. */
  readonly summarize?: ((before: Uint8Array, after: Uint8Array) => string | undefined) | undefined;
}

/** Parses the value of `--decode`. Throws Failure (exit code 4) for an unknown decoding. */
export function parseDecoding(flag: string): Decoding | undefined {
  const decoding = decodings.find((known) => known === flag);
  if (decoding === undefined && flag !== "") {
    throw badFeature(
      `unknown --decode "${flag}": expected ${decodings.slice(0, -1).join(", ")} or ${decodings.at(-1)}`,
    );
  }
  return decoding;
}

/**
 * Returns the function that converts key-value pairs for display. That function applies `decoding`, if set. On a terminal, or if `readable`
 * is "always", it also indents JSON and replaces binary values with a description.
 *
 * Throws Failure (exit code 4) if a decoding is combined with an output format other than `simple`.
 */
export async function pairView(
  output: OutputSettings,
  decoding: Decoding | undefined,
  readable: "always" | "on-terminal" = "on-terminal",
): Promise<PairView> {
  if (decoding !== undefined && output.printer.format !== "simple") {
    throw badFeature("--decode is only for `--write-out=simple`");
  }
  const isWanted = readable === "always" || (output.isHumanReadable && !output.values.hex);
  const isReadable = isWanted && decoding !== "none";
  if (!isReadable && (decoding === undefined || decoding === "none")) return (pair) => pair;
  const { describeBinary, shownValue } = await import("../../admin/values/decode-for-display.js");
  if (decoding !== "yaml" && decoding !== "k8s" && decoding !== "k8s-all")
    return (pair) => ({ ...pair, value: shownValue(pair, decoding, isReadable) });
  const { decodeObject, formatObject, summarizeObjects } = await import("../../admin/kubernetes/objects.js");
  const { encryptionProvider } = await import("../../admin/kubernetes/protobuf.js");
  // The separator lets kubectl read several objects from a pipe.
  const start = decoding === "yaml" && !isReadable ? "---\n" : "";
  const view = <Kv extends Pair>(pair: Kv): Kv => {
    const object = decodeObject(pair.value);
    if (object !== undefined) return { ...pair, value: Buffer.from(start + formatObject(object, decoding)) };
    if (encryptionProvider(pair.value) === undefined) return { ...pair, value: shownValue(pair, "none", isReadable) };
    return { ...pair, value: Buffer.from(`${start}(${describeBinary(pair.value)})`) };
  };
  return Object.assign(view, { summarize: summarizeObjects });
}
