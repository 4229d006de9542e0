/** Refuses a cutover that would lock out a named client: the one of `--client-cert`, or a name of the destination's adopted CA. */
import { isIPv6 } from "node:net";
import { Code } from "../../../../proto/status.js";
import { checkCertificateFiles } from "../../../admin/connection/certificate-files.js";
import { certificateFacts, certificatesIn, readInputFile } from "../../../admin/credentials/certificate-facts.js";
import { deadlineCause, errorText, withFlagNames } from "../../../admin/error-text.js";
import { ignoreError } from "../../../admin/ignore-error.js";
import { refuseOtherStore } from "../../../admin/members/advertised-urls.js";
import { goQuote } from "../../../base/go/go-formats.js";
import { shellQuote } from "../../../base/text/shell-quote.js";
import { type CallOptions, createClient, isEtcdError } from "../../../client/index.js";
import { badArguments, ExitCode, Failure } from "../../failure.js";
import { writeError } from "../../terminal/streams.js";
import { type AuthPlan, planAuth } from "./cut-over-auth.js";
import type { Move, MovingCluster } from "./moving-cluster.js";
import { hasAuthentication } from "./source-fence.js";

/** A client's files, the host to which it connects, and its common name, which may be empty. */
type NamedClient = Readonly<Record<"cacert" | "cert" | "key" | "host" | "user", string>>;

export interface AccessPlan {
  readonly skipsAuth: boolean;
  readonly client: NamedClient | undefined;
}

/** Throws Failure or OperationError. */
export function parseClient(
  values: Readonly<Record<`client-${"cacert" | "cert" | "key" | "host"}`, string>>,
): NamedClient | undefined {
  const { "client-cacert": cacert, "client-cert": cert, "client-key": key, "client-host": host } = values;
  if (cacert + cert + key + host === "") return undefined;
  if ([cacert, cert, key, host].includes(""))
    throw badArguments("to name a client, give all of --client-cacert, --client-cert, --client-key and --client-host");
  if (!isIPv6(host) && !/^[\w.-]+$/.test(host))
    throw badArguments(`invalid --client-host ${goQuote(host)}: use a host name or IP address, without a port`);
  checkCertificateFiles({ cacert, cert, key }, new Map());
  return { cacert, cert, key, host, user: certificateFacts(certificatesIn(readInputFile(cert))[0]).user };
}

/** Changes nothing. Returns undefined if the destination keeps its own users. Throws Failure. */
export async function planAccess(move: Move, plan: AccessPlan, signal: AbortSignal): Promise<AuthPlan | undefined> {
  const { source, destination } = move;
  const { client } = plan;
  const adopted = await adoptedUsers(destination);
  if (client === undefined && adopted.length === 0) return plan.skipsAuth ? undefined : planAuth(move, signal);
  const [wasOpen, isOpen] = [await isAuthDisabled(source), await isAuthDisabled(destination)];
  const skipsAuth = plan.skipsAuth || (client !== undefined && wasOpen && !isOpen);
  const auth = skipsAuth ? undefined : await planAuth(move, signal);
  const run = async (): Promise<void> => client && tryClient(destination, client, { needsRoot: wasOpen, signal });
  // A role would not help a certificate that the destination refuses.
  await run();
  for (const name of isOpen ? [] : new Set([...adopted, client?.user ?? ""].filter(Boolean))) {
    const [here, there] = [await hasRole(source, name), await hasRole(destination, name)];
    if ((skipsAuth ? there : here) || !(wasOpen || here || there)) continue;
    const [side, user] = [skipsAuth ? "destination" : "source", shellQuote(name)];
    throw new Failure(
      ExitCode.Error,
      `the cutover would lock out ${goQuote(name)}, which has no role at the ${side}: run 'litectl user add ${user} --no-password' ` +
        `and 'litectl user grant-role ${user} ROLE' there. For a certificate of an adopted CA, run litecd init with --adopt-root ${user}`,
    );
  }
  if (client === undefined) return auth;
  await writeError(
    `The client ${goQuote(client.user)} can connect to every member as ${client.host}${wasOpen ? ", with full access" : ""}.`,
  );
  // A user that the plan creates again loses its certificates.
  return auth?.steps.length ? { ...auth, steps: [...auth.steps, { text: "try the client again", run }] } : auth;
}

