/** The root component: loads the cluster information, and renders the header and the view for the current route. */
import type { JSX } from "preact";
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import type { About } from "../messages.js";
import { Notices } from "./controls/notices.js";
import { Header, viewNames } from "./header.js";
import { AboutContext, type Past, PastContext, useAnswer, usePlace } from "./hooks.js";
import { context } from "./host.js";
import { keyPlace, type Place, pageOf } from "./place.js";
import { AccessView } from "./views/access.js";
import { ChangesView } from "./views/changes.js";
import { ClusterView } from "./views/cluster.js";
import { KeysView } from "./views/keys.js";
import { LeasesView, LeaseView } from "./views/leases.js";
import { nameText } from "./words.js";

export function App(): JSX.Element {
  const { answer: about, problem } = useAnswer("about", {});
  const [past, setPast] = useState<Omit<Past, "canRevert">>();
  const looking = useMemo(() => {
    return { past: past && { ...past, canRevert: about?.canWrite === true }, lookAt: setPast };
  }, [past, about]);
  const allowed = useMemo(() => (past === undefined ? about : about && { ...about, canWrite: false }), [past, about]);
  if (about === undefined || allowed === undefined) return <Closed problem={problem} />;
  return (
    <AboutContext.Provider value={allowed}>
      <PastContext.Provider value={looking}>
        <Frame about={about} past={past?.revision} />
      </PastContext.Provider>
    </AboutContext.Provider>
  );
}

/** Shown while the cluster information is loading, or if loading it failed. */
function Closed({ problem }: { readonly problem: string }): JSX.Element {
  if (problem === "")
    return <main class="alone">{context !== "" && <p class="note">Connecting to {context} …</p>}</main>;
  return (
    <main class="alone">
      <h1>{context === "" ? "Failed to load the console" : `Failed to open ${context}`}</h1>
      <p role="alert">{problem}</p>
      {context !== "" && (
        <a href={pageOf(undefined) + location.hash}>Open this page in the cluster that the console was started for</a>
      )}
    </main>
  );
}

interface FrameProps {
  readonly about: About;
  /** The past revision being viewed. Undefined for the current revision. */
  readonly past: number | undefined;
}

function Frame({ about, past }: FrameProps): JSX.Element {
  const place = usePlace();
  // The keys view stays mounted while another view is shown, so that it retains its selection, search text and input.
  const keys = useRef(keyPlace(""));
  if (place.view === "keys") keys.current = place;
  useEffect(() => {
    document.title = `${place.name === "" ? viewNames[place.view] : nameText(place.name, about.separator)} – ${about.place}`;
  }, [place, about]);
  return (
    <>
      <Header about={about} place={place} keys={keys.current} />
      <KeysView key={past} place={keys.current} isHidden={place.view !== "keys"} />
      <OtherView place={place} />
      <Notices />
    </>
  );
}

function OtherView({ place: { view, name } }: { readonly place: Place }): JSX.Element {
  switch (view) {
    case "keys":
      return <></>;
    case "changes":
      return <ChangesView />;
    case "cluster":
      return <ClusterView />;
    case "leases":
      return name === "" ? <LeasesView /> : <LeaseView key={name} id={name} />;
    case "access":
      return <AccessView />;
  }
}
