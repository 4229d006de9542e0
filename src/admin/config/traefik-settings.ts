/** Checks keys against the settings of Traefik 3.7, which include those of Traefik 2. One unknown key makes Traefik reject all of them. */
import type { KeyText } from "../../base/keys/keys.js";
import { quoteName } from "./entries.js";

/** `*` is a name that the user chooses, and `#` is the number of a list item. `?` marks a map that may be empty. The default type is text. */
const outline = `
http {
  routers { * { entryPoints:list middlewares:list service rule parentRefs:list ruleSyntax priority:int tls? { options certResolver domains
    { # { main sans:list } } } observability { accessLogs:bool metrics:bool tracing:bool traceVerbosity } } }
  services { * {
    middlewares:list
    loadBalancer { sticky? { cookie? { name secure:bool httpOnly:bool sameSite maxAge:int path domain } } servers { # { url weight:int
      preservePath:bool } } strategy healthCheck { scheme mode path method status:int port:int interval:duration unhealthyInterval:duration
      timeout:duration hostname followRedirects:bool headers { * } } passiveHealthCheck { failureWindow:duration maxFailedAttempts:int }
      passHostHeader:bool responseForwarding { flushInterval:duration } serversTransport }
    highestRandomWeight { services { # { name weight:int } } healthCheck? { } }
    weighted { services { # { name weight:int } } sticky { cookie? { name secure:bool httpOnly:bool sameSite maxAge:int path domain } }
      healthCheck? { } }
    mirroring { service mirrorBody:bool maxBodySize:int mirrors { # { name percent:int } } healthCheck? { } }
    failover { service fallback healthCheck { } errors { maxRequestBodyBytes:int status:list } } } }
  middlewares { * {
    addPrefix { prefix }
    stripPrefix { prefixes:list forceSlash:bool }
    stripPrefixRegex { regex:list }
    replacePath { path }
    replacePathRegex { regex replacement }
    chain { middlewares:list }
    ipWhiteList { sourceRange:list ipStrategy? { depth:int excludedIPs:list ipv6Subnet:int } }
    ipAllowList { sourceRange:list ipStrategy? { depth:int excludedIPs:list ipv6Subnet:int } rejectStatusCode:int }
    headers { customRequestHeaders { * } customResponseHeaders { * } accessControlAllowCredentials:bool accessControlAllowHeaders:list
      accessControlAllowMethods:list accessControlAllowOriginList:list accessControlAllowOriginListRegex:list
      accessControlExposeHeaders:list accessControlMaxAge:int addVaryHeader:bool allowedHosts:list hostsProxyHeaders:list sslProxyHeaders {
      * } stsSeconds:int stsIncludeSubdomains:bool stsPreload:bool forceSTSHeader:bool frameDeny:bool customFrameOptionsValue
      contentTypeNosniff:bool browserXssFilter:bool customBrowserXSSValue contentSecurityPolicy contentSecurityPolicyReportOnly publicKey
      referrerPolicy permissionsPolicy isDevelopment:bool featurePolicy sslRedirect:bool sslTemporaryRedirect:bool sslHost sslForceHost:bool
      }
    encodedCharacters { allowEncodedSlash:bool allowEncodedBackSlash:bool allowEncodedNullCharacter:bool allowEncodedSemicolon:bool
      allowEncodedPercent:bool allowEncodedQuestionMark:bool allowEncodedHash:bool }
    errors { status:list statusRewrites { *:int } service query errorRequestHeaders:list }
    rateLimit { average:int period:duration burst:int sourceCriterion { ipStrategy { depth:int excludedIPs:list ipv6Subnet:int }
      requestHeaderName requestHost:bool } redis { endpoints:list tls { ca cert key insecureSkipVerify:bool } username password db:int
      poolSize:int minIdleConns:int maxActiveConns:int readTimeout:duration writeTimeout:duration dialTimeout:duration } }
    redirectRegex { regex replacement permanent:bool }
    redirectScheme { scheme port permanent:bool }
    basicAuth { users:list usersFile realm removeHeader:bool headerField }
    digestAuth { users:list usersFile removeHeader:bool realm headerField }
    forwardAuth { address tls { ca cert key insecureSkipVerify:bool caOptional:bool } trustForwardHeader:bool authResponseHeaders:list
      authResponseHeadersRegex authRequestHeaders:list maxResponseBodySize:int addAuthCookiesToResponse:list headerField forwardBody:bool
      maxBodySize:int preserveLocationHeader:bool preserveRequestMethod:bool authSigninURL }
    inFlightReq { amount:int sourceCriterion { ipStrategy { depth:int excludedIPs:list ipv6Subnet:int } requestHeaderName requestHost:bool }
      }
    buffering { maxRequestBodyBytes:int memRequestBodyBytes:int maxResponseBodyBytes:int memResponseBodyBytes:int retryExpression }
    circuitBreaker { expression checkPeriod:duration fallbackDuration:duration recoveryDuration:duration responseCode:int }
    compress? { excludedContentTypes:list includedContentTypes:list minResponseBodyBytes:int encodings:list defaultEncoding }
    passTLSClientCert { pem:bool info { notAfter:bool notBefore:bool sans:bool serialNumber:bool subject { country:bool province:bool
      locality:bool organization:bool organizationalUnit:bool commonName:bool serialNumber:bool domainComponent:bool } issuer { country:bool
      province:bool locality:bool organization:bool commonName:bool serialNumber:bool domainComponent:bool } } }
    retry { attempts:int timeout:duration initialInterval:duration maxRequestBodyBytes:int status:list disableRetryOnNetworkError:bool
      retryNonIdempotentMethod:bool }
    contentType? { autoDetect:bool }
    grpcWeb { allowOrigins:list }
    plugin { * { *:any } } } }
  serversTransports { * { serverName insecureSkipVerify:bool rootCAs:list certificates { # { certFile keyFile } } cipherSuites:list
    minVersion maxVersion maxIdleConnsPerHost:int forwardingTimeouts { dialTimeout:duration responseHeaderTimeout:duration
    idleConnTimeout:duration readIdleTimeout:duration pingTimeout:duration } disableHTTP2:bool peerCertURI spiffe { ids:list trustDomain }
    } } }
tcp {
  routers { * { entryPoints:list middlewares:list service rule ruleSyntax priority:int tls? { passthrough:bool options certResolver
    domains { # { main sans:list } } } } }
  services { * { loadBalancer { servers { # { address tls:bool } } serversTransport proxyProtocol? { version:int } terminationDelay:int
    healthCheck? { port:int send expect interval:duration unhealthyInterval:duration timeout:duration } } weighted { services { # { name
    weight:int } } healthCheck? { } } } }
  middlewares { * { inFlightConn { amount:int } ipWhiteList { sourceRange:list } ipAllowList { sourceRange:list } } }
  serversTransports { * { dialKeepAlive:duration dialTimeout:duration proxyProtocol? { version:int } terminationDelay:duration tls? {
    serverName insecureSkipVerify:bool rootCAs:list certificates { # { certFile keyFile } } peerCertURI spiffe { ids:list trustDomain } }
    } } }
udp {
  routers { * { entryPoints:list service } }
  services { * { loadBalancer { servers { # { address } } } weighted { services { # { name weight:int } } } } } }
tls {
  certificates { # { certFile keyFile stores:list } }
  options { * { minVersion maxVersion cipherSuites:list curvePreferences:list clientAuth { caFiles:list clientAuthType } sniStrict:bool
    alpnProtocols:list disableSessionTickets:bool preferServerCipherSuites:bool } }
  stores { * { defaultCertificate { certFile keyFile } defaultGeneratedCert { resolver domain { main sans:list } } } } }
`;

