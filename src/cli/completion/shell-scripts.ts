/**
 * The scripts that `completion SHELL` prints. The scripts contain no list of commands. Each script passes the words up to the cursor to
 * `__complete` and shows the result. The words are passed literally; nothing in the line is evaluated.
 */

import { shells } from "./argument-kinds.js";
import { remarkPrefix } from "./complete.js";

type Shell = (typeof shells)[number];

/** The program that a script completes. */
interface Program {
  /** The program's name on the command line, such as `litectl`. */
  readonly name: string;
  /** The litectl subcommand that `name` stands for, such as `["utl"]` for etcdutl. Empty for litectl itself. */
  readonly prefix: readonly string[];
}

/** A script, or the error message for invalid arguments. */
type ScriptResult =
  | { readonly kind: "script"; readonly text: string }
  | { readonly kind: "refused"; readonly message: string };

/** Returns the script for the arguments of `completion`. `called` is the program name to show in the error message for an unknown shell. */
export function scriptFor(args: readonly string[], program: Program, called: "etcdctl" | "etcdutl"): ScriptResult {
  if (args.length !== 1) return { kind: "refused", message: `accepts 1 arg(s), received ${args.length}` };
  const shell = shells.find((known) => known === args[0]);
  if (shell === undefined) {
    return { kind: "refused", message: `invalid argument "${args[0]}" for "${called} completion"` };
  }
  return { kind: "script", text: scripts[shell](program) };
}

const scripts: Readonly<Record<Shell, (program: Program) => string>> = { bash, zsh, fish, powershell };

function call(helper: string, { prefix }: Program): string {
  return ["litectl", helper, ...prefix].join(" ");
}

function bash(program: Program): string {
  const { name } = program;
  return `# bash completion for ${name}. Load it with: source <(litectl ${[...program.prefix, "completion bash"].join(" ")})
${bashSplit(name)}
${bashEscape(name)}
__${name}_complete() {
  local REPLY line=\${COMP_LINE:0:COMP_POINT} quote opening kept current word out directive remark=""
  local -a words
  COMPREPLY=()
  # Readline replaces only $2: the text after an open quote, or after the last character of COMP_WORDBREAKS.
  __${name}_split "\${line%"$2"}"
  kept=\${words[\${#words[@]} - 1]} opening=$quote
  __${name}_split "$line"
  current=\${words[\${#words[@]} - 1]}
  out=$(${call("__completeNoDesc", program)} "\${words[@]:1}" 2>/dev/null) || return
  directive=\${out##*:}
  while IFS= read -r word; do
    if [[ $word == "${remarkPrefix}"* ]]; then remark=\${word#"${remarkPrefix}"}; continue; fi
    [[ -n $word && $word == "$current"* ]] || continue
    __${name}_escape "\${word#"$kept"}" "$opening"
    COMPREPLY+=("$REPLY")
  done <<<"\${out%:*}"
  if ((directive & 16)); then compopt +o default -o dirnames 2>/dev/null
  elif ((directive & 4)); then compopt +o default 2>/dev/null; fi
  if ((directive & 2)); then compopt -o nospace 2>/dev/null; fi
  if ((directive & 32)); then compopt -o nosort 2>/dev/null; fi
  # Print the remark, then redraw the prompt and the line being typed.
  if [[ -n $remark ]]; then printf '\\n%s\\n%s%s' "$remark" "$(__${name}_prompt 2>/dev/null)" "$COMP_LINE"; fi
  return 0
}
# Since bash 4.4 a prompt can be shown as it appears.
__${name}_prompt() { printf %s "\${PS1@P}"; }
complete -o default -F __${name}_complete ${name}
${bashAlias(program)}`;
}

/**
 * Returns the bash function that splits a line into words. COMP_WORDS is not suitable: it also splits at `=`, `:` and `@`, and does not
 * show which quote is open.
 */
