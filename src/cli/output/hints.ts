/**
 * Completes the commands in error hints, so that the user can paste and run them.
 *
 * The code that throws an error also writes its hint, but it doesn't know the command line or the
 * target node. A hint therefore contains, after a colon, either a command or an option for the
 * command that failed:
 *
 *     start one with: dps-node           uses the program name as typed, plus --data-dir or --node
 *     overwrite it with: --force         expands to the full command line with this option added
 *
 * A clause is dropped if the failed command doesn't have the option. `test/cli/hints.test.ts`
 * checks that the commands in all hints in the source code can be parsed.
 */
import { type CommandForm, completeCommands, PLAIN_FORM, shellWord } from '../../base/index.js'

/** Describes the command that failed. */
export interface HintContext extends CommandForm {
  /** The command-line arguments, without the program name. */
  argv: readonly string[]
  hasOption(flag: string): boolean
}

/** A context for hints that have no command line. It leaves hints unchanged. */
export const NO_CONTEXT: HintContext = { ...PLAIN_FORM, argv: [], hasOption: () => true }

/**
 * Matches a hint clause that ends with an option. An upper-case value (`-o OUT`) is a placeholder
 * for the user to fill in.
 */
const OPTION = /(^|; |, or )([^;:]*: )(--?[a-z][\w-]*)( \/?\w+)?(?=$|; |, )/g

/** Returns the options that a hint suggests adding to the failed command. */
export function optionsIn(hint: string): string[] {
  return [...hint.matchAll(OPTION)].map((match) => match[3]!)
}

/**
 * Expands the commands and options in a hint into complete command lines. Returns undefined if no
 * part of the hint applies to the failed command.
 */
export function completeHint(hint: string, context: HintContext): string | undefined {
  const withOptions = hint.replace(
    OPTION,
    (clause, joint: string, text: string, flag: string, value: string | undefined) => {
      if (!context.hasOption(flag)) return ''
      const isChosen = value === undefined || value !== value.toUpperCase()
      if (!isChosen || context.argv.length === 0) return clause
      return `${joint}${text}dps-node ${withOption(context.argv, flag + (value ?? ''))}`
    },
  )
  const complete = completeCommands(withOptions.replace(/^(; |, or )/, ''), context)
  return complete === '' ? undefined : complete
}

function withOption(argv: readonly string[], option: string): string {
  const end = argv.indexOf('--')
  const words = argv.map(shellWord)
  words.splice(end === -1 ? words.length : end, 0, option)
  return words.join(' ')
}
