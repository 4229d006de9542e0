/** The root component: loads the cluster information, and renders the header and the view for the current route. */
import type { JSX } from "preact";
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import type { ConsoleInfo } from "../messages.js";
import { context } from "./api-client.js";
import { Notices } from "./controls/notices.js";
import { nameText } from "./format.js";
import { Header, viewNames } from "./header.js";
import { AboutContext, liveUpdates, type Past, PastContext, useChannel, useRequest, useRoute } from "./hooks.js";
import { keyRoute, pageUrl, type Route } from "./route.js";
import { AccessView } from "./views/access.js";
import { ChangesView } from "./views/changes.js";
import { ClientsView } from "./views/clients.js";
import { ClusterView } from "./views/cluster.js";
import { KeysView } from "./views/keys.js";
import { LeasesView, LeaseView } from "./views/leases.js";

/** The past view survives a reload of its tab. */
const pastKey = `litectl-past:${location.pathname}?${context}`;

export function App(): JSX.Element {
  const [permissions, setPermissions] = useState<number>();
  useChannel(liveUpdates, (updates) => setPermissions(updates.permissions));
  const { response: about, problem } = useRequest("about", {}, permissions);
  const [past, setPast] = useState(
    () => (JSON.parse(sessionStorage.getItem(pastKey) ?? "null") ?? undefined) as Omit<Past, "canRevert"> | undefined,
  );
  useLayoutEffect(() => sessionStorage.setItem(pastKey, JSON.stringify(past ?? null)), [past]);
  const historicalView = useMemo(() => {
    return { past: past && { ...past, canRevert: about?.canWrite === true }, setPastView: setPast };
  }, [past, about]);
  const effectiveInfo = useMemo(
    () => (past === undefined ? about : about && { ...about, canWrite: false }),
    [past, about],
  );
  if (about === undefined || effectiveInfo === undefined) return <LoadingScreen problem={problem} />;
  return (
    <AboutContext.Provider value={effectiveInfo}>
      <PastContext.Provider value={historicalView}>
        <Frame about={about} past={past?.revision} />
      </PastContext.Provider>
    </AboutContext.Provider>
  );
}

/** Shown while the cluster information is loading, or if loading it failed. */
function LoadingScreen({ problem }: { readonly problem: string }): JSX.Element {
  if (problem === "")
    return <main class="alone">{context !== "" && <p class="note">Connecting to {context} …</p>}</main>;
  return (
    <main class="alone">
      <h1>{context === "" ? "Failed to load the console" : `Failed to open ${context}`}</h1>
      <p role="alert">{problem}</p>
      {context !== "" && (
        <a href={pageUrl(undefined) + location.hash}>Open this page in the cluster that the console was started for</a>
      )}
    </main>
  );
}

interface FrameProps {
  readonly about: ConsoleInfo;
  /** The past revision being viewed. Undefined for the current revision. */
  readonly past: number | undefined;
}

function Frame({ about, past }: FrameProps): JSX.Element {
  const route = useRoute();
  // The keys view stays mounted while another view is shown, so that it retains its selection, search text and input.
  const keys = useRef(keyRoute(""));
  if (route.view === "keys") keys.current = route;
  useEffect(() => {
    document.title = `${route.name === "" ? viewNames[route.view] : nameText(route.name, about.separator)} – ${about.place}`;
  }, [route, about]);
  return (
    <>
      <Header about={about} route={route} keys={keys.current} />
      {/* The views start again when the permissions change. */}
      <KeysView key={`${past} ${about.permissions}`} route={keys.current} isHidden={route.view !== "keys"} />
      <OtherView key={about.permissions} route={route} />
      <Notices />
    </>
  );
}

function OtherView({ route: { view, name } }: { readonly route: Route }): JSX.Element {
  switch (view) {
    case "keys":
      return <></>;
    case "changes":
      return <ChangesView prefix={name} />;
    case "cluster":
      return <ClusterView />;
    case "clients":
      return <ClientsView />;
    case "leases":
      return name === "" ? <LeasesView /> : <LeaseView key={name} id={name} />;
    case "access":
      return <AccessView />;
  }
}
