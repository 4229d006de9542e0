/**
 * An internal TLS option of the client, in ms. A server that rejects a client certificate may close the connection without an alert, and so
 * does a TLS proxy whose backend is down. The client therefore retries. With this option, the failure becomes permanent once the server has
 * closed every connection for this long. litectl sets the option to `--dial-timeout`.
 */
export const rejectionTimeoutMs: unique symbol = Symbol("rejectionTimeoutMs");

export interface RejectionTimeout {
  readonly [rejectionTimeoutMs]?: number;
}