interface Setting {
  readonly type: string;
  readonly mayBeEmpty: boolean;
  /** By lower-case name, because Traefik ignores the case. The empty name marks a setting that has braces. */
  readonly members: Map<string, Setting>;
}

/** Reads the settings up to the closing brace. */
function parseOutline(words: Iterator<string>, members = new Map<string, Setting>()): Map<string, Setting> {
  let last = members;
  for (let word = words.next(); word.done !== true && word.value !== "}"; word = words.next()) {
    const [, name = "", mark, type = "text"] = /^([^?:]+)(\?)?(?::(\w+))?$/.exec(word.value) ?? [];
    if (name === "{") parseOutline(words, last.set("", text));
    else {
      last = new Map(type === "list" ? [["#", text]] : []);
      members.set(name.toLowerCase(), { type, mayBeEmpty: mark !== undefined || name === "*", members: last });
    }
  }
  return members;
}

const text: Setting = { type: "text", mayBeEmpty: false, members: new Map() };
const root: Setting = { ...text, members: parseOutline(outline.trim().split(/\s+/).values()) };

const valueTypes: Readonly<Record<string, readonly [RegExp, string]>> = {
  int: [/^[-+]?\d+$/, "an integer"],
  bool: [/^(?:[01tfTF]|[tT]rue|TRUE|[fF]alse|FALSE)$/, "true or false"],
  duration: [/^[-+]?(?:\d+|(?:(?:\d+\.?\d*|\.\d+)(?:[nuµμm]?s|m|h))+)$/, "a duration such as 10s"],
};

