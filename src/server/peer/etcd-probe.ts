/**
 * Detects an etcd member at a peer URL. An etcd peer port speaks HTTP/1 and serves `/version`, whereas a litecd peer port speaks only gRPC.
 */
import { request } from "node:http";
import type { Socket } from "node:net";
import { readBody, responseTo } from "../../base/net/http-body.js";

/** Maximum length of the `/version` response body. etcd's response is about 70 bytes. */
const bodyLengthMax = 4096;

/** Returns the version of the etcd server at the other end of `socket`, or undefined if it is not etcd. Closes the socket. */
export async function probeEtcdVersion(socket: Socket, host: string, timeoutMs: number): Promise<string | undefined> {
  const timer = setTimeout(() => socket.destroy(new Error("timed out")), timeoutMs);
  try {
    const response = await responseTo(request({ path: "/version", headers: { host }, createConnection: () => socket }));
    const { text, error } = await readBody(response, bodyLengthMax);
    if (error !== undefined) return undefined;
    // A litecd client port also serves `/version`, but adds a `litecd` field.
    const { etcdserver, litecd } = JSON.parse(text) as Readonly<Record<string, unknown>>;
    return typeof etcdserver === "string" && litecd === undefined ? etcdserver : undefined;
  } catch {
    // The connection failed, or the response is not HTTP/1 or not JSON. The caller reports its original error.
    return undefined;
  } finally {
    clearTimeout(timer);
    socket.destroy();
  }
}
