/** The page header: cluster name, read-only badge, navigation, health status and alert banner. */
import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { About, Health, Trouble } from "../messages.js";
import { Icon } from "./controls/icon.js";
import { Menu } from "./controls/menu.js";
import { copy } from "./controls/notices.js";
import { news, recovery } from "./hooks.js";
import { follow, takeStaleAnswers } from "./host.js";
import { addressOf, keyPlace, type Place, pageOf } from "./place.js";
import { counted, plain, size } from "./words.js";

export const viewNames: Readonly<Record<Place["view"], string>> = {
  keys: "Keys",
  changes: "Changes",
  cluster: "Cluster",
  leases: "Leases",
  access: "Access",
};

interface HeaderProps {
  readonly about: About;
  readonly place: Place;
  /** The last route of the keys view. */
  readonly keys: Place;
}

export function Header({ about, place, keys }: HeaderProps): JSX.Element {
  const { health, troubles } = useHealth();
  const placeFor = (view: Place["view"]): Place =>
    view === "keys" && place.view !== "keys" ? keys : { ...keyPlace(""), view };
  return (
    <header>
      <div class="bar">
        <ClusterName about={about} />
        <nav aria-label="Views">
          {(Object.keys(viewNames) as Place["view"][]).map((view) => (
            <a key={view} href={addressOf(placeFor(view))} {...(view === place.view ? { "aria-current": "page" } : {})}>
              {viewNames[view]}
            </a>
          ))}
        </nav>
        <HealthLine health={health} worst={troubles[0]} />
      </div>
      <Banner troubles={troubles} />
    </header>
  );
}

interface Condition {
  readonly health: Health | undefined;
  /** Most severe first. */
  readonly troubles: readonly Trouble[];
}

/** Polls for updates, and broadcasts them to the whole page. */
function useHealth(): Condition {
  const [condition, setCondition] = useState<Condition>({ health: undefined, troubles: [] });
  const wasWell = useRef(true);
  useEffect(() => {
    const abort = new AbortController();
    const tell: Parameters<typeof follow>[1] = (told, problem) => {
      const unheard = told === undefined ? problem : told.problem && `Live updates are unavailable: ${told.problem}`;
      const own = unheard ? [{ level: "warning", what: unheard, remedy: stale, commands: [] } as const] : [];
      const troubles = [...(told?.health?.troubles ?? []), ...(told?.hasQuorum === false ? [noQuorum] : []), ...own];
      setCondition({ health: told?.health, troubles });
      // Marking the update as incomplete makes the views reload, which replaces the data that they read without a quorum.
      const mustReload = told?.hasQuorum === true && takeStaleAnswers();
      if (told !== undefined) news.tell(mustReload ? { ...told, isWhole: false } : told);
      if (troubles.length === 0 && !wasWell.current) recovery.tell();
      wasWell.current = troubles.length === 0;
    };
    void follow({ since: undefined, below: "" }, tell, abort.signal);
    return () => abort.abort();
  }, []);
  return condition;
}

const stale = "The data shown may be out of date.";

const noQuorum: Trouble = {
  level: "warning",
  what: "Keys and values may be stale, because the console cannot reach a quorum",
  remedy: "The page reloads them when the quorum returns.",
  commands: [],
};

function ClusterName({ about }: { readonly about: About }): JSX.Element {
  const { place: clusterName, clusters, canWrite, whyReadOnly, user } = about;
  // Keep the current route when switching, since users usually want to see the same key in the other cluster.
  const items = clusters.map((other) => ({
    label: plain(other.place),
    isChecked: other.context === about.context,
    act: () => other.context !== about.context && location.assign(pageOf(other.context) + location.hash),
  }));
  const name = <b class="place">{plain(clusterName)}</b>;
  return (
    <div class="identity">
      {clusters.length < 2 ? (
        name
      ) : (
        <Menu label={`${plain(clusterName)}: switch cluster`} look="switch" items={items}>
          {name}
          <Icon name="down" />
        </Menu>
      )}
      <span class={`badge ${canWrite ? "warning" : ""}`} title={whyReadOnly}>
        {canWrite ? "read-write" : "read-only"}
      </span>
      {user !== "" && <span class="note">as {plain(user)}</span>}
    </div>
  );
}

/** The health indicator, with the member count, database size and revision. */
function HealthLine({
  health,
  worst,
}: {
  readonly health: Health | undefined;
  readonly worst: Trouble | undefined;
}): JSX.Element {
  const state = worst?.level ?? (health === undefined ? "unknown" : "good");
  const words = { good: "Healthy", unknown: "Checking …", warning: "Needs attention", critical: "Unavailable" };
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

function Banner({ troubles: [worst, ...others] }: { readonly troubles: readonly Trouble[] }): JSX.Element {
  if (worst === undefined) return <></>;
  return (
    <div class={`banner ${worst.level}`}>
      <Icon name="warning" />
      <div>
        <p role="alert">
          <b>{plain(worst.what)}</b>
        </p>
        <p>
          {plain(worst.remedy)} {others.map(({ what }) => `Also: ${plain(what)}. `)}
        </p>
        <p class="commands">
          {worst.commands.map((command) => (
            <button type="button" key={command} title={`Copy ${command}`} onClick={() => copy(command, "The command")}>
              <code>{plain(command)}</code>
              <Icon name="copy" />
            </button>
          ))}
        </p>
      </div>
    </div>
  );
}
