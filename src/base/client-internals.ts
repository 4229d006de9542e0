/**
 * Gives higher-level features, such as locks and elections, access to the internals of a view. A view is a client, or the result of a
 * client's `namespace()` or `as()` method.
 */

/** Property that holds a view's `ViewInternals`. It is a registered symbol, so all copies of the package share it. */
export const viewInternals: unique symbol = Symbol.for("litecd.viewInternals") as never;

export interface ViewInternals<Leases> {
  /** The leases of the view's client. */
  readonly leases: Leases;
  /** The view's full key prefix, including the prefixes of enclosing namespaces. Empty if the view has no namespace. */
  readonly prefix: Uint8Array;
  /** The client's `name` option. */
  readonly name?: string | undefined;
  /** Aborts when the client is closed. */
  readonly closing?: AbortSignal | undefined;
}

/** Returns the leases and key prefix of a view. Throws a TypeError if `view` is not a view. */
export function getViewInternals<Leases>(view: object): ViewInternals<Leases> {
  const given = Object(view) as { readonly leases?: Leases; readonly [viewInternals]?: ViewInternals<Leases> };
  const internals = given[viewInternals];
  // Prefer the public property, because the application may have wrapped or mocked its client.
  const leases = given.leases ?? internals?.leases;
  if (leases === undefined) {
    throw new TypeError("the first argument must be a client from createClient(), or the result of client.namespace()");
  }
  return { ...internals, leases, prefix: internals?.prefix ?? new Uint8Array() };
}
