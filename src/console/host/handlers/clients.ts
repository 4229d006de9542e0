/** The data of the Clients view, which is that of `litectl clients` and `litectl top`. */
import {
  type Client,
  clientFigures,
  fetchClusterClients,
  isClientOrder,
  missingLines,
  sortClients,
} from "../../../admin/members/cluster-clients.js";
import { OperationError } from "../../../admin/operation-error.js";
import { byteText } from "../../../base/go/go-formats.js";
import type { ClientOrder, ClientsResponse, ClientView } from "../../cluster-messages.js";
import type { ApiRequest } from "../../messages.js";
import type { RequestContext } from "../request-context.js";

const rowsMax = { clients: 50, prefixes: 10, slow: 20 } as const;
/** One member that hangs must not stop the view from updating. */
const timeoutMs = 2_000;

export async function getClients(
  { scope }: RequestContext,
  { order }: ApiRequest<"clients">,
): Promise<ClientsResponse> {
  if (!isClientOrder(order)) throw new OperationError("argument", `unknown order ${JSON.stringify(order)}`);
  const view = await fetchClusterClients(
    { cluster: scope.cluster, timeoutMs, grants: () => scope },
    { limit: rowsMax.clients, slow: true },
  );
  return {
    clients: sortClients(view.clients, order).slice(0, rowsMax.clients).map(toClientView),
    prefixes: view.prefixes
      .slice(0, rowsMax.prefixes)
      .map((one) => ({ ...one, prefix: byteText(one.prefix), key: byteText(one.key) })),
    slow: view.slow
      .slice(0, rowsMax.slow)
      .map(({ timeMs, user, address, method, key, durationMs, readMs, code, ...sizes }) => {
        const bytes = sizes.requestBytes + sizes.responseBytes;
        return { timeMs, user, address, method, key: byteText(key), durationMs, readMs, bytes, code };
      }),
    isPartial: view.isPartial || view.clients.length > rowsMax.clients,
    notes: missingLines(view),
    isAvailable: view.reported > 0,
  };
}

function toClientView(client: Client): ClientView {
  const { user, address, userAgent, total } = client;
  const figures = Object.entries(clientFigures).map(([order, valueOf]) => [order, valueOf(client)]);
  return {
    user,
    address,
    userAgent,
    readMs: total.readMs,
    ...(Object.fromEntries(figures) as Record<ClientOrder, number>),
  };
}
