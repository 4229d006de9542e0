/** The panel for one key: its value, lease, revisions and history. It updates live when the key changes. */
import type { JSX } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import type { KeyAnswer, KeyView, ShownValue } from "../../messages.js";
import { Icon } from "../controls/icon.js";
import { Trail } from "../controls/names.js";
import { copy, notifyFailure } from "../controls/notices.js";
import { Problem } from "../controls/question.js";
import { Switch } from "../controls/switch.js";
import { draftOf, drafts, draftsChanged } from "../drafts.js";
import { news, useAbout, useAnswer, useBeat, useChannel, usePast } from "../hooks.js";
import { ask, download } from "../host.js";
import { addressOf, leasePlace } from "../place.js";
import { useEditor, Value } from "../value.js";
import { counted, duration, plain } from "../words.js";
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
  const renew = (): void => setVersion((count) => count + 1);
  useChannel(news, ({ events, isWhole }) => {
    if (!isWhole || events.some(({ key }) => key === name)) renew();
  });
  const revision = usePast().past?.revision;
  const { answer, problem } = useAnswer("key", { key: name, ...(revision === undefined ? {} : { revision }) }, version);
  const editor = useEditor();
  return {
    answer: editor.isThere ? answer : undefined,
    problem: problem || editor.problem,
    version,
    renew,
    isPast: revision !== undefined,
  };
}

export function KeyPanel({ name, isNew }: PanelProps): JSX.Element {
  const { answer, problem, version, renew, isPast } = useKey(name);
  const canWrite = useAbout().canWrite && answer?.canWrite === true;
  const [, draw] = useState({});
  useChannel(draftsChanged, () => draw({}));
  const draft = canWrite ? drafts.get(name) : undefined;
  const edit = (value?: ShownValue): void => drafts.begin(name, draftOf(answer?.kv, value));
  const isAsked = useRef(isNew);
  useEffect(() => {
    if (answer === undefined) return;
    if (isAsked.current && canWrite && draft === undefined && answer.kv === undefined) edit();
    isAsked.current = false;
  }, [answer]);
  const kv = answer?.kv;
  return (
    <article>
      <div class="title">
        <Trail part={{ kind: "key", name }} />
        <Star part={{ kind: "key", name }} />
        {answer !== undefined && (
          <Tools name={name} answer={{ ...answer, canWrite }} isEditing={draft !== undefined} onEdit={edit} />
        )}
      </div>
      {kv !== undefined && <Facts kv={kv} />}
      <Problem text={problem} />
      {answer?.isStale === true && (
        <p class="caution">
          Possibly stale: read from one member, without a quorum. It is reloaded when the quorum returns.
        </p>
      )}
      {draft !== undefined && <EditPanel name={name} current={kv} onOutdated={renew} />}
      {draft === undefined && kv !== undefined && <ValueCard kv={kv} />}
      {draft === undefined && answer !== undefined && kv === undefined && (
        <p class="empty">This key {isPast ? "did" : "does"} not exist.</p>
      )}
      {answer !== undefined && (
        <HistoryPanel name={name} version={version} onTake={canWrite && draft === undefined ? edit : undefined} />
      )}
    </article>
  );
}

interface ToolsProps {
  readonly name: string;
  readonly answer: KeyAnswer;
  readonly isEditing: boolean;
  readonly onEdit: () => void;
}

function Tools({ name, answer: { kv, canWrite }, isEditing, onEdit }: ToolsProps): JSX.Element {
  const place = useRef<HTMLDivElement>(null);
  const wasEditing = useRef(isEditing);
  // Restore the focus, which was in the edit form that has just closed.
  useLayoutEffect(() => {
    if (wasEditing.current && !isEditing) place.current?.querySelector("button")?.focus();
    wasEditing.current = isEditing;
  }, [isEditing]);
  return (
    <div class="tools" ref={place}>
      {canWrite && !isEditing && (kv === undefined || kv.value.raw !== undefined) && (
        <button type="button" class="main" onClick={() => onEdit()}>
          {kv === undefined ? "Create" : "Edit"}
        </button>
      )}
      <PartActions
        part={{ kind: "key", name }}
        writes={canWrite ? "all" : "none"}
        isThere={kv !== undefined}
        revision={kv?.modRevision}
      />
    </div>
  );
}

function ValueCard({ kv: { key, value } }: { readonly kv: KeyView }): JSX.Element {
  const revision = usePast().past?.revision;
  const [way, setWay] = useState<"formatted" | "as stored">("formatted");
  const { about, text, raw, syntax } = value;
  return (
    <div class="card">
      <div class="caption">
        <span>{plain(about)}</span>
        {raw !== undefined && raw !== text && (
          <Switch label="Display format" ways={["formatted", "as stored"]} way={way} onWay={setWay} />
        )}
        <span class="tools">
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
            onClick={() => void ask("download", { key, revision }).then(download, notifyFailure)}
          >
            <Icon name="download" /> Download
          </button>
        </span>
      </div>
      <Value text={way === "formatted" ? text : (raw ?? text)} stored={raw} syntax={syntax} label="Value" />
    </div>
  );
}

function Facts({ kv }: { readonly kv: KeyView }): JSX.Element {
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
      {lease !== undefined && <Rest key={lease.id} name={kv.key} lease={lease} />}
    </p>
  );
}

const restMs = 2_000;

interface RestProps {
  readonly name: string;
  /** The lease at the time the key was read. */
  readonly lease: NonNullable<KeyView["lease"]>;
}

/** Shows the remaining TTL. It polls, because renewing a lease causes no event on the key. */
function Rest({ name, lease }: RestProps): JSX.Element {
  const { answer } = useAnswer("key", { key: name }, useBeat(restMs));
  const { ttl, id } = answer?.kv?.lease ?? lease;
  return (
    <span>
      {ttl !== undefined && (
        <>
          expires in <b>{duration(ttl)}</b>,{" "}
        </>
      )}
      with <a href={addressOf(leasePlace(id))}>lease {id}</a>
    </span>
  );
}
