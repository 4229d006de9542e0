/** Finds out how a server responds to plaintext HTTP/2. Used to explain a failed connection. */
import { connect, type NetConnectOpts } from "node:net";
import { after } from "../async/timers.js";

/** The protocol of the server's first bytes, or the reason why there were none. */
export type PlaintextResponse = "http2" | "tls" | "other" | "closed" | "timeout";

/** The HTTP/2 client preface, followed by an empty SETTINGS frame. */
const preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const settingsFrameType = 4;
/** The first byte of a TLS alert. */
export const tlsAlertRecordType = 21;

/** Sends the HTTP/2 preface on a new connection, and classifies the response. Sends no request. */
export function probePlaintext(address: NetConnectOpts, timeoutMs: number): Promise<PlaintextResponse> {
  return new Promise((resolve) => {
    const socket = connect(address, () => void socket.write(preface, "latin1"));
    const settle = (result: PlaintextResponse): void => {
      timer.cancel();
      resolve(result);
      socket.destroy();
    };
    socket.once("data", (bytes) => {
      if (bytes[0] === tlsAlertRecordType) settle("tls");
      else settle(bytes[3] === settingsFrameType ? "http2" : "other");
    });
    socket.once("error", () => settle("closed"));
    socket.once("close", () => settle("closed"));
    const timer = after(timeoutMs, () => settle("timeout"));
  });
}
