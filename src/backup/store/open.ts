/** Opens the object store that a URL names. Only the code for that kind of store is loaded. */
import type { ObjectStore, StoreOptions } from "./types.js";
import { parseStoreUrl } from "./url.js";

/** Does no network I/O. Rejects for an invalid URL or missing credentials. */
export async function openStore(url: string, options: StoreOptions): Promise<ObjectStore> {
  const location = parseStoreUrl(url);
  if (location.kind === "file") return new (await import("./file-store.js")).FileStore(location, options);
  return await (await import("./s3-store.js")).openS3Store(location, options);
}
