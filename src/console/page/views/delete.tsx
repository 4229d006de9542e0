/** Deletes keys and prefixes, after saying which keys these are. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { Chosen, Count } from "../../messages.js";
import { useNameText } from "../controls/names.js";
import { notifyDone } from "../controls/notices.js";
import { NameField, Question, useWork } from "../controls/question.js";
import { useAbout, useAnswer } from "../hooks.js";
import { ask } from "../host.js";
import { counted, number, plain } from "../words.js";

/** For more keys, a click is not enough. */
const unaskedMax = 100;

interface DeleteProps extends Chosen {
  /** The prefix that they are in, or that they are. */
  readonly within: string;
  /** Of a single key, as it is shown. */
  readonly revision?: number | undefined;
  readonly onClose: () => void;
  readonly onDone?: () => void;
}

export function DeleteQuestion({ parts, within, revision, onClose, onDone }: DeleteProps): JSX.Element {
  // What somebody writes while the question is open was not seen, until the question has said so.
  const [{ round, seen, refusal }, setTry] = useState({ round: 0, seen: revision, refusal: "" });
  const { answer: count, problem } = useAnswer("count", { parts }, round);
  const [typed, setTyped] = useState("");
  const { place } = useAbout();
  const word = within === "" ? place : plain(within);
  const { keys = 0 } = count ?? {};
  const remove = async (guard: { readonly revision: number } | { readonly force: true }): Promise<void> => {
    const done = await ask("delete", { parts, ...guard });
    if (done.keys > 0) notifyDone(`Deleted: ${deletedText(parts, within, done.keys)}.`, done.steps);
    if (done.kind === "done") {
      onClose();
      return onDone?.();
    }
    const outcome = `Something was written there meanwhile, so ${done.keys === 0 ? "nothing" : "not all"} was deleted.`;
    setTry({ round: round + 1, seen: undefined, refusal: `${outcome} This is what is there now.` });
  };
  const isReady = keys > 0 && (keys <= unaskedMax || typed === word);
  const about = `${round} ${count?.revision}`;
  const act = (): Promise<void> => remove({ revision: seen ?? count?.revision ?? 0 });
  // A key that is rewritten all the time, such as a heartbeat, fails every guarded delete.
  const anyway = {
    words: "Delete anyway",
    warning:
      "If the writes continue, you can delete without this check. That includes keys and values that you have not seen.",
    act: isReady ? () => remove({ force: true }) : undefined,
  };
  const deed = { words: "Delete", look: "danger", act: isReady ? act : undefined, about } as const;
  return (
    <Question
      title={titleOf(count)}
      deed={deed}
      work={useWork()}
      objection={problem || refusal}
      override={round > 0 && keys > 0 ? anyway : undefined}
      onClose={onClose}
    >
      {count !== undefined && keys > 0 && <FirstNames count={count} />}
      {keys > unaskedMax && (
        <NameField text={typed} onText={setTyped}>
          Type <code>{word}</code> to go on
        </NameField>
      )}
    </Question>
  );
}

function titleOf(count: Count | undefined): string {
  if (count === undefined) return "Counting the keys …";
  return count.keys === 0 ? "There is nothing to delete" : `Delete ${counted(count.keys, "key")}?`;
}

function deletedText([first, second]: Chosen["parts"], within: string, keys: number): string {
  if (first?.kind === "key" && second === undefined) return plain(first.name);
  return within === "" ? counted(keys, "key") : `${counted(keys, "key")} below ${plain(within)}`;
}

function FirstNames({ count: { keys, first } }: { readonly count: Count }): JSX.Element {
  const nameText = useNameText();
  return (
    <>
      <ul class="names">
        {first.map((name) => (
          <li key={name}>{nameText(name)}</li>
        ))}
        {keys > first.length && <li class="note">and {number(keys - first.length)} more</li>}
      </ul>
      <p class="note">
        Until the history is compacted, Undo brings keys back, except locks and keys whose lease has ended.
      </p>
    </>
  );
}
