/** The page header: cluster name, read-only badge, navigation, health status and alert banner. */
import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { Alert, Health } from "../cluster-messages.js";
import type { ConsoleInfo } from "../messages.js";
import { pollUpdates, takeStaleFlag } from "./api-client.js";
import { Icon } from "./controls/icon.js";
import { Menu } from "./controls/menu.js";
import { copy } from "./controls/notices.js";
import { counted, printable, size } from "./format.js";
import { liveUpdates, recovery } from "./hooks.js";
import { keyRoute, pageUrl, type Route, routeHash } from "./route.js";

export const viewNames: Readonly<Record<Route["view"], string>> = {
  keys: "Keys",
  changes: "Changes",
  cluster: "Cluster",
  clients: "Clients",
  leases: "Leases",
  access: "Access",
};

interface HeaderProps {
  readonly about: ConsoleInfo;
  readonly route: Route;
  /** The last route of the keys view. */
  readonly keys: Route;
}

export function Header({ about, route, keys }: HeaderProps): JSX.Element {
  const { health, alerts } = useHealth();
  const routeFor = (view: Route["view"]): Route =>
    view === "keys" && route.view !== "keys" ? keys : { ...keyRoute(""), view };
  const hidden = about.isCopy ? ["cluster", "clients"] : [];
  const views = (Object.keys(viewNames) as Route["view"][]).filter((view) => !hidden.includes(view));
  return (
    <header>
      <div class="bar">
        <ClusterName about={about} />
        <nav aria-label="Views">
          {views.map((view) => (
            <a key={view} href={routeHash(routeFor(view))} {...(view === route.view ? { "aria-current": "page" } : {})}>
              {viewNames[view]}
            </a>
          ))}
        </nav>
        {about.isCopy ? <p class="note">Not a running cluster</p> : <HealthLine health={health} worst={alerts[0]} />}
      </div>
      <Banner alerts={alerts} />
    </header>
  );
}

interface HealthState {
  readonly health: Health | undefined;
  /** Most severe first. */
  readonly alerts: readonly Alert[];
}

/** Polls for updates, and broadcasts them to the whole page. */
function useHealth(): HealthState {
  const [healthState, setHealthState] = useState<HealthState>({ health: undefined, alerts: [] });
  const lastAlerts = useRef<readonly Alert[]>([]);
  useEffect(() => {
    const abort = new AbortController();
    const onUpdates: Parameters<typeof pollUpdates>[1] = (updates, problem) => {
      const feedError =
        updates === undefined ? problem : updates.problem && `Live updates are unavailable: ${updates.problem}`;
      const connectionAlerts = feedError
        ? [{ level: "warning", what: feedError, remedy: staleDataText, commands: [] } as const]
        : [];
      const alerts = [
        ...(updates?.health?.troubles ?? []),
        ...(updates?.hasQuorum === false ? [noQuorum] : []),
        ...connectionAlerts,
      ];
      setHealthState({ health: updates?.health, alerts });
      // When the quorum returns, mark the update as incomplete. The views then reload any data that they read without a quorum.
      const mustReload = updates?.hasQuorum === true && takeStaleFlag();
      if (updates !== undefined) liveUpdates.emit(mustReload ? { ...updates, isWhole: false } : updates);
      // An outage can end while another alert, such as that of the backup, remains.
      if (lastAlerts.current.some((last) => !alerts.some(({ what }) => what === last.what))) recovery.emit();
      lastAlerts.current = alerts;
    };
    void pollUpdates({ since: undefined, below: "" }, onUpdates, abort.signal);
    return () => abort.abort();
  }, []);
  return healthState;
}

const staleDataText = "The data shown may be out of date.";

const noQuorum: Alert = {
  level: "warning",
  what: "Keys and values may be stale, because linearizable reads fail",
  remedy: "The members have no quorum, or are overloaded. The page reloads the data when they recover.",
  commands: [],
};

function ClusterName({ about }: { readonly about: ConsoleInfo }): JSX.Element {
  const { place: clusterName, clusters, canWrite, whyReadOnly, user } = about;
  // Keep the current route when switching, since users usually want to see the same key in the other cluster.
  const items = clusters.map((other) => ({
    label: printable(other.place),
    isChecked: other.context === about.context,
    act: () => other.context !== about.context && location.assign(pageUrl(other.context) + location.hash),
  }));
  const name = <b class="place">{printable(clusterName)}</b>;
  return (
    <div class="identity">
      {clusters.length < 2 ? (
        name
      ) : (
        <Menu label={`${printable(clusterName)}: switch cluster`} variant="switch" items={items}>
          {name}
          <Icon name="down" />
        </Menu>
      )}
      <span class={`badge ${canWrite ? "warning" : ""}`} title={whyReadOnly}>
        {canWrite ? "read-write" : "read-only"}
      </span>
      {user !== "" && <span class="note">as {printable(user)}</span>}
    </div>
  );
}

/** The health indicator, with the member count, database size and revision. */
function HealthLine({
  health,
  worst,
}: {
  readonly health: Health | undefined;
  readonly worst: Alert | undefined;
}): JSX.Element {
  const isChecking = health === undefined || health.backup === "checking";
  const state = worst?.level ?? (isChecking || health.backup === "unknown" ? "unknown" : "good");
  const unknown = isChecking ? "Checking …" : "Backup unknown";
  const words = { good: "Healthy", unknown, warning: "Needs attention", critical: "Unavailable" };
  return (
    <p class={`health ${state}`}>
      {health?.sizeBytes !== undefined && (
        <span class="figures">
          {counted(health.members, "member")} · {size(health.sizeBytes)} · r{health.revision}
        </span>
      )}
      <span role="status">{words[state]}</span>
    </p>
  );
}

function Banner({ alerts: [worst, ...others] }: { readonly alerts: readonly Alert[] }): JSX.Element {
  if (worst === undefined) return <></>;
  return (
    <div class={`banner ${worst.level}`}>
      <Icon name="warning" />
      <div>
        <p role="alert">
          <b>{printable(worst.what)}</b>
        </p>
        <p>
          {printable(worst.remedy)} {others.map(({ what }) => `Also: ${printable(what)}. `)}
        </p>
        <p class="commands">
          {worst.commands.map((command) => (
            <button type="button" key={command} title={`Copy ${command}`} onClick={() => copy(command, "The command")}>
              <code>{printable(command)}</code>
              <Icon name="copy" />
            </button>
          ))}
        </p>
      </div>
    </div>
  );
}
