/** The old CAs vouch for every certificate that they ever signed, so `init --ca-keys` needs a snapshot with the latest revocations. */
import { errorMessage } from "../../../base/error-values.js";
import { ConfigError } from "../../config/settings.js";
import type { TrustDocument } from "../../managed/trust-document.js";

type Authorities = TrustDocument["authorities"];

/** `given` are the CAs of `--ca-keys`. Rejects with ConfigError. */
export async function checkRevival(restored: TrustDocument | undefined, given: Authorities): Promise<void> {
  const problem = await findProblem(restored, given);
  if (problem === undefined) return;
  const otherwise =
    "or omit --ca-keys to get new CAs, or pass --revive-credentials, which keeps the revocations in the file, and repeat any later ones";
  throw new ConfigError(`${problem}, ${otherwise}`, 2);
}

async function findProblem(restored: TrustDocument | undefined, given: Authorities): Promise<string | undefined> {
  const { authorities: latest = given, revocationsFrom: from } = restored ?? {};
  if (given.generation < latest.generation && clientCas(given) !== clientCas(latest))
    return "a rotation has replaced the CAs of --ca-keys, so their certificates would work again: use a newer ca.json";
  const risk = "with --ca-keys, certificates and users that were revoked or deleted after this file would work again";
  if (from === undefined) return `${risk}: use a file from 'litectl backup restore' of the latest continuous backup`;
  const { readBackupEnd } = await import("../../../backup/backup-end.js");
  const end = await readBackupEnd(from.url, from).catch(errorMessage);
  if (typeof end === "object" && end.index <= from.index) return undefined;
  const why = typeof end === "string" ? `cannot be compared with it (${end})` : "has later entries";
  return `${risk}, and the backup at ${from.url} ${why}: stop the old members and restore the latest timeline again`;
}

function clientCas({ current, previous, adopted }: Authorities): string {
  return [current.client, previous?.client.cert, adopted?.cert].join();
}
