/** Lets fake transports recognize a request that the SDK sends by itself. */
import { fenceNoticeId } from "../../../proto/status.js";

/** Whether a request is the SDK's lookup of a cutover's fence, which accompanies reads. Fake transports do not count it as a call. */
export function isFenceLookup(request: unknown): boolean {
  return (request as { ID?: bigint }).ID === fenceNoticeId;
}
