/** Writes the keys of a file, after saying what would become of them. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { Answer } from "../../messages.js";
import { useNameText } from "../controls/names.js";
import { notify } from "../controls/notices.js";
import { Question, Tick, useWork } from "../controls/question.js";
import { ask, Refusal } from "../host.js";
import { counted, number, plain, size } from "../words.js";

/** What the console takes in one question. */
const fileBytesMax = 12_000_000;

interface ImportProps {
  /** Other keys of the file are left out. */
  readonly prefix: string;
  readonly onClose: () => void;
}

/** A file, and what would become of its keys. */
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
  const look = async ({ file, withLeases }: Wish): Promise<void> => {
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
    const left = done.conflicts === 0 ? "" : `, ${number(done.conflicts)} left alone`;
    notify({ text: `${counted(done.written + done.replaced, "key")} imported${left}.`, stays: true });
    onClose();
  };
  const change = (changed: Partial<Wish>): void => work.begin(() => look({ ...wish, ...changed }));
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
    <Question title={prefix === "" ? "Import keys" : `Import keys below ${where}`} {...{ deed, work, onClose }}>
      <label class="field">
        <span>
          An export, or what <code>etcdctl get -w json</code> has printed
        </span>
        <input
          type="file"
          onClick={(event) => work.isBusy && event.preventDefault()}
          onChange={(event) => change({ file: event.currentTarget.files?.[0] })}
        />
      </label>
      <Tick isOn={wish.withLeases} onTick={(withLeases) => change({ withLeases })}>
        With their leases
      </Tick>
      {outcome !== undefined && <Outcome outcome={outcome} />}
      {conflicts > 0 && (
        <Tick isOn={overwrites} onTick={setOverwrites}>
          Overwrite those that differ
        </Tick>
      )}
    </Question>
  );
}

/** In base64. */
function contentOf(file: File): Promise<string> {
  return new Promise((resolve, reject) => {
    if (file.size > fileBytesMax)
      throw new Refusal(`The page takes files of up to ${size(fileBytesMax)}; litectl import takes any.`);
    const reader = new FileReader();
    reader.addEventListener("load", () => resolve((reader.result as string).replace(/^data:(?:[^,]*,)?/, "")));
    reader.addEventListener("error", () => reject(new Refusal(`${file.name} cannot be read: choose it again.`)));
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
        <b>{number(unchanged)}</b> there already
      </li>
      {conflicts > 0 && (
        <li>
          <b>{number(conflicts)}</b> there with another value or lease, such as {plain(firstConflict)}
        </li>
      )}
      {leftOut > 0 && (
        <li>
          <b>{number(leftOut)}</b> left out: not below this prefix, or their leases had ended
        </li>
      )}
      {remark !== "" && <li>{plain(remark)}</li>}
    </ul>
  );
}
