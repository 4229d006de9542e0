/**
 * The flags that were set on the command line, in the environment or in a config file. Records each flag's value and spelling. The spelling
 * is the name that the user wrote, which may have etcd 3.5's `experimental-` prefix.
 */
import { withDefaults } from "../../serving/flags.js";
import { findGateByExperimentalFlag } from "./feature-gates.js";
import { BadValue, parseWritten, type ServerFlag, toggle } from "./flag-types.js";
import { type FlagName, type FlagValues, findFlagByExperimentalName, flags, isFlagName } from "./flags.js";

/** An invalid configuration. As in etcd, `exitCode` is 2 for an invalid command line, and 1 otherwise. */
export class ConfigError extends Error {
  override readonly name = "ConfigError";
  /** Marks the error as expected, so that it is logged without a stack trace. */
  readonly reason = "config";
  readonly exitCode: 1 | 2;

  constructor(message: string, exitCode: 1 | 2 = 1) {
    super(message);
    this.exitCode = exitCode;
  }
}

/** The setting that a flag name refers to. This is normally a flag, but some boolean flags of etcd 3.5 map to a feature gate. */
export type Target =
  | { readonly kind: "flag"; readonly flag: FlagName; readonly spelling: string }
  | { readonly kind: "gate"; readonly gate: string; readonly spelling: string };

/** Looks up a flag name (without dashes). Returns undefined for an unknown flag. */
export function findTarget(spelling: string): Target | undefined {
  if (isFlagName(spelling)) return { kind: "flag", flag: spelling, spelling };
  const flag = findFlagByExperimentalName(spelling);
  if (flag !== undefined) return { kind: "flag", flag, spelling };
  const gate = findGateByExperimentalFlag(spelling);
  return gate === undefined ? undefined : { kind: "gate", gate, spelling };
}

/** Whether the target is a boolean flag, which needs no value (`--pre-vote`). */
export function isSwitch(target: Target): boolean {
  return target.kind === "gate" || flags[target.flag].argument === undefined;
}

/** A flag from the command line, without its dashes. */
export interface CommandArgument {
  readonly name: string;
  readonly value: string;
}

const gateSwitch = toggle(false, "");

function parseFileValue<Value>(flag: ServerFlag<Value>, value: unknown): Value {
  return flag.fromFile === undefined ? parseWritten([value], (word) => flag.parse(word)) : flag.fromFile(value);
}

/** The flags that were set. All other flags have their defaults. */
export class Settings {
  /**
   * Where the settings came from. Validation differs in one rule: as a flag, `listen-client-urls` requires `advertise-client-urls`, but in
   * a file it does not.
   */
  readonly source: "flags" | "file";
  private readonly given = new Map<FlagName, unknown>();
  private readonly spellings = new Map<FlagName, string>();
  /** The gates that were set by their own flags. They override `--feature-gates`, whatever the order. */
  private readonly gates = new Map<string, boolean>();
  private readonly words: CommandArgument[] = [];

  constructor(source: "flags" | "file" = "flags") {
    this.source = source;
  }

  /** Sets a flag from a string. Throws {@link BadValue}, or {@link ConfigError} if the flag is set under two spellings. */
  setText(target: Target, text: string): void {
    if (target.kind === "gate") this.setGate(target, gateSwitch.parse(text));
    else this.set(target, flags[target.flag].parse(text));
  }

  /** Sets a flag from a config file value. Throws the same errors as {@link setText}. */
  setFileValue(target: Target, value: unknown): void {
    if (target.kind === "gate") this.setGate(target, parseFileValue(gateSwitch, value));
    else this.set(target, parseFileValue<unknown>(flags[target.flag], value));
  }

  isSet(flag: FlagName): boolean {
    return this.given.has(flag);
  }

  /** Records a command-line flag for {@link commandArguments}. */
  recordArgument(word: CommandArgument): void {
    this.words.push(word);
  }

  /** Returns the command-line flags in order, with their unparsed values. */
  commandArguments(): readonly CommandArgument[] {
    return this.words;
  }

  /** Returns the flags that were set, with the spelling used for each. */
  spelled(): ReadonlyMap<FlagName, string> {
    return this.spellings;
  }

  values(): FlagValues {
    const values = withDefaults(flags, this.given);
    return { ...values, "feature-gates": new Map([...values["feature-gates"], ...this.gates]) };
  }

  private set(target: Target & { kind: "flag" }, value: unknown): void {
    const before = this.spellings.get(target.flag);
    if (before !== undefined && before !== target.spelling && target.flag !== "feature-gates") {
      throw new ConfigError(`--${before} and --${target.spelling} are the same flag; set only one of them`);
    }
    this.given.set(target.flag, value);
    this.spellings.set(target.flag, target.spelling);
  }

  private setGate(target: Target & { kind: "gate" }, on: boolean): void {
    this.gates.set(target.gate, on);
    this.spellings.set("feature-gates", target.spelling);
  }
}

/**
 * Runs `work`, and converts a BadValue to a ConfigError. The error message starts with `subject`, which names the flag, variable or key
 * being parsed.
 */
export function withErrorPrefix<T>(subject: string, exitCode: 1 | 2, work: () => T): T {
  try {
    return work();
  } catch (error) {
    if (error instanceof BadValue) throw new ConfigError(`${subject} ${error.message}`, exitCode);
    throw error;
  }
}