function bashSplit(name: string): string {
  return `# Splits $1 into the unquoted "words", without evaluating anything, and sets "quote" to the quote left open.
__${name}_split() {
  local rest=$1 next word="" started=""
  words=() quote=""
  while [[ -n $rest ]]; do
    next=\${rest:0:1} rest=\${rest:1}
    case $quote:$next in
      :[[:space:]]) if [[ -n $started ]]; then words+=("$word"); fi; word="" started=""; continue ;;
      :\\\\ | \\$\\':\\\\) word+=\${rest:0:1} rest=\${rest:1} ;;
      \\":\\\\) if [[ -z $rest || $rest == [\\$\\\`\\"\\\\]* ]]; then next=\${rest:0:1} rest=\${rest:1}; fi; word+=$next ;;
      :\\$) if [[ $rest == \\'* ]]; then quote=\\$\\' rest=\${rest:1}; else word+=$next; fi ;;
      :\\' | :\\") quote=$next ;;
      \\':\\' | \\":\\" | \\$\\':\\') quote="" ;;
      *) word+=$next ;;
    esac
    started=yes
  done
  words+=("$word")
}`;
}

/**
 * Returns the bash function that escapes a candidate. Escaping is needed because Readline inserts candidates verbatim. If a character
 * cannot be escaped inside the open quote, the function closes the quote before that character and reopens it afterwards.
 */
function bashEscape(name: string): string {
  return `# Sets REPLY to $1, escaped for insertion after the open quote $2, which may be empty.
__${name}_escape() {
  local rest=$1 quote=$2 close=\${2#\\$} next
  REPLY=""
  while [[ -n $rest ]]; do
    next=\${rest%%[[:punct:] ]*}
    if [[ -n $next ]]; then REPLY+=$next rest=\${rest:\${#next}}; continue; fi
    next=\${rest:0:1} rest=\${rest:1}
    case $quote:$next in
      *\\':\\' | \\":!) next=$close\\\\$next$quote ;;
      \\":[\\"\\$\\\`\\\\] | \\$\\':\\\\) next=\\\\$next ;;
      :[][\\ \\!\\"\\#\\$\\&\\'\\(\\)\\*\\;\\<\\>\\?\\\\\\^\\\`\\{\\|\\}\\~]) next=\\\\$next ;;
    esac
    REPLY+=$next
  done
  [[ -n $close ]] || return 0
  # Readline merges a leading quote with the open one, and does not close the quote after a trailing one.
  if [[ $REPLY == *"$close" ]]; then REPLY+=$close; fi
  if [[ $REPLY == "$close"* ]]; then REPLY=$close$REPLY; fi
}`;
}

/**
 * Returns the script line that also registers completion for `etcdctl`, if `etcdctl` is an alias of this program. Bash does not expand
 * aliases when it looks up a completion.
 */
function bashAlias({ name, prefix }: Program): string {
  if (prefix.length > 0) return "";
  return `if [[ $(alias etcdctl 2>/dev/null) == *${name}* ]]; then complete -o default -F __${name}_complete etcdctl; fi\n`;
}

function zsh(program: Program): string {
  const { name } = program;
  return `#compdef ${name}
# zsh completion for ${name}. Load it with: source <(litectl ${[...program.prefix, "completion zsh"].join(" ")})
# after compinit, or keep it as _${name} in a folder of $fpath.
_${name}() {
  local out directive line
  local -a typed candidates shown order space
  # PREFIX does not include an open quote, which decides what its backslashes mean. compadd escapes the candidates for that quote.
  local quote=\${compstate[quote]#\\\`}
  local current=$quote$PREFIX\${quote#\\$}
  typed=("\${(@Q)words[2,CURRENT-1]}" "\${(Q)current}")
  out=$(${call("__complete", program)} "\${typed[@]}" 2>/dev/null) || return 1
  directive=\${out##*:}
  for line in "\${(@f)\${out%:*}}"; do
    [[ -n $line ]] || continue
    if [[ $line == "${remarkPrefix}"* ]]; then compadd -x "\${line#"${remarkPrefix}"}"; return 0; fi
    candidates+=("\${line%%$'\\t'*}")
    shown+=("\${line/$'\\t'/  -- }")
  done
  if ((directive & 2)); then space=(-S ''); fi
  if ((directive & 32)); then order=(-V ${name}); fi
  if ((\${#candidates})); then
    compadd -l "\${space[@]}" "\${order[@]}" -d shown -a candidates
  elif ((directive & 16)); then
    _files -/
  elif ! ((directive & 4)); then
    _files
  fi
}
if [[ \${funcstack[1]} == _${name} ]]; then
  _${name} "$@"
else
  compdef _${name} ${name}
fi
`;
}

