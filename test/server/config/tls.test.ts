/** TLS flags: the resulting config, conflicting flags, and warnings about likely mistakes. */
import { describe, expect, it } from "vitest";
import { silentLogger } from "../../../src/runtime/logger.js";
import { defaultConfig } from "../../../src/server/config/parse.js";
import { openSecurity } from "../../../src/server/member/tls-setup.js";
import { configOf, errorOf, warningsOf } from "./parse.js";

const files = "--cert-file c.crt --key-file c.key";
const peerFiles = "--peer-cert-file p.crt --peer-key-file p.key";
const https = "--listen-client-urls https://127.0.0.1:1 --advertise-client-urls https://127.0.0.1:1";
const peerHttps = "--listen-peer-urls https://127.0.0.1:2";

describe("TLS", () => {
  it("is off by default and requires no client certificates", () => {
    const { clientTls, peerTls, clientCertAuth } = defaultConfig();
    for (const tls of [clientTls, peerTls]) {
      expect(tls).toMatchObject({ identity: undefined, requireCertificate: false, nameRule: { kind: "any" } });
      expect(tls.protocol).toEqual({ minVersion: "TLSv1.2", maxVersion: "TLSv1.3", ciphers: [] });
    }
    expect(clientCertAuth).toBe(false);
  });

  it.each([
    ["", false, false],
    ["--trusted-ca-file ca", true, false],
    ["--client-cert-auth", true, true],
    ["--client-cert-auth --trusted-ca-file ca", true, true],
  ])("with %j requires certificates: %s, and authenticates clients by them: %s", (line, isRequired, authenticates) => {
    const { clientTls, clientCertAuth } = configOf(`${files} ${https} ${line}`);
    expect([clientTls.requireCertificate, clientCertAuth]).toEqual([isRequired, authenticates]);
  });

  it("prefers certificate files to --auto-tls", () => {
    expect(configOf(`${files} ${https} --auto-tls`).clientTls.identity).toMatchObject({ kind: "files" });
    const generated = configOf(`${https} --auto-tls --self-signed-cert-validity 3`).clientTls.identity;
    expect(generated).toEqual({ kind: "selfSigned", validityYears: 3 });
  });

  it.each([
    ["--tls-max-version TLS1.2", "TLSv1.2", "TLSv1.2"],
    ["--tls-min-version TLS1.3", "TLSv1.3", "TLSv1.3"],
    ["--tls-min-version TLS1.3 --tls-max-version TLS1.3", "TLSv1.3", "TLSv1.3"],
  ])("with %s allows %s to %s", (line, minVersion, maxVersion) => {
    expect(configOf(line).peerTls.protocol).toMatchObject({ minVersion, maxVersion });
  });

  it("accepts cipher suites by their Go names, including legacy names", () => {
    const suites = [
      "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
      "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305",
      "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
      "TLS_RSA_WITH_AES_128_CBC_SHA",
      "TLS_AES_128_GCM_SHA256",
    ];
    expect(configOf(`--cipher-suites ${suites.join(",")}`).clientTls.protocol.ciphers).toEqual([
      "ECDHE-ECDSA-AES256-GCM-SHA384",
      "ECDHE-RSA-CHACHA20-POLY1305",
      "AES128-SHA",
      "TLS_AES_128_GCM_SHA256",
    ]);
  });

  it.each([
    ["--cert-file c.crt", "--cert-file and --key-file must be set together"],
    ["--peer-key-file c.key", "--peer-cert-file and --peer-key-file must be set together"],
    ["--client-cert-file c.crt", "--client-cert-file and --client-key-file must be set together"],
    ["--peer-client-key-file c.crt", "--peer-client-cert-file and --peer-client-key-file must be set together"],
    [
      https,
      "--listen-client-urls contains https://127.0.0.1:1, which requires --cert-file and --key-file, or --auto-tls",
    ],
    [
      peerHttps,
      "--listen-peer-urls contains https://127.0.0.1:2, " +
        "which requires --peer-cert-file and --peer-key-file, or --peer-auto-tls",
    ],
    [
      "--listen-metrics-urls unixs:///m",
      "--listen-metrics-urls contains unixs:///m, which requires --cert-file and --key-file, or --auto-tls",
    ],
    [`${https} --auto-tls --self-signed-cert-validity 0`, "--self-signed-cert-validity must be at least 1 year"],
    [
      "--client-cert-allowed-cn a --client-cert-allowed-hostname b",
      "--client-cert-allowed-cn and --client-cert-allowed-hostname cannot be used together",
    ],
    ["--cipher-suites AES128-SHA", '--cipher-suites contains "AES128-SHA", which is not a Go cipher suite name'],
    ["--cipher-suites __proto__", '--cipher-suites contains "__proto__", which is not a Go cipher suite name'],
    [
      "--cipher-suites TLS_RSA_WITH_RC4_128_SHA",
      "--cipher-suites contains TLS_RSA_WITH_RC4_128_SHA, which is insecure and not supported by this server's OpenSSL",
    ],
    [
      "--cipher-suites TLS_AES_128_GCM_SHA256 --tls-max-version TLS1.2",
      "--cipher-suites contains only TLS 1.3 suites, but --tls-max-version is TLS1.2",
    ],
    ["--tls-min-version TLS1.1", '--tls-min-version=TLS1.1: must be one of "TLS1.2", "TLS1.3"'],
  ])("rejects %s", (line, message) => {
    expect(errorOf(line)).toBe(`1 ${message}`);
  });

  it.each([
    [files, "TLS is configured for clients, but would not be used"],
    ["--client-cert-auth --trusted-ca-file ca", "TLS is configured for clients, but would not be used"],
    ["--peer-auto-tls", "TLS is configured for peers, but would not be used"],
    [`${files} ${https} --client-crl-file crl`, "have no effect unless clients need a certificate"],
    [`${peerFiles} ${peerHttps} --peer-cert-allowed-cn a`, "have no effect unless peers need a certificate"],
    [
      `${files} ${https} --client-cert-auth --trusted-ca-file=`,
      "any public CA would be accepted: set --trusted-ca-file",
    ],
  ])("refuses %s, which would not keep anyone out", async (line, message) => {
    await expect(openSecurity(configOf(line), silentLogger)).rejects.toThrow(message);
  });

  const mixed =
    "--listen-client-urls https://127.0.0.1:1,http://127.0.0.1:3 --advertise-client-urls https://127.0.0.1:1";
  it.each([
    [
      `${files} ${mixed} --client-cert-auth --trusted-ca-file ca`,
      "client certificates are required, but cannot be enforced on listen URLs without https: client",
    ],
    [
      `${peerFiles} ${peerHttps} --peer-client-cert-auth --peer-cert-allowed-hostname a`,
      "client certificates are required, but no CA file is set: certificates from any public CA are accepted: peer",
    ],
    [
      `${peerHttps} --peer-auto-tls`,
      "with --peer-auto-tls, peer traffic is encrypted but peers are not authenticated: peer",
    ],
    [
      `${files} ${https} ${peerFiles} ${peerHttps} --trusted-ca-file ca --peer-trusted-ca-file ca`,
      "clients can authenticate as peers: " +
        "client and peer certificates use the same CA, and --peer-cert-allowed-cn is not set: peer",
    ],
  ])("warns about %s", (line, warning) => {
    expect(warningsOf(line)).toEqual([warning]);
  });

  it("does not warn about a correct setup", () => {
    const clients = `${files} ${https} --client-cert-auth --trusted-ca-file ca --client-crl-file crl`;
    const peers = `${peerFiles} ${peerHttps} --peer-trusted-ca-file ca --peer-cert-allowed-cn member`;
    expect(warningsOf(`${clients} ${peers}`)).toEqual([]);
  });
});
