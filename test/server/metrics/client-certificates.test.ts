/** Which client certificate the expiry metrics report. */
import type { X509Certificate } from "node:crypto";
import { Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import { expect, it, vi } from "vitest";
import type { IssuedCertificate } from "../../../src/certificates/lifetime.js";
import { systemClock } from "../../../src/runtime/clock.js";
import { silentLogger } from "../../../src/runtime/logger.js";
import { readClientCertificateMetrics } from "../../../src/server/member/certificate-metrics.js";
import { ClientCertificates } from "../../../src/server/member/client-certificates.js";
import type { Security } from "../../../src/server/member/tls-setup.js";
import { createMetrics } from "../../../src/serving/metrics/definitions.js";
import { renderMetrics } from "../../../src/serving/metrics/prometheus-text.js";
import type { Admission } from "../../../src/serving/tls/acceptor.js";
import { parseScrape } from "./scrape.js";

const [hourMs, dayMs] = [3_600_000, 86_400_000];

/** Returns a one-year certificate. Time starts at 0. */
function certificate(user: string, leftDays: number): X509Certificate {
  return {
    fingerprint256: `${user} ${leftDays}`,
    serialNumber: "AB",
    validFrom: new Date((leftDays - 365) * dayMs).toISOString(),
    validTo: new Date(leftDays * dayMs).toISOString(),
    toLegacyObject: () => ({ subject: { CN: user } }),
  } as unknown as X509Certificate;
}

function issued(user: string, untilMs: number, lifeMs = 365 * dayMs): IssuedCertificate {
  return { serial: "1", user, description: "", issuedMs: untilMs - lifeMs, untilMs };
}

function setUp(records: readonly IssuedCertificate[] = []) {
  const world = {
    nowMs: 0,
    wasRotated: false,
    revoked: new Set<X509Certificate>(),
    replaced: new Set<X509Certificate>(),
  };
  const warn = vi.fn();
  const clients = new ClientCertificates({
    clock: { wallMs: () => world.nowMs, monotonicMs: () => world.nowMs },
    logger: { ...silentLogger, warn },
    issuer: {
      issued: () => records,
      isCaReplaced: (one) => world.replaced.has(one),
      wasRotated: () => world.wasRotated,
      isDeleted: (user) => user === "deleted",
    },
    isRevoked: (one) => world.revoked.has(one),
  });
  /** Returns the function that closes the connection. */
  const connect = (one: X509Certificate): (() => void) => {
    const socket = new Socket();
    clients.admitted(socket, one);
    return () => void socket.emit("close");
  };
  const leftDays = (): number | undefined => {
    const { connection } = clients.mostUrgent();
    return connection && connection.untilMs / dayMs;
  };
  return { world, warn, clients, connect, leftDays };
}

it("reports a replaced certificate only while it is connected, and logs its holder once", () => {
  const { connect, leftDays, warn } = setUp();
  const close = connect(certificate("ada", 5));
  connect(certificate("ada", 300));
  expect([leftDays(), leftDays()]).toEqual([5, 5]);
  expect(warn.mock.calls).toMatchObject([["a client certificate expires soon", { "certificate-name": "ada" }]]);
  close();
  expect(leftDays()).toBe(300);
});

it("does not report a revoked certificate, even while it is connected", () => {
  const { connect, leftDays, world } = setUp();
  const old = certificate("ada", 5);
  connect(old);
  world.revoked.add(old);
  expect(leftDays()).toBeUndefined();
});

it("reports a certificate for an hour after its last use, which includes a rejected one", () => {
  const { connect, leftDays, world, clients } = setUp();
  const old = certificate("ada", 0);
  connect(old)();
  clients.rejected(certificate("unknown", -5));
  world.nowMs = hourMs;
  expect(leftDays()).toBe(0);
  clients.rejected(old);
  world.nowMs = 2 * hourMs;
  expect(leftDays()).toBe(0);
  world.nowMs++;
  expect(leftDays()).toBeUndefined();
});

it.each([true, false])(
  "reports a replaced certificate while a client retries after its expiry (known: %s)",
  (isKnown) => {
    const { connect, leftDays, world, clients } = setUp([issued("ada", 300 * dayMs)]);
    const old = certificate("ada", -1);
    if (isKnown) connect(old)();
    clients.expired(old, "10.0.0.1:1");
    world.nowMs = 179_000;
    expect(leftDays()).toBe(-1);
    world.nowMs = 180_000;
    expect(leftDays()).toBeUndefined();
    clients.expired(old, "10.0.0.1:2");
    world.revoked.add(old);
    expect(leftDays()).toBeUndefined();
  },
);

it("reports the last issued certificate of a user, and does not let a short-lived one hide it", () => {
  const due = issued("bob", 10 * dayMs);
  const others = [issued("ada", dayMs), issued("ada", 300 * dayMs), issued("job", hourMs, hourMs), issued("gone", -1)];
  expect(setUp([...others, due]).clients.mostUrgent().issued).toBe(due);
});

it("counts a client that a CA rotation has disconnected, until its user connects again", () => {
  const { connect, world, clients } = setUp();
  const old = certificate("ada", 100);
  const close = connect(old);
  connect(certificate("bob", 100))();
  world.replaced.add(old);
  close();
  expect(clients.countCutOff()).toBe(1);
  world.nowMs++;
  connect(certificate("ada", 365))();
  expect(clients.countCutOff()).toBe(0);
});

it("does not report the certificates of a deleted user", () => {
  const { connect, clients } = setUp([issued("deleted", dayMs)]);
  connect(certificate("deleted", 1));
  expect(clients.mostUrgent()).toEqual({ issued: undefined, connection: undefined });
});

it("counts clients that reject the member's certificate after a CA rotation, until they stop", () => {
  const { world, clients } = setUp();
  clients.distrusted();
  expect(clients.countCutOff()).toBe(0);
  world.wasRotated = true;
  clients.distrusted();
  expect(clients.countCutOff()).toBe(1);
  world.nowMs = 180_000;
  expect(clients.countCutOff()).toBe(0);
});

it("exports a client's certificate while the client retries, and removes the series when it is revoked", async () => {
  const [metrics, revoked] = [createMetrics(), new Set<X509Certificate>()];
  const problem = ([leaf]: readonly X509Certificate[]) =>
    revoked.has(leaf as X509Certificate) ? "revoked" : undefined;
  const admission = { revocation: { problem } } as unknown as Admission;
  using monotonicMs = vi.spyOn(systemClock, "monotonicMs").mockReturnValue(0);
  readClientCertificateMetrics(metrics, { clients: admission } as Security, silentLogger);
  const expiry = async () =>
    parseScrape(await renderMetrics(metrics.all())).value("litecd_client_certificate_expiry_timestamp_seconds", {
      source: "connection",
    });
  const [old, socket] = [certificate("ada", 1), new Socket()];
  admission.onAdmitted?.(socket as TLSSocket, old);
  socket.emit("close");
  monotonicMs.mockReturnValue(hourMs);
  admission.onRejected?.(old, "expired");
  monotonicMs.mockReturnValue(2 * hourMs);
  expect(await expiry()).toBe(86_400);
  revoked.add(old);
  expect(await expiry()).toBeUndefined();
  admission.onExpired?.(certificate("bob", 2), "10.0.0.1:1");
  expect(await expiry()).toBe(2 * 86_400);
});
