/** Sets up password hashing and the token provider from the server config. */

import { systemClock } from "../../runtime/clock.js";
import type { Logger } from "../../runtime/logger.js";
import { JwtTokens } from "../api/auth/jwt-tokens.js";
import { bcryptCostDefault, isBcryptCost, type Passwords, PasswordThreads } from "../api/auth/passwords.js";
import { SimpleTokens, type TokenProvider, TokenStore } from "../api/auth/tokens.js";
import type { ServerConfig } from "../config/config.js";
import type { Replica } from "../replica/types.js";
import type { Applied } from "../state/types.js";

export interface Authentication {
  readonly passwords: Passwords;
  /** Must be notified of every applied batch and every installed snapshot. */
  readonly follower: { applied(batch: readonly Applied[]): void; restored(): void };
  tokens(replica: Replica): TokenProvider;
  close(): Promise<void>;
}

/** Sets up authentication. The caller must close the result. Rejects if the JWT keys cannot be read or do not suit the signing method. */
export async function openAuthentication(config: ServerConfig, logger: Logger): Promise<Authentication> {
  const { authToken, authTokenTtlSeconds, bcryptCost } = config;
  const cost = isBcryptCost(bcryptCost) ? bcryptCost : bcryptCostDefault;
  if (cost !== bcryptCost)
    logger.warn("--bcrypt-cost is out of range; using the default", { given: bcryptCost, used: cost });
  const tokenStore = new TokenStore({ clock: systemClock, ttlMs: authTokenTtlSeconds * 1000 });
  const tokens = await openTokenProvider(authToken, tokenStore);
  const passwords = new PasswordThreads({ cost });
  return { passwords, follower: tokenStore, tokens, close: () => passwords.close() };
}

async function openTokenProvider(
  config: ServerConfig["authToken"],
  tokenStore: TokenStore,
): Promise<(replica: Replica) => TokenProvider> {
  switch (config.kind) {
    case "simple":
      return (replica) => new SimpleTokens(replica, tokenStore);
    case "jwt": {
      const tokens = await JwtTokens.open({ ...config, clock: systemClock });
      return () => tokens;
    }
  }
}
