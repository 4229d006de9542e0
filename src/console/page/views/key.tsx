/** The panel for one key: its value, lease, revisions and history. It updates live when the key changes. */
import type { JSX } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import type { DisplayValue, KeyResponse, KeyView } from "../../messages.js";
import { callApi, download } from "../api-client.js";
import { ErrorMessage } from "../controls/dialog.js";
import { Icon } from "../controls/icon.js";
import { Breadcrumbs } from "../controls/names.js";
import { copy, notifyFailure } from "../controls/notices.js";
import { Switch } from "../controls/switch.js";
import { createDraft, drafts, draftsChanged } from "../drafts.js";
import { counted, duration, printable } from "../format.js";
import { liveUpdates, useAbout, useChannel, usePast, usePollCounter, useRequest } from "../hooks.js";
import { leaseRoute, routeHash } from "../route.js";
import { MaskedBlock, setRevealed, useIsMasked } from "../secrets.js";
import { useEditor, Value } from "../value.js";
import { copyNames, PartActions } from "./actions.js";
import { EditPanel } from "./edit.js";
import { Star } from "./favourites.js";
import { HistoryPanel } from "./history.js";

interface PanelProps {
  readonly name: string;
  /** Whether the user is about to create the key. */
  readonly isNew: boolean;
}

/** Loads the key at the current revision, or at the past revision being viewed. */
function useKey(name: string) {
  const [version, setVersion] = useState(0);
  const reload = (): void => setVersion((count) => count + 1);
  useChannel(liveUpdates, ({ events, isWhole }) => {
    if (!isWhole || events.some(({ key }) => key === name)) reload();
  });
  const revision = usePast().past?.revision;
  const { response, problem } = useRequest(
    "key",
    { key: name, ...(revision === undefined ? {} : { revision }) },
    version,
  );
  const editor = useEditor();
  return {
    response: editor.isLoaded ? response : undefined,
    problem: problem || editor.problem,
    version,
    renew: reload,
    isPast: revision !== undefined,
  };
}

export function KeyPanel({ name, isNew }: PanelProps): JSX.Element {
  const { response, problem, version, renew: reload, isPast } = useKey(name);
  const canWrite = useAbout().canWrite && response?.canWrite === true;
  const [, rerender] = useState({});
  useChannel(draftsChanged, () => rerender({}));
  const draft = canWrite ? drafts.get(name) : undefined;
  const edit = (value?: DisplayValue): void => drafts.begin(name, createDraft(response?.kv, value));
  const shouldCreate = useRef(isNew);
  useEffect(() => {
    if (response === undefined) return;
    if (shouldCreate.current && canWrite && draft === undefined && response.kv === undefined) edit();
    shouldCreate.current = false;
  }, [response]);
  const kv = response?.kv;
  return (
    <article>
      <div class="title">
        <Breadcrumbs part={{ kind: "key", name }} />
        <Star part={{ kind: "key", name }} />
        {response !== undefined && (
          <Tools name={name} response={{ ...response, canWrite }} isEditing={draft !== undefined} onEdit={edit} />
        )}
      </div>
      {kv !== undefined && <KeyMetadata kv={kv} />}
      <ErrorMessage text={problem} />
      {response?.isStale === true && (
        <p class="caution">
          This value may be stale: it was read from one member, without a quorum. It will be reloaded when the quorum is
          restored.
        </p>
      )}
      {draft !== undefined && <EditPanel name={name} current={kv} onOutdated={reload} />}
      {draft === undefined && kv !== undefined && <ValueCard kv={kv} />}
      {draft === undefined && response !== undefined && kv === undefined && (
        <p class="empty">This key {isPast ? "did" : "does"} not exist.</p>
      )}
      {response !== undefined && (
        <HistoryPanel name={name} version={version} onTake={canWrite && draft === undefined ? edit : undefined} />
      )}
    </article>
  );
}

interface ToolsProps {
  readonly name: string;
  readonly response: KeyResponse;
  readonly isEditing: boolean;
  readonly onEdit: () => void;
}

