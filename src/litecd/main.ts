/** Entry point of `litecd`. The first argument selects the TCP gateway, the gRPC proxy or the Helm chart's agent; otherwise the server runs. */
import { prepareStandardStreams } from "../base/files/standard-streams.js";
import type { World } from "../runtime/process.js";
import { main as runServer } from "../server/main.js";

export async function main(world: World): Promise<void> {
  if (world === process) prepareStandardStreams();
  const [, , name, ...words] = world.argv;
  if (name === "kubernetes-agent") return (await import("../kubernetes/main.js")).runAgent(words, world);
  if (name !== "gateway" && name !== "grpc-proxy") return runServer(world);
  const { runProxy } = await import("../proxy/main.js");
  return runProxy(name, words, world);
}
