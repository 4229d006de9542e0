/** Simulates STS, SSO, a container's credential agent and EC2's metadata service on one loopback port. */
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { text } from "node:stream/consumers";
import { listenDuringTest } from "../network/foreign-servers.js";

export interface CredentialService {
  /** The agent is at `/agent`. */
  readonly url: string;
  /** The variables that make a program use the instance role, even if it has inherited keys. */
  readonly env: Readonly<Record<string, string>>;
  /** The identity token that STS and the agent accept. */
  token: string;
  keys: { readonly AWS_ACCESS_KEY_ID: string; readonly AWS_SECRET_ACCESS_KEY: string };
  /** Replaces the normal response. */
  fault?: ((response: ServerResponse, respondNormally: () => void) => unknown) | undefined;
  /** The form parameters of each request. */
  readonly requests: Record<string, string>[];
}

const rolesPath = "/latest/meta-data/iam/security-credentials/";

/** The service's clock stands in the year 2001, and its credentials last an hour. Their session tokens are numbered from 1. */
export async function startCredentialService(keys: CredentialService["keys"]): Promise<CredentialService> {
  let issued = 0;
  const issue = (tokenField: string) => ({
    AccessKeyId: service.keys.AWS_ACCESS_KEY_ID,
    SecretAccessKey: service.keys.AWS_SECRET_ACCESS_KEY,
    [tokenField]: `session-${++issued}`,
    Expiration: "2001-01-01T01:00:00Z",
  });
  const route = ({ method, url: path, headers }: IncomingMessage, form: Record<string, string>): string | undefined => {
    const action = form["Action"];
    const isSigned = action === "AssumeRole" && headers.authorization?.startsWith("AWS4-HMAC-SHA256 ");
    if (method === "POST" && "content-length" in headers && (isSigned || form["WebIdentityToken"] === service.token)) {
      const fields = Object.entries(issue("SessionToken")).map(([name, value]) => `<${name}>${value}</${name}>`);
      const result = `<${action}Result><Credentials>${fields.join("\n")}</Credentials></${action}Result>`;
      return `<${action}Response>${result}</${action}Response>`;
    }
    if (path?.startsWith("/federation/credentials?") && headers["x-amz-sso_bearer_token"] === service.token) {
      const { AccessKeyId: accessKeyId, SecretAccessKey: secretAccessKey, Expiration } = issue("");
      const [sessionToken, expiration] = [`session-${issued}`, Date.parse(Expiration)];
      return JSON.stringify({ roleCredentials: { accessKeyId, secretAccessKey, sessionToken, expiration } });
    }
    if (path === "/token") return JSON.stringify({ accessToken: service.token, expiresIn: 3600 });
    if (path === "/agent" && headers.authorization === service.token) return JSON.stringify(issue("Token"));
    if (method === "PUT" && path === "/latest/api/token" && "x-aws-ec2-metadata-token-ttl-seconds" in headers)
      return "metadata_token==";
    if (headers["x-aws-ec2-metadata-token"] !== "metadata_token==") return undefined;
    if (path === rolesPath) return "backup-role\n";
    if (path !== `${rolesPath}backup-role`) return undefined;
    // AWS's provider does not expose the Date header.
    return JSON.stringify({ Code: "Success", ...issue("Token"), Expiration: new Date(Date.now() + 3_600_000) });
  };
  const handle = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    const form = Object.fromEntries(new URLSearchParams(await text(request)));
    service.requests.push(form);
    const respond = (): void => {
      const body = route(request, form);
      response.writeHead(body === undefined ? 401 : 200, { date: "Mon, 01 Jan 2001 00:00:00 GMT" }).end(body);
    };
    if (service.fault === undefined) respond();
    else service.fault(response, respond);
  };
  const address = await listenDuringTest(createServer((request, response) => void handle(request, response)));
  const url = `http://${address}`;
  const env = { AWS_ACCESS_KEY_ID: "", AWS_SECRET_ACCESS_KEY: "", HOME: "", AWS_EC2_METADATA_SERVICE_ENDPOINT: url };
  const service: CredentialService = { url, env, token: "hunter2+identity", keys, requests: [] };
  return service;
}
