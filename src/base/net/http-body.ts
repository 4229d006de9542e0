/** Reads the response to an HTTP request, up to a size limit. The request's signal or socket must limit the time. */
import type { ClientRequest, IncomingMessage } from "node:http";

export function responseTo(request: ClientRequest): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => void request.on("error", reject).once("response", resolve).end());
}

/** Returns as much of the body as has arrived. `error` is set if that is not all of it. */
export async function readBody(response: IncomingMessage, bytesMax: number): Promise<{ text: string; error?: Error }> {
  const parts: Buffer[] = [];
  let bytes = 0;
  try {
    for await (const part of response as AsyncIterable<Buffer>) {
      parts.push(part);
      bytes += part.length;
      if (bytes > bytesMax) throw new Error(`the page is larger than ${bytesMax / 1024 ** 2} MiB`);
    }
    return { text: Buffer.concat(parts).toString() };
  } catch (error) {
    return { text: Buffer.concat(parts).toString(), error: error as Error };
  }
}
