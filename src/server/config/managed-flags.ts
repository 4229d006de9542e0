/** The flags that only `litecd init` and `litecd join` take. */
import { type FlagTable, text, type ValuesOf } from "../../serving/flags.js";
import { durationWithDays, integer, list, toggle } from "./flag-types.js";

const port = { min: 1, max: 65_535 };

export const commonFlags = {
  advertise: text("", "Host name or IP address at which clients and the other members reach this member. Required."),
  "client-port": integer(2379, "Port for clients.", port),
  "peer-port": integer(2380, "Port for the other members and for joining.", port),
  "tls-san": list(
    "",
    "Additional host names and IP addresses for this member's certificate, such as a load balancer's.",
  ),
  "cert-validity": durationWithDays(
    "90d",
    "Validity of this member's certificates, which are renewed after half of it.",
  ),
  "password-auth": toggle(false, "Also accept TLS clients without a certificate. They must log in with a password."),
  "insecure-plaintext": toggle(
    false,
    "Also accept plaintext on the client port, without authentication. Anyone who reaches the port can read and write all keys.",
  ),
} as const;

const bump = integer(
  0,
  "Add this number to the revision of --snapshot, and mark all history as compacted. " +
    "By default, the revision is raised when the cluster starts, and the history is kept.",
);

export const initFlags = {
  "no-serve": toggle(false, "Create the cluster's files and exit. Start the member later with litecd join."),
  snapshot: text("", "Start the cluster with the data of this litecd or etcd snapshot."),
  "bump-revision": { ...bump, defaultText: "", parse: (word: string) => (word === "" ? undefined : bump.parse(word)) },
  "keep-revisions": toggle(
    false,
    "Keep the revision of --snapshot, for a live move with 'litectl make-mirror --keep-revisions'.",
  ),
  "skip-hash-check": toggle(false, "Accept a --snapshot that has no checksum, such as a copied database file."),
  "accept-loss": toggle(
    false,
    "With --skip-hash-check: accept the state file of a killed member, which may lack the last writes.",
  ),
  "ca-keys": text("", "Use the CAs in this copy of a member's pki/ca.json instead of creating new ones."),
  "revive-credentials": toggle(
    false,
    "With --snapshot and --ca-keys: accept that certificates and users that were revoked or deleted after the snapshot work again.",
  ),
  "adopt-ca-cert": text(
    "",
    "PEM file of an existing CA, such as kubeadm's etcd/ca.crt, whose clients keep their files. It is never trusted for peers.",
  ),
  "adopt-ca-key": text(
    "",
    "PEM file with the private key of --adopt-ca-cert, which signs the members' serving certificates.",
  ),
  "adopt-root": list(
    "",
    "Common names of the adopted CA's certificates that get full access, as users with the root role.",
  ),
  "adopt-user": list(
    "",
    "Common names of the adopted CA's certificates that get the roles of the user with that name.",
  ),
} as const;

export const joinFlags = {
  "token-file": text("", "File that contains the join token. Alternatively, put the token into LITECD_JOIN_TOKEN."),
  "wait-for-token": toggle(false, "Wait for --token-file to appear, instead of failing if it is missing."),
} as const;

export const managedFlags = { ...commonFlags, ...initFlags, ...joinFlags } as const satisfies FlagTable;

export type ManagedValues = ValuesOf<typeof managedFlags>;

/** The flags, grouped by their heading in `--help`. */
export const managedFlagSections = {
  "litecd init and litecd join": commonFlags,
  "Only litecd init": initFlags,
  "Only litecd join": joinFlags,
} as const;
