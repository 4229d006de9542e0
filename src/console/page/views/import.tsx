/** The import dialog, which previews the result of importing a file and then writes its keys. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { Answer } from "../../messages.js";
import { useNameText } from "../controls/names.js";
import { notify } from "../controls/notices.js";
import { Question, Tick, useWork } from "../controls/question.js";
import { ask, Refusal } from "../host.js";
import { counted, number, plain, size } from "../words.js";

/** Maximum file size that fits in one API request. */
const fileBytesMax = 12_000_000;

interface ImportProps {
  /** Keys in the file that do not have this prefix are skipped. */
  readonly prefix: string;
  readonly onClose: () => void;
}

/** A file's content and the result of its dry run. */
interface Trial {
  readonly content: string;
  readonly outcome: Answer<"import">;
}

interface Wish {
  readonly file: File | undefined;
  readonly withLeases: boolean;
}

function useImport({ prefix, onClose }: ImportProps) {
  const [wish, setWish] = useState<Wish>({ file: undefined, withLeases: true });
  const [trial, setTrial] = useState<Trial>();
  const [overwrites, setOverwrites] = useState(false);
  const work = useWork();
  const preview = async ({ file, withLeases }: Wish): Promise<void> => {
    setWish({ file, withLeases });
    setTrial(undefined);
    setOverwrites(false);
    if (file === undefined) return;
    const content = await contentOf(file);
    setTrial({ content, outcome: await ask("import", { prefix, content, existing: "look", withLeases }) });
  };
  const act = async (): Promise<void> => {
    const asked = { prefix, content: trial?.content ?? "", withLeases: wish.withLeases };
    const done = await ask("import", { ...asked, existing: overwrites ? "overwrite" : "skip" });
    const left = done.conflicts === 0 ? "" : `, ${number(done.conflicts)} skipped`;
    notify({ text: `${counted(done.written + done.replaced, "key")} imported${left}.`, stays: true });
    onClose();
  };
  const change = (changed: Partial<Wish>): void => work.begin(() => preview({ ...wish, ...changed }));
  return { wish, change, outcome: trial?.outcome, overwrites, setOverwrites, work, act };
}

export function ImportQuestion({ prefix, onClose }: ImportProps): JSX.Element {
  const { wish, change, outcome, overwrites, setOverwrites, work, act } = useImport({ prefix, onClose });
  const { written = 0, conflicts = 0 } = outcome ?? {};
  const keys = written + (overwrites ? conflicts : 0);
  const words = `Import ${counted(keys, "key")}`;
  const deed = { words, look: "main", act: keys === 0 ? undefined : act, about: keys } as const;
  const where = useNameText()(prefix);
  return (
    <Question title={prefix === "" ? "Import keys" : `Import keys under ${where}`} {...{ deed, work, onClose }}>
      <label class="field">
        <span>
          An export file or <code>etcdctl get -w json</code> output
        </span>
        <input
          type="file"
          onClick={(event) => work.isBusy && event.preventDefault()}
          onChange={(event) => change({ file: event.currentTarget.files?.[0] })}
        />
      </label>
      <Tick isOn={wish.withLeases} onTick={(withLeases) => change({ withLeases })}>
        Include leases
      </Tick>
      {outcome !== undefined && <Outcome outcome={outcome} />}
      {conflicts > 0 && (
        <Tick isOn={overwrites} onTick={setOverwrites}>
          Overwrite keys that differ
        </Tick>
      )}
    </Question>
  );
}

/** Reads a file as base64. */
function contentOf(file: File): Promise<string> {
  return new Promise((resolve, reject) => {
    if (file.size > fileBytesMax)
      throw new Refusal(
        `The console can import files of up to ${size(fileBytesMax)}. Use litectl import for larger files.`,
      );
    const reader = new FileReader();
    reader.addEventListener("load", () => resolve((reader.result as string).replace(/^data:(?:[^,]*,)?/, "")));
    reader.addEventListener("error", () => reject(new Refusal(`Failed to read ${file.name}. Select the file again.`)));
    reader.readAsDataURL(file);
  });
}

function Outcome({ outcome }: Pick<Trial, "outcome">): JSX.Element {
  const { written, unchanged, conflicts, firstConflict = "", leftOut, remark } = outcome;
  return (
    <ul class="outcome" aria-live="polite">
      <li>
        <b>{number(written)}</b> new
      </li>
      <li>
        <b>{number(unchanged)}</b> unchanged
      </li>
      {conflicts > 0 && (
        <li>
          <b>{number(conflicts)}</b> existing with a different value or lease, such as {plain(firstConflict)}
        </li>
      )}
      {leftOut > 0 && (
        <li>
          <b>{number(leftOut)}</b> skipped: outside this prefix, or with an expired lease
        </li>
      )}
      {remark !== "" && <li>{plain(remark)}</li>}
    </ul>
  );
}