function fish(program: Program): string {
  const { name } = program;
  return `# fish completion for ${name}. Load it with: litectl ${[...program.prefix, "completion fish"].join(" ")} | source
function __${name}_complete
    set -l typed (commandline -opc)
    set -l current (commandline -ct | string unescape)
    set -l lines (${call("__complete", program)} $typed[2..-1] "$current" 2>/dev/null)
    test (count $lines) -gt 0; or return
    set -l directive (string replace : '' -- $lines[-1])
    set -e lines[-1]
    if string match -q -- '${remarkPrefix}*' $lines[-1]
        printf '\\n%s\\n' (string replace -- '${remarkPrefix}' '' $lines[-1]) >&2
        commandline -f repaint
        return
    end
    if test (count $lines) -gt 0
        printf '%s\\n' $lines
    else if test (math "bitand($directive, 16)") -ne 0
        __fish_complete_directories "$current"
    else if test (math "bitand($directive, 4)") -eq 0
        __fish_complete_path "$current"
    end
end
complete -c ${name} -e
complete -c ${name} -f -k -a '(__${name}_complete)'
`;
}

function powershell(program: Program): string {
  const { name } = program;
  return `# PowerShell completion for ${name}. Load it with:
#   litectl ${[...program.prefix, "completion powershell"].join(" ")} | Out-String | Invoke-Expression
Register-ArgumentCompleter -Native -CommandName '${name}' -ScriptBlock {
    param($wordToComplete, $commandAst, $cursorPosition)
    $typed = @()
    foreach ($element in ($commandAst.CommandElements | Select-Object -Skip 1)) {
        if ($element.Extent.StartOffset -ge $cursorPosition) { break }
        if ($element -is [System.Management.Automation.Language.StringConstantExpressionAst]) { $typed += $element.Value }
        else { $typed += $element.Extent.Text }
    }
    # An empty word has no element. Before PowerShell 7.3 an empty argument is lost unless it is quoted twice.
    $current = ''
    if ($wordToComplete -ne '' -and $typed.Count -gt 0) {
        $current = $typed[-1]
        $typed = @($typed | Select-Object -SkipLast 1)
    }
    if ($current -eq '' -and $PSVersionTable.PSVersion -lt [version]'7.3') { $current = '""' }
    # The quotes keep PowerShell from expanding wildcards and ~ in the word.
    $lines = @(${call("__complete", program)} @typed "$current" 2>$null | Where-Object { $_ -notlike '${remarkPrefix}*' })
    if ($lines.Count -lt 2) { return }
    foreach ($line in $lines[0..($lines.Count - 2)]) {
        $word, $note = $line -split "\`t", 2
        if (-not $note) { $note = $word }
        # The result replaces the whole word, including an open quote. PowerShell also treats typographic quotes as quotes.
        $text = $word
        if ($word -cnotmatch '^(--)?[A-Za-z0-9_/][A-Za-z0-9_/.:=+-]*$') {
            $text = "'" + [System.Management.Automation.Language.CodeGeneration]::EscapeSingleQuotedStringContent($word) + "'"
        }
        [System.Management.Automation.CompletionResult]::new($text, $word, 'ParameterValue', $note)
    }
}
`;
}
