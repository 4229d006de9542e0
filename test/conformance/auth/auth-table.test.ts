/**
 * Conformance: every RPC as every kind of caller. The expected outcomes are in `auth-table.txt`. etcd 3.5 must produce the same table,
 * except for `differences35`.
 */
import { differences35 } from "./auth-differences.js";
import { authTable, loggedIn, populate } from "./auth-fixture.js";

authTable({
  title: "permissions for each kind of caller",
  file: "./auth-table.txt",
  flags: { "bcrypt-cost": "4" },
  differences35,
  actors: async (client) => {
    await populate(client);
    const [root, alice, rita, wendy, bob, carol] = [
      await loggedIn(client, "root"),
      await loggedIn(client, "alice"),
      await loggedIn(client, "rita"),
      await loggedIn(client, "wendy"),
      await loggedIn(client, "bob"),
      await loggedIn(client, "carol"),
    ];
    // Changing carol's password revokes all her tokens.
    await client.userChangePassword({ name: "carol", password: "other" }, root);
    const bad = { metadata: { token: "AbCdEfGhIjKlMnOp.1" } };
    const tokens = { "no token": {}, "bad token": bad, "revoked token": carol };
    return { ...tokens, "no permission": bob, reader: rita, writer: wendy, "read-write": alice, root };
  },
});
