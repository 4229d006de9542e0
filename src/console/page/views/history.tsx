/**
 * The history of a key, newest first. Each revision shows its diff and the other keys that it changed. The user can also compare any two
 * revisions.
 */
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import type { Change, DisplayValue, History } from "../../messages.js";
import { ErrorMessage } from "../controls/dialog.js";
import { Icon } from "../controls/icon.js";
import { KeyLink } from "../controls/names.js";
import { counted, formatTime, number, printable, size } from "../format.js";
import { useFreezeOnHover, usePast, useRequest } from "../hooks.js";
import { MaskedBlock, MaskedText } from "../secrets.js";
import { Difference, Value } from "../value.js";

interface HistoryProps {
  readonly name: string;
  readonly version: number;
  /** Opens an older value in the editor. Undefined if editing is not possible. */
  readonly onTake: ((value: DisplayValue) => void) | undefined;
}

export function HistoryPanel({ name, version, onTake }: HistoryProps): JSX.Element {
  const { response, problem } = useRequest("history", { key: name }, version);
  const { shown = response, pointer, release } = useFreezeOnHover(response);
  // The list is frozen while the pointer is over it. Unfreeze it when editing starts or ends, since the layout shifts anyway.
  useEffect(release, [onTake === undefined, response === undefined]);
  const { changes = [], older = 0, compacted } = shown ?? {};
  const waiting = response?.changes.filter(({ revision }) => revision > (changes[0]?.revision ?? 0)).length ?? 0;
  if (changes.length === 0 && compacted === undefined && problem === "") return <></>;
  return (
    <section aria-label="History">
      <div class="toolbar">
        <h2>History</h2>
        <span class="note">
          {waiting > 0 ? waitingText(waiting) : changes.length > 1 && "Select two revisions to compare them"}
        </span>
      </div>
      <ErrorMessage text={problem} />
      <ol class="card history" {...pointer}>
        <Entries name={name} changes={changes} newest={response?.changes[0]?.revision} onTake={onTake} />
      </ol>
      {older > 0 && <p class="note">and {counted(older, "older change")}</p>}
      {compacted !== undefined && <p class="note">History was compacted at r{compacted}.</p>}
    </section>
  );
}

type EntriesProps = Pick<HistoryProps, "name" | "onTake"> &
  Pick<History, "changes"> & { readonly newest: number | undefined };

function Entries({ name, changes, newest, onTake }: EntriesProps): JSX.Element {
  const [opened, setOpened] = useState<number>();
  /** The last two revisions that the user selected, in the order of selection. */
  const [ticked, setTicked] = useState<readonly number[]>([]);
  const tick = (revision: number): void => {
    setTicked(ticked.includes(revision) ? ticked.filter((one) => one !== revision) : [...ticked.slice(-1), revision]);
  };
  return (
    <>
      {changes.map((change) => {
        const { revision } = change;
        const isNewest = revision === newest;
        return (
          <li key={revision}>
            <Entry
              name={name}
              change={change}
              isOpen={opened === revision}
              isTicked={ticked.includes(revision)}
              onToggle={() => tick(revision)}
              onOpen={() => setOpened(opened === revision ? undefined : revision)}
            />
            {ticked[1] === revision && <Comparison name={name} revisions={ticked} />}
            {opened === revision && <ChangePanel name={name} change={change} onTake={isNewest ? undefined : onTake} />}
          </li>
        );
      })}
    </>
  );
}

/** Returns the hint for a list that is frozen while the pointer is over it. */
export function waitingText(count: number): string {
  return `${number(count)} more will appear when the pointer leaves the list`;
}

interface EntryProps {
  readonly name: string;
  readonly change: History["changes"][number];
  readonly isOpen: boolean;
  readonly isTicked: boolean;
  readonly onOpen: () => void;
  readonly onToggle: () => void;
}

function Entry({ name, change, isOpen, isTicked, onOpen, onToggle }: EntryProps): JSX.Element {
  const { kind, revision, bytes, summary, isSecret, timeMs, doubt, author } = change;
  return (
    <div class="entry">
      <label>
        <input type="checkbox" aria-label={`Compare r${revision}`} checked={isTicked} onChange={onToggle} />
      </label>
      <button type="button" aria-expanded={isOpen} onClick={onOpen}>
        <span>
          {timeMs !== undefined && (
            <span class="faint" title={[formatTime(timeMs), doubt].join(" ").trim()}>
              {formatTime(timeMs, "minute") + (doubt === undefined ? "" : "?")} ·{" "}
            </span>
          )}
          {author !== undefined && `${printable(author)} · `}
          <span class={summary === undefined ? kind : "summary"}>
            <MaskedText name={name} isSecret={isSecret} isInControl>
              {printable(summary ?? kind)}
            </MaskedText>
          </span>
          <span class="faint"> · r{revision}</span>
        </span>
        <span class="size">{kind === "deleted" ? "" : size(bytes)}</span>
        <Icon name={isOpen ? "down" : "right"} />
      </button>
    </div>
  );
}

function Comparison({
  name,
  revisions,
}: {
  readonly name: string;
  readonly revisions: readonly number[];
}): JSX.Element {
  const [from, to] = [Math.min(...revisions), Math.max(...revisions)];
  const before = useRequest("change", { key: name, revision: from });
  const after = useRequest("change", { key: name, revision: to });
  return (
    <div class="change" role="group" aria-label={`r${from} and r${to}`}>
      <ErrorMessage text={before.problem || after.problem} />
      {before.response !== undefined && after.response !== undefined && (
        <MaskedBlock name={name} isSecret={before.response.value?.isSecret ?? after.response.value?.isSecret}>
          <Difference
            before={{ label: `r${from}`, value: before.response.value }}
            after={{ label: `r${to}`, value: after.response.value }}
          />
        </MaskedBlock>
      )}
    </div>
  );
}

type ChangeProps = Pick<HistoryProps, "name" | "onTake"> & Pick<EntryProps, "change">;

function ChangePanel({ name, change: { revision }, onTake }: ChangeProps): JSX.Element {
  const { response, problem } = useRequest("change", { key: name, revision });
  const { setPastView } = usePast();
  if (response === undefined)
    return <div class="change">{problem === "" ? <p class="note">Loading …</p> : <ErrorMessage text={problem} />}</div>;
  const { before, value, others } = response;
  return (
    <div class="change">
      <MaskedBlock name={name} isSecret={before?.isSecret ?? value?.isSecret}>
        {before !== undefined && (
          <Difference before={{ label: "Before", value: before }} after={{ label: `r${revision}`, value }} />
        )}
        {before === undefined && value !== undefined && (
          <div class="card">
            <Value text={value.text} stored={value.raw} syntax={value.syntax} label={`Value at r${revision}`} />
          </div>
        )}
      </MaskedBlock>
      <Others others={others} />
      <p class="tools">
        {onTake !== undefined && value?.raw !== undefined && (
          <button type="button" onClick={() => onTake(value)}>
            Restore this value …
          </button>
        )}
        <button type="button" onClick={() => setPastView({ revision: revision - 1 })}>
          View all keys before this change
        </button>
      </p>
    </div>
  );
}

const othersMax = 50;

function Others({ others }: Pick<Change, "others">): JSX.Element {
  if (others.length === 0) return <p class="note">No other keys changed in this revision.</p>;
  return (
    <p class="note others">
      Also in this revision:
      {others.slice(0, othersMax).map(({ key, kind }) => (
        <span key={key}>
          <KeyLink name={key} /> {kind}
        </span>
      ))}
      {others.length > othersMax && `and ${number(others.length - othersMax)} more`}
    </p>
  );
}
