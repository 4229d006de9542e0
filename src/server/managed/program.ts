/** The commands `litecd init` and `litecd join`. */
import { join } from "node:path";
import { shellQuote } from "../../base/text/shell-quote.js";
import type { ServerConfig } from "../config/config.js";
import type { RunningServer } from "../server.js";
import { adminFile, initCluster, tokenFile } from "./init.js";
import { type ManagedOptions, startManaged } from "./start.js";

/** Resolves with the running member, or with undefined after `init --no-serve`. `print` receives the instructions that follow `init`. */
export async function runCommand(
  options: ManagedOptions,
  print: (text: string) => void,
): Promise<RunningServer | undefined> {
  const { config, managed } = options;
  if (managed.command === "init") {
    await initCluster(options, managed);
    print(nextSteps(config, managed.host));
    if (!managed.serves) return undefined;
  }
  return startManaged(options);
}

function nextSteps({ dataDir, initialAdvertisePeerUrls: [peerUrl = ""] }: ServerConfig, host: string): string {
  const address = peerUrl.endsWith(":2380") ? host : peerUrl.slice("https://".length);
  return [
    `Created a new cluster. To add a member, copy ${join(dataDir, tokenFile)} to its machine as "token" and run:`,
    `  litecd join ${shellQuote(address)} --token-file token --advertise ITS-ADDRESS --data-dir ${shellQuote(dataDir)}`,
    `To use the cluster, copy ${join(dataDir, adminFile)} to your machine and run:`,
    `  litectl context add prod --from ${adminFile}`,
    "  litectl --context prod doctor",
    "Both files give root access. Start this member with litecd join from now on, never with litecd init.",
    "",
  ].join("\n");
}
