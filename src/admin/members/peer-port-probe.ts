/**
 * Reads the certificate of a peer port, and the names of the CAs that the port trusts, without presenting a certificate. A TLS 1.2 server
 * sends both in plaintext at the start of the handshake (RFC 5246, 7.4). Node does not expose the CA names, so this file parses the messages.
 */
import { X509Certificate } from "node:crypto";
import { connect as connectTcp, isIP } from "node:net";
import { Duplex } from "node:stream";
import { connect as connectTls } from "node:tls";
import { toError } from "../../base/error-values.js";
import { parseDerValues } from "../../certificates/der-parser.js";
import { lookUpHost } from "./host-lookup.js";

export interface ServerHello {
  /** The certificate chain, leaf first. */
  readonly chain: readonly X509Certificate[];
  /** The subjects of the trusted CAs, encoded as in `CertificateFields`. Empty if the port has no CA file or requests no certificate. */
  readonly trustedCas: readonly string[];
}

const handshakeRecord = 22;
const messageTypes = { certificate: 11, certificateRequest: 13, serverHelloDone: 14 } as const;
const responseBytesMax = 256 * 1024;

/** Rejects if the port is unreachable, does not use TLS, or requires TLS 1.3. */
export async function probePeerPort(url: string, timeoutMs: number): Promise<ServerHello> {
  const { hostname, port } = new URL(url);
  const host = hostname.replace(/^\[(.*)\]$/, "$1");
  const socket = connectTcp({ ...(await lookUpHost(url)).options, host, port: port === "" ? 443 : Number(port) });
  // The TLS client only writes its ClientHello. It never receives the response, so the handshake goes no further.
  const writeOnly = new Duplex({ read: () => undefined, write: (bytes: Buffer, _, done) => socket.write(bytes, done) });
  const timer = setTimeout(() => socket.destroy(new Error(`timed out after ${timeoutMs / 1_000} s`)), timeoutMs);
  try {
    return await new Promise((resolve, reject) => {
      let received = Buffer.alloc(0);
      socket.on("error", reject).once("close", () => reject(new Error("the server closed the connection")));
      socket.on("data", (bytes: Buffer) => {
        received = Buffer.concat([received, bytes]);
        try {
          const hello = parseServerHello(received);
          if (hello !== undefined) resolve(hello);
        } catch (error) {
          reject(toError(error));
        }
      });
      const servername = isIP(host) === 0 ? { servername: host } : {};
      connectTls({ ...servername, socket: writeOnly.on("error", reject), maxVersion: "TLSv1.2" }).on("error", reject);
    });
  } finally {
    clearTimeout(timer);
    socket.destroy();
    writeOnly.destroy();
  }
}

/** Parses a server's first messages. Returns undefined while they are incomplete, and throws if they are not a TLS 1.2 handshake. */
export function parseServerHello(received: Buffer): ServerHello | undefined {
  if (received.length > responseBytesMax) throw new Error("the TLS handshake is too large");
  const records = splitItems(received, { headBytes: 3, lengthBytes: 2 });
  if ((received[0] ?? handshakeRecord) !== handshakeRecord || records.some(({ type }) => type !== handshakeRecord))
    throw new Error("the server does not accept TLS 1.2");
  const messages = splitItems(Buffer.concat(records.map(({ body }) => body)), { headBytes: 1, lengthBytes: 3 });
  const find = (wanted: number): Buffer | undefined => messages.find(({ type }) => type === wanted)?.body;
  if (find(messageTypes.serverHelloDone) === undefined) return undefined;
  const certificates = find(messageTypes.certificate)?.subarray(3) ?? Buffer.alloc(0);
  const request = find(messageTypes.certificateRequest);
  return {
    chain: splitItems(certificates, { headBytes: 0, lengthBytes: 3 }).map(({ body }) => new X509Certificate(body)),
    trustedCas: request === undefined ? [] : parseCaNames(request),
  };
}

/** A CertificateRequest has three lists: certificate types, signature algorithms and CA names. */
function parseCaNames(request: Buffer): readonly string[] {
  const lists = splitItems(request.subarray(1 + request.readUInt8(0)), { headBytes: 0, lengthBytes: 2 });
  const names = splitItems(lists[1]?.body ?? Buffer.alloc(0), { headBytes: 0, lengthBytes: 2 });
  return names.map(({ body }) => Buffer.from(parseDerValues(body)[0]?.content ?? []).toString("hex"));
}

/** Splits a series of items that each have a head, a length and a body. `type` is an item's first byte. Omits an incomplete last item. */
function splitItems(
  bytes: Buffer,
  { headBytes, lengthBytes }: { readonly headBytes: number; readonly lengthBytes: number },
): readonly { readonly type: number; readonly body: Buffer }[] {
  const items = [];
  for (let at = 0; at + headBytes + lengthBytes <= bytes.length; ) {
    const start = at + headBytes + lengthBytes;
    const end = start + bytes.readUIntBE(at + headBytes, lengthBytes);
    if (end > bytes.length) break;
    items.push({ type: bytes.readUInt8(at), body: bytes.subarray(start, end) });
    at = end;
  }
  return items;
}
