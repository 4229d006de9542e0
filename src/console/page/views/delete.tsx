/** The delete dialog, which lists the affected keys and asks for confirmation. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { Chosen, Count } from "../../messages.js";
import { useNameText } from "../controls/names.js";
import { notifyDone } from "../controls/notices.js";
import { NameField, Question, useWork } from "../controls/question.js";
import { useAbout, useAnswer } from "../hooks.js";
import { ask } from "../host.js";
import { counted, number, plain } from "../words.js";

/** To delete more keys than this, the user must type the prefix or the cluster name. */
const unaskedMax = 100;

interface DeleteProps extends Chosen {
  /** The prefix that contains the selection, or the selected key or prefix itself. */
  readonly within: string;
  /** For a single key, the mod revision that is displayed. */
  readonly revision?: number | undefined;
  readonly onClose: () => void;
  readonly onDone?: () => void;
}

export function DeleteQuestion({ parts, within, revision, onClose, onDone }: DeleteProps): JSX.Element {
  // A write that happens while the dialog is open makes the delete fail. The dialog then shows the new state for another attempt.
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
    const outcome = `The keys were modified in the meantime, so ${done.keys === 0 ? "nothing" : "not everything"} was deleted.`;
    setTry({ round: round + 1, seen: undefined, refusal: `${outcome} The dialog now shows the current keys.` });
  };
  const isReady = keys > 0 && (keys <= unaskedMax || typed === word);
  const about = `${round} ${count?.revision}`;
  const act = (): Promise<void> => remove({ revision: seen ?? count?.revision ?? 0 });
  // A key that is rewritten constantly, such as a heartbeat, makes every conditional delete fail.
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
          Type <code>{word}</code> to confirm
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
  return within === "" ? counted(keys, "key") : `${counted(keys, "key")} under ${plain(within)}`;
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
        Undo can restore the keys until the history is compacted, except for locks and keys whose lease has expired.
      </p>
    </>
  );
}
