/** Runs one of AWS's providers on our HTTP client, which has the CAs, the proxy, shared DNS lookups and limits on time and size. */
import { Readable } from "node:stream";
import type { NodeHttpHandler } from "@smithy/node-http-handler";
import { errorMessage } from "../../../base/error-values.js";
import { HttpConnections, readText } from "../http-exchange.js";
import { findProxy } from "../http-proxy.js";
import { AttemptError, defaultStallMs } from "../retry.js";
import type { BucketAddress } from "../s3-address.js";
import { isTemporaryFailure, retryAfterMs, sanitize } from "../s3-errors.js";
import { elementText } from "../s3-xml.js";
import { type Credentials, isHeaderValue, type Provider } from "./renewal.js";

export type Handler = Pick<NodeHttpHandler, "handle">;
export type Call = (handler: Handler, signal: AbortSignal) => Promise<Credentials & { readonly expiration?: Date }>;

const responseBytesMax = 256 * 1024;
/** STS returns these if it cannot reach the identity provider, or has not loaded the provider's new key yet. */
const providerCodes: readonly string[] = ["IDPCommunicationError", "InvalidIdentityToken"];
const unexpected = (): AttemptError => new AttemptError("refused", "the source sent an unexpected response");

/** `call` must create a new provider each time, because a provider has a cache that hides failed renewals. */
export function guarded(name: string, { ca, proxyEnv }: BucketAddress, call: Call): Provider {
  const fetch: Provider["fetch"] = async (signal) => {
    // The providers wrap errors, and quote a response that they cannot parse, so the last request's own error takes precedence.
    let failure: unknown;
    let skewMs = 0;
    const send: Handler["handle"] = async ({ method, protocol, hostname, port, path, query, headers, body = "" }) => {
      const url = new URL(`${protocol}//${hostname}${port ? `:${port}` : ""}${path}`);
      url.search = String(new URLSearchParams(query as Record<string, string>));
      const blocks = body.length === 0 ? [] : [Buffer.from(typeof body === "string" ? body : new Uint8Array(body))];
      const request = { method, url, headers: { ...headers, connection: "close" }, blocks };
      const response = await new HttpConnections(url, ca, defaultStallMs, findProxy(url, proxyEnv)).exchange(
        request,
        signal,
      );
      const [text, { status }] = [await readText(response, responseBytesMax), response];
      if (text === undefined) throw unexpected();
      skewMs = Date.parse(response.header("date") ?? "") - Date.now() || 0;
      failure = unexpected();
      // The container provider refuses a time with an offset, such as +00:00.
      const inUtc = text.replace(/(?<="Expiration":\s*")[^"]+/, (time) => new Date(time).toJSON());
      if (status === 200)
        return { response: { statusCode: 200, headers: {}, body: Readable.from([Buffer.from(inUtc)]) } };
      // The path of an ECS task's URL is a secret too.
      const tokens = Object.entries(headers).flatMap(([key, value]) => (/authorization|token/i.test(key) ? value : []));
      const inBody = String(blocks[0]).match(/(?<=Token=|(Token|Secret)":")[^&"]+/g) ?? [];
      const field = (key: string): string =>
        new RegExp(`"${key}": *"(.*?)"`, "i").exec(text)?.[1] ?? elementText(text, key);
      const parts = /^\s*[<{]/.test(text) ? [field("Code"), field("error"), field("Message")] : [text.trim()];
      const summary = [`${url.host} returned HTTP ${status}`, ...parts.filter((part) => part !== "")].join(": ");
      const message = sanitize(summary, [path, ...tokens, ...inBody, ...inBody.map(decodeURIComponent)]);
      const isTemporary = isTemporaryFailure(status, field("Code")) || providerCodes.includes(field("Code"));
      throw new AttemptError(
        isTemporary ? "unavailable" : "refused",
        message.replace(/\.$/, ""),
        "",
        retryAfterMs(response),
      );
    };
    const handle: Handler["handle"] = (request) =>
      send(request).catch((error: unknown) => Promise.reject((failure = error)));
    const { accessKeyId, secretAccessKey, sessionToken, expiration } = await call({ handle }, signal).catch(
      (error: unknown) => {
        throw describe(failure ?? error);
      },
    );
    const lifetimeMs = Number(expiration ?? Number.POSITIVE_INFINITY) - Date.now() - skewMs;
    if (![accessKeyId, secretAccessKey, sessionToken ?? "none"].every(isHeaderValue) || Number.isNaN(lifetimeMs))
      throw unexpected();
    return { credentials: { accessKeyId, secretAccessKey, sessionToken }, lifetimeMs };
  };
  return { name, fetch };
}

/** A JSON parser's error quotes its input, and that of a `credential_process` quotes the command and its output. */
function describe(error: unknown): AttemptError {
  if (error instanceof AttemptError) return error;
  if (error instanceof SyntaxError) return unexpected();
  const message = errorMessage(error).replace(/^Command failed.*/s, "its credential_process failed; run it to see why");
  if (message.includes("v1 fallback"))
    return new AttemptError("unavailable", "no IMDSv2 token was issued; check the address and the hop limit");
  const { statusCode: status = 0 } = error as { readonly statusCode?: number };
  if (status === 404) return new AttemptError("refused", "no IAM role is attached to the instance");
  const isTemporary = status === 0 ? /^(Unable to|Timeout)/.test(message) : isTemporaryFailure(status, "");
  return new AttemptError(isTemporary ? "unavailable" : "refused", sanitize(message, []));
}
