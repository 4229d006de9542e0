/** The import dialog, which previews the result of importing a file and then writes its keys. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { ApiResponse } from "../../messages.js";
import { callApi, Refusal } from "../api-client.js";
import { Checkbox, ConfirmDialog, useWork } from "../controls/dialog.js";
import { useNameText } from "../controls/names.js";
import { notify } from "../controls/notices.js";
import { counted, number, printable, size } from "../format.js";

/** Maximum file size that fits in one API request. */
const fileBytesMax = 12_000_000;

interface ImportProps {
  /** Keys in the file that do not have this prefix are skipped. */
  readonly prefix: string;
  readonly onClose: () => void;
}

/** A file's content and the result of its dry run. */
interface DryRun {
  readonly content: string;
  readonly outcome: ApiResponse<"import">;
}

interface ImportForm {
  readonly file: File | undefined;
  readonly withLeases: boolean;
}

export function ImportDialog({ prefix, onClose }: ImportProps): JSX.Element {
  const [form, setForm] = useState<ImportForm>({ file: undefined, withLeases: true });
  const [dryRun, setDryRun] = useState<DryRun>();
  const [overwrites, setOverwrites] = useState(false);
  const work = useWork();
  const preview = async ({ file, withLeases }: ImportForm): Promise<void> => {
    setForm({ file, withLeases });
    setDryRun(undefined);
    setOverwrites(false);
    if (file === undefined) return;
    const content = await readAsBase64(file);
    setDryRun({ content, outcome: await callApi("import", { prefix, content, existing: "look", withLeases }) });
  };
  const act = async (): Promise<void> => {
    const request = { prefix, content: dryRun?.content ?? "", withLeases: form.withLeases };
    const done = await callApi("import", { ...request, existing: overwrites ? "overwrite" : "skip" });
    const skippedText = done.conflicts === 0 ? "" : `, ${number(done.conflicts)} skipped`;
    notify({ text: `${counted(done.written + done.replaced, "key")} imported${skippedText}.`, stays: true });
    onClose();
  };
  const change = (changed: Partial<ImportForm>): void => work.begin(() => preview({ ...form, ...changed }));
  const outcome = dryRun?.outcome;
  const { written = 0, conflicts = 0 } = outcome ?? {};
  const keys = written + (overwrites ? conflicts : 0);
  const words = `Import ${counted(keys, "key")}`;
  const action = { words, variant: "main", act: keys === 0 ? undefined : act, about: keys } as const;
  const where = useNameText()(prefix);
  return (
    <ConfirmDialog title={prefix === "" ? "Import keys" : `Import keys under ${where}`} {...{ action, work, onClose }}>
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
      <Checkbox isOn={form.withLeases} onToggle={(withLeases) => change({ withLeases })}>
        Include leases
      </Checkbox>
      {outcome !== undefined && <Outcome outcome={outcome} />}
      {conflicts > 0 && (
        <Checkbox isOn={overwrites} onToggle={setOverwrites}>
          Overwrite keys that differ
        </Checkbox>
      )}
    </ConfirmDialog>
  );
}

/** Reads a file as base64. */
function readAsBase64(file: File): Promise<string> {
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

function Outcome({ outcome }: Pick<DryRun, "outcome">): JSX.Element {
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
          <b>{number(conflicts)}</b> already in the store with a different value or lease, such as{" "}
          {printable(firstConflict)}
        </li>
      )}
      {leftOut > 0 && (
        <li>
          <b>{number(leftOut)}</b> skipped, because the key is outside this prefix or its lease has expired
        </li>
      )}
      {remark !== "" && <li>{printable(remark)}</li>}
    </ul>
  );
}
