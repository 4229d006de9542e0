/** Lets `createClient` take a bundle. `certificates/bundle.ts` is not used, because every import of this package would have to load it. */
import type { ClientOptions } from "./options.js";

/** The contents of a bundle file, such as the admin.json that `litecd init` writes. */
export interface ClientBundle {
  /** The version of the file format: "litecd-client-bundle-1". */
  readonly format: string;
  /** The client URLs of the members. */
  readonly endpoints: string | readonly string[];
  /** The cluster's CA certificates, in PEM. */
  readonly ca: string;
  /** The client certificate, in PEM. It identifies the user. */
  readonly cert: string;
  /** The private key of `cert`, in PEM. */
  readonly key: string;
}

const formatPrefix = "litecd-client-bundle-";

/** Moves the certificates of a bundle into `tls`, whose own fields take precedence. Returns other options unchanged. Throws a TypeError. */
export function expandBundle(given: ClientOptions & Partial<ClientBundle>): ClientOptions {
  if (typeof given.format !== "string" || !given.format.startsWith(formatPrefix)) return given;
  const { format, ca, cert, key, ...options } = given;
  if (format !== `${formatPrefix}1`) throw new TypeError("the bundle has a newer format: upgrade this package");
  for (const [name, pem] of Object.entries({ ca, cert, key })) {
    if (typeof pem !== "string" || !pem.includes("-----BEGIN "))
      throw new TypeError(`the bundle's "${name}" is missing or is not in PEM format`);
  }
  const { tls = {} } = options;
  return { ...options, tls: { ...tls, ca: tls.ca ?? ca, cert: tls.cert ?? cert, key: tls.key ?? key } };
}
