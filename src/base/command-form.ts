/**
 * Rewrites the commands in hints into the form that the user has to type. In the source code, a
 * command always follows a colon and starts with `dps-node`. The CLI and the web app substitute the
 * actual invocation just before they display the text.
 */

/**
 * Describes how the user invokes the program: everything in a command line except the command's own
 * arguments.
 */
export interface CommandForm {
  /**
   * The command that runs the program, for example `dps-node`, `npx dps-node` or
   * `node bin/dps-node.cjs`.
   */
  program: string
  /**
   * The option that selects the node: ` --data-dir DIR` or ` --node URL`. Empty if commands find
   * the node without an option.
   */
  nodeFlag: string
  /**
   * Path and platform (for example `Linux x64`) of the executable. Set only if the program runs as
   * a single-file executable.
   */
  executable?: { path: string; system: string }
  /** Set for the web app if the commands run on a device, which is then the one that serves it. */
  isDevice?: true
}

/** The invocation of an installed program that uses the default data directory. */
export const PLAIN_FORM: CommandForm = { program: 'dps-node', nodeFlag: '' }

/**
 * Checks whether a command shown for another machine needs a note that it must be run in a clone of
 * the repository. Outside a clone, `npx` would download and run whichever package has this name.
 */
export const needsClone = ({ program, executable }: CommandForm) =>
  executable === undefined && program !== PLAIN_FORM.program && !/^npx .*:/.test(program)

/**
 * Returns the invocation to use on another machine after the user has followed the instructions
 * from {@link howToGetProgram}.
 */
export function formOfNewMachine({ program, executable }: CommandForm): CommandForm {
  if (executable === undefined) return { program, nodeFlag: '' }
  return { program: executable.path.endsWith('.exe') ? '.\\dps-node' : './dps-node', nodeFlag: '' }
}

/**
 * Returns instructions for the quickest way to get the program onto another machine, as an
 * explanation and the command to run.
 */
export function howToGetProgram({ executable }: CommandForm): [text: string, command: string] {
  if (executable === undefined) {
    return [
      'if that machine does not have dps-node yet, copy the executable to it, which you can build in a git clone on the same platform',
      'npm run package',
    ]
  }
  const { path, system } = executable
  return [
    `dps-node is a single file; if that machine also runs ${system}, copy it there`,
    `scp "${path}" HOST:dps-node${path.endsWith('.exe') ? '.exe' : ''}`,
  ]
}

const QUOTED = `'[^']*'|"[^"]*"`
const WORD = String.raw`(?:${QUOTED}|\\.|[^\s'",;\\])+`
/**
 * Matches either a command, capturing its arguments, or a quoted name, which must be left
 * unchanged.
 */
const COMMAND_OR_NAME = new RegExp(
  `(?<=: (?:sudo )?| or )dps-node(?=$|[ ,;])((?: (?!or |and )${WORD})*)|(?<= )(?=['"])${WORD}`,
  'g',
)
/**
 * Matches the phrases that introduce a command to be run on another machine, such as "ask a member
 * …: ", "run on nas: " and "create one there: ".
 */
const ELSEWHERE =
  /^(ask|on) |\b(run|do) on |\bon (a|another|that) (member|machine|node)\b[^:,]*: |\bthere( with)?: /

/** Extracts the commands from a text and returns them without the leading `dps-node`. */
export function commandsIn(text: string): string[] {
  return [...text.matchAll(COMMAND_OR_NAME)].flatMap(([, words]) => words?.trim() ?? [])
}

/**
 * Builds a complete command line that targets the node described by the given form.
 *
 * @param words the arguments, for example `cluster invite`
 */
export function commandIn({ program, nodeFlag }: CommandForm, words: string): string {
  const isComplete = /(^| )--(data-dir|node|help)( |=|$)|^help\b/.test(words)
  return `${program}${words === '' ? '' : ' '}${words}${isComplete ? '' : nodeFlag}`
}

/**
 * Rewrites every command in `text` into a complete command line. Commands meant for another machine
 * don't get the option that selects the node.
 */
export function completeCommands(text: string, form: CommandForm): string {
  return text.replace(COMMAND_OR_NAME, (match: string, words: string | undefined, at: number) => {
    if (words === undefined) return match
    const isElsewhere = ELSEWHERE.test(text.slice(0, at).split('; ').at(-1)!)
    return commandIn(isElsewhere ? { ...form, nodeFlag: '' } : form, words.trim())
  })
}
