/**
 * Writes the commands in a hint as the reader has to type them. The source code always says `dps-node`, after a colon.
 * The terminal and the web app replace that just before they show the text.
 */

/** What a command consists of besides its own words. */
export interface CommandForm {
  /** For example `dps-node`, `npx dps-node` or `node bin/dps-node.cjs`. */
  program: string
  /** ` --data-dir DIR` or ` --node URL`. Empty if a command finds the node without it. */
  nodeFlag: string
  /** Only if the program is the single executable. `system` is for example `Linux x64`. */
  executable?: { path: string; system: string }
}

/** The form for an installed program and the default data directory. */
export const PLAIN_FORM: CommandForm = { program: 'dps-node', nodeFlag: '' }

/**
 * Whether a command for another machine must say that it belongs in a clone. Elsewhere, `npx` would fetch whatever
 * package has this name, and give it the arguments.
 */
export const needsClone = ({ program, executable }: CommandForm) =>
  executable === undefined && program !== PLAIN_FORM.program

/** The form for a machine that gets the program as {@link howToGetProgram} says. */
export function formOfNewMachine({ program, executable }: CommandForm): CommandForm {
  if (executable === undefined) return { program, nodeFlag: '' }
  return { program: executable.path.endsWith('.exe') ? '.\\dps-node' : './dps-node', nodeFlag: '' }
}

/** The shortest way to get the program onto another machine: a text that ends with a command. */
export function howToGetProgram({ executable }: CommandForm): [text: string, command: string] {
  if (executable === undefined) {
    return [
      'if dps-node is not there yet, copy it as one file, which a clone on the same system builds',
      'npm run package',
    ]
  }
  const { path, system } = executable
  return [
    `dps-node is one file; if that machine runs ${system} too, copy it there`,
    `scp "${path}" HOST:dps-node${path.endsWith('.exe') ? '.exe' : ''}`,
  ]
}

const QUOTED = `'[^']*'|"[^"]*"`
const WORD = String.raw`(?:${QUOTED}|\\.|[^\s'",;\\])+`
/** Matches a command, with its words as the group, or a quoted name, which must stay as it is. */
const COMMAND_OR_NAME = new RegExp(
  `(?<=: (?:sudo )?| or )dps-node(?=$|[ ,;])((?: (?!or |and )${WORD})*)|(?<= )(?=['"])${WORD}`,
  'g',
)
/** The words before a command for another machine: "ask a member …: ", "run on nas: ", "create one there: ". */
const ELSEWHERE = /^(ask|on) |\b(run|do) on |on another member: |\bthere( with)?: /

/** Returns the commands in a text, without `dps-node`. */
export function commandsIn(text: string): string[] {
  return [...text.matchAll(COMMAND_OR_NAME)].flatMap(([, words]) => words?.trim() ?? [])
}

/**
 * Returns a complete command for the same node.
 *
 * @param words the arguments, like `cluster invite`
 */
export function commandIn({ program, nodeFlag }: CommandForm, words: string): string {
  const isComplete = /(^| )--(data-dir|node|help)( |=|$)|^help\b/.test(words)
  return `${program}${words === '' ? '' : ' '}${words}${isComplete ? '' : nodeFlag}`
}

/** Completes the commands in a text. Those for another machine get no option that names a node. */
export function completeCommands(text: string, form: CommandForm): string {
  return text.replace(COMMAND_OR_NAME, (match: string, words: string | undefined, at: number) => {
    if (words === undefined) return match
    const isElsewhere = ELSEWHERE.test(text.slice(0, at).split('; ').at(-1)!)
    return commandIn(isElsewhere ? { ...form, nodeFlag: '' } : form, words.trim())
  })
}