/** Returns why Traefik would ignore or reject a key, or undefined if it reads the key. `spellings` collects the paths of all keys. */
export function findProblem(
  prefix: KeyText,
  name: KeyText,
  value: string,
  spellings: Map<string, string>,
): string | undefined {
  const key = prefix + name;
  // Traefik's root key is the prefix, unless the prefix reaches into a section. Without a prefix, it is the first segment.
  const [rootKey = ""] =
    /^.*?[^/]\/(?=(?:http|tcp|udp|tls)\/)/is.exec(prefix) ?? /^.*[^/]\//s.exec(prefix) ?? /^\/?[^/]*\//.exec(key) ?? [];
  let [setting, path] = [root, rootKey];
  for (const segment of key.slice(rootKey.length).split("/")) {
    if (setting.type === "any") return undefined;
    const { members } = setting;
    const next = /^\d+$/.test(segment)
      ? members.get("#")
      : /^[#*]?$/.test(segment)
        ? undefined
        : (members.get(segment.toLowerCase()) ?? members.get("*"));
    if (next === undefined) {
      const advice =
        setting === root
          ? "expected http, tcp, udp or tls below a --prefix such as traefik/"
          : "correct it, or use --layout traefik-unchecked for a newer Traefik";
      if (members.has("*") && /^\d+$/.test(segment))
        return `Traefik reads the name ${quoteName(path + segment)} as a list index: rename it, or use the file provider`;
      return `Traefik 3.7 has no setting ${quoteName(path + segment)}: ${advice}`;
    }
    [setting, path] = [next, `${path}${segment}/`];
    const other = spellings.get(path.toLowerCase()) ?? path;
    spellings.set(path.toLowerCase(), other);
    if (other !== path)
      return `Traefik ignores the case, and would merge ${quoteName(other)} and ${quoteName(path)}: rename one`;
  }
  const { members, mayBeEmpty, type } = setting;
  const [pattern, description] = valueTypes[type] ?? [];
  if (pattern?.test(value) === false) return `Traefik needs ${description} for ${quoteName(key)}`;
  const isEmpty = members.has("#") ? value === "" : mayBeEmpty && /^(?:true|false)$/i.test(value);
  if (members.has("") && !isEmpty) return `Traefik needs settings below ${quoteName(key)}: add one, or remove it`;
  return undefined;
}
