/** Shared by the SDK and the libraries that are built on its public API. */

/** Returns the revision of a decoded watch event. */
export function eventRevision(
  event: { readonly kv: { readonly modRevision: bigint } } | { readonly modRevision: bigint },
): bigint {
  return "kv" in event ? event.kv.modRevision : event.modRevision;
}
