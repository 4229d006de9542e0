/** An S3 server behind a fault-injecting proxy, for the members that a test starts. */
import { onTestFinished, vi } from "vitest";
import { S3Proxy } from "./s3-proxy.js";
import { type S3Server, startS3Server } from "./s3-server.js";

/** Points this process's environment at the proxy. Everything is undone when the test ends. */
export async function startProxiedS3(): Promise<{ readonly s3: S3Server; readonly proxy: S3Proxy }> {
  const s3 = await startS3Server();
  onTestFinished(() => s3.stop());
  const proxy = await S3Proxy.start(s3);
  onTestFinished(() => proxy.stop());
  for (const [name, value] of Object.entries(proxy.env)) vi.stubEnv(name, value);
  onTestFinished(() => void vi.unstubAllEnvs());
  return { s3, proxy };
}
