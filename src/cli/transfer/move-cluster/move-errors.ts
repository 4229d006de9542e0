/** Error texts of a move. The usual texts and hints assume one cluster, so they would blame the source for the destination's errors. */
import { deadlineCause, errorText } from "../../../admin/error-text.js";
import { OperationError } from "../../../admin/operation-error.js";
import { isEtcdError } from "../../../client/index.js";
import { asFailure, ExitCode, Failure } from "../../failure.js";
import type { Move } from "./moving-cluster.js";

export const restartAdvice = "If no mirror is running, start one at once, or the destination's leases expire.";

/** Describes an error of a call to `side`. */
function sideErrorText(error: unknown, side: keyof Move): string {
  const failed = error instanceof OperationError && isEtcdError(error.cause) ? error.cause : error;
  if (isEtcdError(failed, "PermissionDenied")) return `at the ${side}: permission denied, because a move needs root`;
  const text = deadlineCause(failed) ?? ((isEtcdError(failed) && failed.serverMessage) || errorText(error));
  if (side === "source") return `at the source: ${text}`;
  const advice = text.includes("TLS: ") ? ". Check --dest-cacert, --dest-cert and --dest-key." : "";
  return `at the destination: ${text.replace(/--(cacert|cert|key)\b/g, "--dest-$1")}${advice}`;
}

/** Rethrows an error of connecting to the destination. */
export function failToConnect(error: unknown): never {
  if (!isEtcdError(error) && asFailure(error)?.exitCode !== ExitCode.BadConnection) throw error;
  throw new Failure(ExitCode.BadConnection, sideErrorText(error, "destination"));
}

/** Describes any error, and names the cluster that caused it if the error has an endpoint. */
export function moveErrorText(error: unknown, move: Move): string {
  if (!isEtcdError(error)) return errorText(error);
  const isNamed = (endpoint: string): boolean => error.endpoint === endpoint || error.message.includes(`${endpoint}: `);
  const side = (["source", "destination"] as const).find((one) => move[one].session.client.endpoints.some(isNamed));
  return side === undefined ? errorText(error) : sideErrorText(error, side);
}

/** Returns undefined if the last response was recent. */
export function describeSilence(side: keyof Move, lastResponseMs: number): string | undefined {
  const seconds = Math.floor((performance.now() - lastResponseMs) / 1_000);
  return seconds < 5 ? undefined : `no response from the ${side} for ${seconds} s`;
}
