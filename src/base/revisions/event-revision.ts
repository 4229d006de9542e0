/** The revision of a watch event. Shared by the SDK, the libraries that are built on its public API, the CLI and the proxy. */

/** Returns the revision of a decoded watch event. */
export function eventRevision(
  event: { readonly kv: { readonly modRevision: bigint } } | { readonly modRevision: bigint },
): bigint {
  return "kv" in event ? event.kv.modRevision : event.modRevision;
}

/** Returns the revision of an event in its protobuf form, or 0 if there is no event. */
export function rawEventRevision(
  event: { readonly kv?: { readonly modRevision: bigint } | undefined } | undefined,
): bigint {
  return event?.kv?.modRevision ?? 0n;
}
