/** Sends requests to a service that issues temporary credentials, and parses its XML or JSON responses. */
import { HttpConnections, readText } from "../http-exchange.js";
import { AttemptError } from "../retry.js";
import { isTemporaryFailure, retryAfterMs, sanitize } from "../s3-errors.js";
import { elementText } from "../s3-xml.js";
import { type Credentials, isHeaderValue } from "./keys.js";

export interface ServiceRequest {
  readonly method: "GET" | "PUT" | "POST";
  readonly url: URL;
  readonly headers: Readonly<Record<string, string>>;
  /** Only for STS. The services of a container or an instance identify the caller by its address. */
  readonly proxy?: URL | undefined;
  readonly body?: string;
  /** The secret in the request, which an error must not quote. */
  readonly token?: string | undefined;
}

export interface TemporaryCredentials {
  readonly credentials: Credentials;
  /** The time until they expire, by the service's clock. It can be negative. */
  readonly lifetimeMs: number;
}

interface ClientOptions {
  readonly ca: string | undefined;
  readonly stallMs: number;
  readonly signal: AbortSignal;
}

const responseBytesMax = 256 * 1024;
/** STS returns these if it cannot reach the identity provider, or has not loaded the provider's new key yet. */
const providerCodes: readonly string[] = ["IDPCommunicationError", "InvalidIdentityToken"];

/** Methods make one attempt, and reject with an {@link AttemptError} or the signal's reason. A response's error has the status as its code. */
export class ServiceClient {
  readonly #options: ClientOptions;

  constructor(options: ClientOptions) {
    this.#options = options;
  }

  /** Returns a response that consists of one word, such as a token or a name. */
  async word(request: ServiceRequest): Promise<string> {
    const word = (await this.#send(request)).text.trim();
    if (!/^[\w+=,.@/-]+$/.test(word)) throw unexpected(request);
    return word;
  }

  async credentials(request: ServiceRequest): Promise<TemporaryCredentials> {
    const { text, nowMs } = await this.#send(request);
    const field = parseFields(text);
    const [accessKeyId, secretAccessKey] = [field("AccessKeyId"), field("SecretAccessKey")];
    const sessionToken = field("SessionToken") || field("Token") || undefined;
    const lifetimeMs = Date.parse(field("Expiration")) - nowMs;
    const hasKeys = [accessKeyId, secretAccessKey, sessionToken ?? "none"].every(isHeaderValue);
    if (hasKeys && !Number.isNaN(lifetimeMs))
      return { credentials: { accessKeyId, secretAccessKey, sessionToken }, lifetimeMs };
    if (hasKeys) throw new AttemptError("refused", `${request.url.host} sent credentials without a valid Expiration`);
    // EC2 reports with status 200 that it cannot assume the role.
    if (["", "Success"].includes(field("Code"))) throw unexpected(request);
    throw new AttemptError("refused", `${request.url.host} returned ${describeError(text, request)}`);
  }

  async #send(request: ServiceRequest): Promise<{ readonly text: string; readonly nowMs: number }> {
    const { ca, stallMs, signal } = this.#options;
    const { method, url, body, proxy } = request;
    const headers = { ...request.headers, connection: "close", "user-agent": "litecd" };
    const blocks = body === undefined ? [] : [Buffer.from(body)];
    const response = await new HttpConnections(url, ca, stallMs, proxy).exchange(
      { method, url, headers, blocks },
      signal,
    );
    const text = await readText(response, responseBytesMax);
    if (text === undefined) throw unexpected(request);
    const { status } = response;
    if (status === 200) return { text, nowMs: Date.parse(response.header("date") ?? "") || Date.now() };
    const code = parseFields(text)("Code");
    const kind = isTemporaryFailure(status, code) || providerCodes.includes(code) ? "unavailable" : "refused";
    const detail = describeError(text, request);
    const message = `${url.host} returned HTTP ${status}${detail === "" ? "" : `: ${detail}`}`;
    throw new AttemptError(kind, message, String(status), retryAfterMs(response));
  }
}

function unexpected({ url }: ServiceRequest): AttemptError {
  return new AttemptError("refused", `${url.host} sent an unexpected response; check the address`);
}

/** The EKS Pod Identity agent sends its errors as plain text. The path of an ECS task's URL is a secret too. */
function describeError(text: string, { token = "", url }: ServiceRequest): string {
  const field = parseFields(text);
  const parts = /^\s*[<{]/.test(text) ? [field("Code"), field("Message")] : [text];
  const secrets = [token, encodeURIComponent(token), url.pathname];
  return sanitize(parts.filter((part) => part !== "").join(": "), secrets).replace(/\.$/, "");
}

/** Returns a function that gives a field's text, or "" if there is none. ECS names the fields of an error in lower case. */
function parseFields(text: string): (name: string) => string {
  let fields: Readonly<Record<string, unknown>> | null;
  try {
    fields = JSON.parse(text);
  } catch {
    return (name) => elementText(text, name).trim();
  }
  return (name) => {
    const value = fields?.[name] ?? fields?.[name.toLowerCase()];
    return typeof value === "string" ? value : "";
  };
}
