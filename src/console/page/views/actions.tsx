/** The action menus for a key, a prefix and a multiple selection. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { Part } from "../../../base/key-parts.js";
import type { Chosen, Rights } from "../../messages.js";
import { Icon } from "../controls/icon.js";
import { type Item, Menu } from "../controls/menu.js";
import { copy, notify, notifyFailure } from "../controls/notices.js";
import { useAbout, usePast } from "../hooks.js";
import { ask, download } from "../host.js";
import { addressOf, pageOf, partPlace } from "../place.js";
import { number } from "../words.js";
import { DeleteQuestion } from "./delete.js";
import { ImportQuestion } from "./import.js";
import { RelocateQuestion } from "./relocate.js";

/** Copies the names to the clipboard, one per line. */
export function copyNames(names: readonly string[]): void {
  const text = names.join("\n");
  if (/\p{Surrogate}/u.test(text))
    notify({ text: "A name that is not valid UTF-8 cannot be copied. Use Export instead." });
  else copy(text, names.length === 1 ? "The name" : "The list of names");
}

function useExport(parts: readonly Part[]): Item {
  const revision = usePast().past?.revision;
  return { label: "Export", act: () => void ask("export", { parts, revision }).then(download, notifyFailure) };
}

interface PartProps extends Rights {
  readonly part: Part;
  readonly isThere: boolean;
  /** The mod revision of the displayed key. */
  readonly revision?: number | undefined;
}

export function PartActions({ part, writes, isThere, revision }: PartProps): JSX.Element {
  const { canWrite, context, linkBase } = useAbout();
  const [asked, setAsked] = useState<"copy" | "move" | "import" | "delete">();
  const onClose = (): void => setAsked(undefined);
  const [isPrefix, isNamed] = [part.kind === "prefix", part.name !== ""];
  const exporting = useExport([part]);
  const items: readonly (Item | false)[] = [
    isPrefix && isNamed && { label: "Copy name", act: () => copyNames([part.name]) },
    { label: "Copy link", act: () => copy(pageOf(context, linkBase) + addressOf(partPlace(part)), "The link") },
    isThere && exporting,
    isPrefix && writes !== "none" && { label: "Import …", act: () => setAsked("import") },
    isThere && isNamed && canWrite && { label: "Copy to …", act: () => setAsked("copy") },
    isThere && isNamed && writes === "all" && { label: "Rename …", act: () => setAsked("move") },
    isThere &&
      writes === "all" && {
        label: isPrefix ? "Delete all …" : "Delete …",
        act: () => setAsked("delete"),
        isDangerous: true,
      },
  ];
  return (
    <>
      <Menu label="More" look="sign" items={items.filter((item) => item !== false)}>
        <Icon name="more" />
      </Menu>
      {asked === "delete" && <DeleteQuestion parts={[part]} within={part.name} revision={revision} onClose={onClose} />}
      {asked === "import" && <ImportQuestion prefix={part.name} onClose={onClose} />}
      {(asked === "copy" || asked === "move") && <RelocateQuestion kind={asked} from={part} onClose={onClose} />}
    </>
  );
}

interface SelectionProps extends Chosen {
  readonly prefix: string;
  readonly canWrite: boolean;
  readonly onDone: () => void;
}

export function SelectionActions({ prefix, parts, canWrite, onDone }: SelectionProps): JSX.Element {
  const [isAsked, setAsked] = useState(false);
  const items: readonly Item[] = [
    { label: "Copy names", act: () => copyNames(parts.map(({ name }) => name)) },
    useExport(parts),
    { label: "Select none", act: onDone },
    ...(canWrite ? [{ label: "Delete …", act: () => setAsked(true), isDangerous: true }] : []),
  ];
  if (parts.length === 0) return <></>;
  const label = `${number(parts.length)} selected`;
  return (
    <>
      <Menu label={label} look="words" items={items}>
        {label} <Icon name="down" />
      </Menu>
      {isAsked && <DeleteQuestion parts={parts} within={prefix} onClose={() => setAsked(false)} onDone={onDone} />}
    </>
  );
}
