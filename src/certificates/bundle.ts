/** The client bundle: one JSON file with everything that a client needs to connect, such as the admin.json that `litecd init` writes. */

export interface Bundle {
  /** Client URLs. */
  readonly endpoints: readonly string[];
  /** The CA certificate, the client certificate and its private key, in PEM. */
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
}

export const bundleFormat = "litecd-client-bundle-1";

export function formatBundle({ endpoints, ca, cert, key }: Bundle): string {
  return `${JSON.stringify({ format: bundleFormat, endpoints, ca, cert, key }, undefined, 2)}\n`;
}
