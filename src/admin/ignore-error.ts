/** Turns an expected RPC error, such as a missing role or lease, into an absent result. */
import { type EtcdErrorCode, isEtcdError } from "../client/index.js";

/** Returns the response, or undefined if the call fails with `code`. */
export async function ignoreError<T>(response: Promise<T>, code: EtcdErrorCode): Promise<T | undefined> {
  try {
    return await response;
  } catch (error) {
    if (isEtcdError(error, code)) return undefined;
    throw error;
  }
}
