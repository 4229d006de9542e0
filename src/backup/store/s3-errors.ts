/** Classifies the error responses of S3, and adds advice for the usual configuration mistakes. */
import type { HttpResponse } from "./http-exchange.js";
import { AttemptError } from "./retry.js";
import { elementText, rootName } from "./s3-xml.js";

/** Temporary failures that come with a status below 500, or inside a 200. */
const temporaryCodes: readonly string[] = [
  "InternalError",
  "ServiceUnavailable",
  "SlowDown",
  "Throttling",
  "ThrottlingException",
  "TooManyRequests",
  "ConditionalRequestConflict",
  "OperationAborted",
  "RequestLimitExceeded",
  "RequestTimeout",
  // The request was damaged in transit.
  "BadDigest",
  "IncompleteBody",
  "XAmzContentSHA256Mismatch",
];
/** The codes of R2 and Google Cloud Storage. */
const lockCodes: readonly string[] = ["ObjectLockedByBucketPolicy", "RetentionPolicyNotMet", "ObjectUnderActiveHold"];
/** Amazon and MinIO use a general code, such as AccessDenied, so only the message identifies a lock. */
const lockMessage = /\bby object lock\b|\bWORM protected\b/i;
/** S3 rejects requests whose time is further off than this. */
const skewMsMax = 15 * 60_000;

export interface ErrorContext {
  readonly host: string;
  readonly region: string;
  /** The name of the credentials. */
  readonly credentials: string;
  readonly secrets: readonly string[];
}

export function responseError(response: HttpResponse, body: string, context: ErrorContext): AttemptError {
  const { status } = response;
  const isS3 = rootName(body) === "Error";
  const field = (name: string): string => (isS3 ? sanitize(elementText(body, name), context.secrets) : "");
  const code = field("Code");
  const detail = [code, field("Message").replace(/\.$/, "")].filter((part) => part !== "").join(": ");
  const summary = isS3 ? `${detail} (HTTP ${status})` : `${context.host} returned HTTP ${status}`;
  if (isTemporaryFailure(status, code)) {
    return new AttemptError("unavailable", summary, code, retryAfterMs(response));
  }
  if (isLocked(code, field("Message"))) return new AttemptError("locked", summary, code);
  if (code === "InvalidObjectState") {
    const remedy = "retrieve it, and exclude the backup from the bucket's archive rules";
    return new AttemptError("archived", `the object is in archive storage (${code}); ${remedy}`, code);
  }
  const region = field("Region") || (response.header("x-amz-bucket-region") ?? "");
  const advice =
    regionAdvice(status, region, context) ??
    clockAdvice(response, code) ??
    (isS3 ? codeAdvice(code, context) : endpointAdvice(status, body));
  return new AttemptError("refused", advice === undefined ? summary : `${summary}; ${advice}`, code);
}

export function isTemporaryFailure(status: number, code: string): boolean {
  return status === 408 || status === 429 || (status >= 500 && status !== 501) || temporaryCodes.includes(code);
}

function isLocked(code: string, message: string): boolean {
  return lockCodes.includes(code) || lockMessage.test(message);
}

/** An error in one entry of a batch delete. */
export function entryError(entry: string, secrets: readonly string[]): AttemptError {
  const [key, code = "", message = ""] = ["Key", "Code", "Message"].map((name) =>
    sanitize(elementText(entry, name), secrets),
  );
  const kind = isLocked(code, message) ? "locked" : "refused";
  return new AttemptError(temporaryCodes.includes(code) ? "unavailable" : kind, `${key}: ${code}: ${message}`, code);
}

function codeAdvice(code: string, { credentials }: ErrorContext): string | undefined {
  if (code === "NoSuchBucket") return "create the bucket, or check its name";
  if (code === "AccessDenied") return `check ${credentials}, and their permissions on the bucket`;
  return mayHaveExpired(code) || code === "SignatureDoesNotMatch" ? `check ${credentials}` : undefined;
}

/** Whether an error can mean that temporary credentials have expired. A server may no longer know their access key. */
export function mayHaveExpired(code: string): boolean {
  return ["ExpiredToken", "TokenRefreshRequired", "InvalidAccessKeyId"].includes(code);
}

/** Go's HTTP server and nginx both mention HTTPS when they receive plain HTTP on a TLS port. */
function endpointAdvice(status: number, body: string): string {
  if (status === 407) return "check the user and password in HTTP_PROXY";
  const needsTls = status === 400 && /\bHTTPS (server|port)\b/.test(body);
  return needsTls ? "the endpoint must start with https://" : "check that the endpoint is an S3 server";
}

function regionAdvice(status: number, region: string, context: ErrorContext): string | undefined {
  if (status < 401 && /^[\w-]+$/.test(region) && region !== context.region) {
    return `the bucket is in region ${region}, not ${context.region}: set AWS_REGION or add ?region=${region} to the URL`;
  }
  return status >= 300 && status < 400 ? "redirects are not followed: check the region and the endpoint" : undefined;
}

function clockAdvice(response: HttpResponse, code: string): string | undefined {
  const skewMs = Date.now() - Date.parse(response.header("date") ?? "");
  if (Math.abs(skewMs) > skewMsMax && [400, 403].includes(response.status)) {
    const minutes = Math.round(Math.abs(skewMs) / 60_000);
    return `this machine's clock is ${minutes} minutes ${skewMs > 0 ? "ahead of" : "behind"} the server's: correct the clock`;
  }
  return code === "RequestTimeTooSkewed" ? "correct this machine's clock" : undefined;
}

/** Retry-After is a number of seconds or a date by the server's clock. */
export function retryAfterMs(response: HttpResponse): number {
  const value = response.header("retry-after") ?? "";
  if (/^\d+$/.test(value)) return Number(value) * 1000;
  const ms = Date.parse(value) - (Date.parse(response.header("date") ?? "") || Date.now());
  return ms > 0 ? ms : 0;
}

/** Makes a server's message safe to log. Servers quote parts of the request. */
export function sanitize(text: string, secrets: readonly string[]): string {
  let clean = text;
  for (const secret of secrets) {
    // A shorter value would match inside ordinary words.
    if (secret.length >= 8) clean = clean.replaceAll(secret, "[redacted]");
  }
  return clean
    .replace(/[\p{Cc}\s]+/gu, " ")
    .trim()
    .slice(0, 300);
}
