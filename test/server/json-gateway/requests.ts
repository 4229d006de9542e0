/** Sends HTTP requests to the gateway in tests. */
import { type RequestOptions, request } from "node:http";

export interface GatewayResponse {
  readonly status: number | undefined;
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  readonly text: string;
  /** The parsed body, or an empty object if the body is not a single JSON value. */
  readonly json: Record<string, unknown>;
}

/** Encodes text in base64, as the gateway expects for keys and values. */
export function b64(text: string): string {
  return Buffer.from(text).toString("base64");
}

/** Posts a message as JSON, or a string verbatim, and resolves with the complete response. */
export function post(url: string, path: string, body: unknown, options: RequestOptions = {}): Promise<GatewayResponse> {
  return new Promise((resolve, reject) => {
    const outgoing = request(`${url}${path}`, { method: "POST", agent: false, ...options }, (response) => {
      const parts: Buffer[] = [];
      response.on("data", (part: Buffer) => parts.push(part));
      response.on("error", reject);
      response.on("end", () => {
        const text = Buffer.concat(parts).toString();
        resolve({ status: response.statusCode, headers: response.headers, text, json: parseOrEmpty(text) });
      });
    });
    outgoing.on("error", reject);
    outgoing.end(typeof body === "string" ? body : JSON.stringify(body));
  });
}

function parseOrEmpty(text: string): Record<string, unknown> {
  try {
    return JSON.parse(text) as Record<string, unknown>;
  } catch {
    return {};
  }
}