async function adoptedUsers(cluster: MovingCluster): Promise<readonly string[]> {
  try {
    return (await cluster.raw.trust.trustStatus({}, cluster.call())).adoptedUsers;
  } catch (error) {
    // A cluster whose authentication is disabled shows its CAs only to root's certificate, but it has no roles to lose.
    if (isEtcdError(error, "PermissionDenied")) return [];
    // The cluster is etcd, or was not created with litecd init.
    if (isEtcdError(error, "Unsupported") || (isEtcdError(error) && error.grpcStatus === Code.FAILED_PRECONDITION))
      return [];
    throw error;
  }
}

/** The fallback for etcd 3.4 leaves a failed login in the log. */
async function isAuthDisabled(cluster: MovingCluster): Promise<boolean> {
  const status = await ignoreError(cluster.raw.auth.authStatus({}, cluster.call()), "Unsupported");
  return !(status?.enabled ?? (await hasAuthentication(cluster)));
}

async function hasRole(cluster: MovingCluster, name: string): Promise<boolean> {
  const user = await ignoreError(cluster.raw.auth.userGet({ name }, cluster.call()), "UserNotFound");
  return user !== undefined && user.roles.length > 0;
}

/** Tries every member, because each has its own certificate. Uses the advertised URL of a member that no given endpoint leads to. */
async function tryClient(
  destination: MovingCluster,
  { cacert, cert, key, host, user }: NamedClient,
  { needsRoot, signal }: { readonly needsRoot: boolean; readonly signal: AbortSignal },
): Promise<void> {
  const { session, raw } = destination;
  const options = (): CallOptions => ({ ...session.deadline(), signal });
  const { members } = await raw.cluster.memberList({}, destination.call());
  const urls = new Map(members.filter((one) => !one.isLearner).map(({ ID, clientURLs }) => [ID, clientURLs[0]]));
  for (const endpoint of session.endpoints) {
    const { header } = await raw.maintenance.status({}, session.at(endpoint, options()));
    urls.set(header?.memberId ?? 0n, session.web(endpoint).url);
  }
  const isUser = user !== "" && (await hasRole(destination, user));
  const tls = { ca: { file: cacert }, cert: { file: cert }, key: { file: key }, serverName: host };
  // A member that has never started has no URL.
  for (const url of [...urls.values()].filter((one) => one !== undefined)) {
    await refuseOtherStore(session, url);
    await using client = createClient({ endpoints: url.replace(/^http:/, "https:"), tls, log: () => {} });
    const { auth } = client.raw;
    try {
      await (needsRoot ? auth.userList({}, options()) : auth.userGet({ name: user }, options()));
    } catch (error) {
      const isDenied = isEtcdError(error) && ["PermissionDenied", "UserEmpty", "UserNotFound"].includes(error.code);
      // Such a client logs in with a password.
      if (isDenied && !needsRoot && !isUser) continue;
      const cause = (deadlineCause(error) ?? withFlagNames(errorText(error))).replace(`${url}: `, "");
      const problem = `${isDenied ? "would lose its access at" : "cannot connect to"} ${url}: ${cause}`;
      const remedy = isDenied
        ? `Its certificate must name a user${needsRoot ? " with the root role" : ""}.`
        : findRemedy(cause, host);
      const text = `the client ${goQuote(user)} ${problem.replace(/--(cacert|cert|key)\b/g, "--client-$1")}\n${remedy}`;
      throw new Failure(ExitCode.Error, text);
    }
  }
}

function findRemedy(cause: string, host: string): string {
  if (cause.includes("ALTNAME"))
    return `Restart that member with --tls-san ${host}, or add the name to its certificate.`;
  if (cause.includes("has expired")) return "Renew that certificate.";
  if (!cause.includes("TLS: ")) return "Start that member, or list an address of every member as the destination.";
  return "Check the member's log. litecd init needs the client's CA in --adopt-ca-cert, and its name in --adopt-root or --adopt-user.";
}