function Tools({ name, response: { kv, canWrite }, isEditing, onEdit }: ToolsProps): JSX.Element {
  const container = useRef<HTMLDivElement>(null);
  const wasEditing = useRef(isEditing);
  // Restore the focus, which was in the edit form that has just closed.
  useLayoutEffect(() => {
    if (wasEditing.current && !isEditing) container.current?.querySelector("button")?.focus();
    wasEditing.current = isEditing;
  }, [isEditing]);
  return (
    <div class="tools" ref={container}>
      {canWrite && !isEditing && (kv === undefined || kv.value.raw !== undefined) && (
        <button type="button" class="main" onClick={() => onEdit()}>
          {kv === undefined ? "Create" : "Edit"}
        </button>
      )}
      <PartActions
        part={{ kind: "key", name }}
        writes={canWrite ? "all" : "none"}
        exists={kv !== undefined}
        revision={kv?.modRevision}
      />
    </div>
  );
}

function ValueCard({ kv: { key, value } }: { readonly kv: KeyView }): JSX.Element {
  const revision = usePast().past?.revision;
  const [mode, setMode] = useState<"formatted" | "as stored">("formatted");
  const { about, text, raw, syntax, isSecret } = value;
  const isMasked = useIsMasked({ name: key, isSecret });
  return (
    <div class="card">
      <div class="caption">
        <span>{printable(about)}</span>
        {!isMasked && raw !== undefined && raw !== text && (
          <Switch label="Display format" modes={["formatted", "as stored"]} mode={mode} onMode={setMode} />
        )}
        <span class="tools">
          {isSecret === true && (
            <button type="button" class="quiet" onClick={() => setRevealed(key, isMasked)}>
              <Icon name="eye" /> {isMasked ? "Show" : "Hide"}
            </button>
          )}
          {raw !== undefined && (
            <button type="button" class="quiet" onClick={() => copy(raw, "The value")}>
              <Icon name="copy" /> Copy value
            </button>
          )}
          <button type="button" class="quiet" onClick={() => copyNames([key])}>
            <Icon name="copy" /> Copy name
          </button>
          <button
            type="button"
            class="quiet"
            onClick={() => void callApi("download", { key, revision }).then(download, notifyFailure)}
          >
            <Icon name="download" /> Download
          </button>
        </span>
      </div>
      <MaskedBlock name={key} isSecret={isSecret}>
        <Value text={mode === "formatted" ? text : (raw ?? text)} stored={raw} syntax={syntax} label="Value" />
      </MaskedBlock>
    </div>
  );
}

function KeyMetadata({ kv }: { readonly kv: KeyView }): JSX.Element {
  const { modRevision, createRevision, version, lease } = kv;
  return (
    <p class="facts">
      <span>
        revision <b>{modRevision}</b>
      </span>
      <span>
        created at <b>{createRevision}</b>
      </span>
      <span>{counted(version, "write")}</span>
      {lease !== undefined && <LeaseTtl key={lease.id} name={kv.key} lease={lease} />}
    </p>
  );
}

const ttlPollMs = 2_000;

interface LeaseTtlProps {
  readonly name: string;
  /** The lease at the time the key was read. */
  readonly lease: NonNullable<KeyView["lease"]>;
}

/** Shows the remaining TTL of the key's lease. Polls for it, because renewing a lease causes no event on the key. */
function LeaseTtl({ name, lease }: LeaseTtlProps): JSX.Element {
  const isPast = usePast().past !== undefined;
  const { response } = useRequest("key", isPast ? undefined : { key: name }, usePollCounter(ttlPollMs));
  const { ttl, id } = response?.kv?.lease ?? lease;
  return (
    <span>
      {ttl !== undefined && (
        <>
          expires in <b>{duration(ttl)}</b>,{" "}
        </>
      )}
      with <a href={routeHash(leaseRoute(id))}>lease {id}</a>
    </span>
  );
}
