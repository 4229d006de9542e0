/** Keeps the developer's own settings away from tests, which could otherwise fail or reach a real cluster. */

const productSetting = /^(?:AWS|ETCD|ETCDCTL|ETCDUTL|LITECTL)_|^LITECD_TLS_/;
const proxySetting = /^(?:https?|all|grpc)_proxy$/i;

/** Modifies `env` in place. Contexts and shell history are stored in `directory`, which need not exist. */
export function isolate(env: NodeJS.ProcessEnv, directory: string): void {
  // Tests that install packages still need the proxy.
  const proxy = env["https_proxy"] || env["HTTPS_PROXY"] || env["http_proxy"] || env["HTTP_PROXY"];
  if (proxy) env["npm_config_https_proxy"] ??= proxy;
  for (const name of Object.keys(env)) if (productSetting.test(name) || proxySetting.test(name)) delete env[name];
  env["XDG_CONFIG_HOME"] = directory;
  env["XDG_STATE_HOME"] = directory;
}
