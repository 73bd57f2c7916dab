/** Formats errors for stderr, either as one line plus a hint or as JSON. */
import { homedir } from 'node:os'
import { sep } from 'node:path'
import type { CommanderError } from 'commander'
import { DpsError, shellWord, toDpsError } from '../../base/index.js'
import { shown } from './format.js'
import { completeHint, type HintContext, NO_CONTEXT } from './hints.js'

export const EXIT_PARTIAL = 3
export const EXIT_INTERRUPTED = 130

export interface ReportStyle {
  json: boolean
  colors: boolean
  /** Whether to include the error code and stack trace, as with `--log-level debug`. */
  stack: boolean
  hints?: HintContext
}

/** Formats an error for stderr, including the trailing newline. */
export function reportOf(thrown: unknown, style: ReportStyle): string {
  const error = toDpsError(thrown)
  const { code, reason, message } = error
  const hint = error.hint && completeHint(error.hint, style.hints ?? NO_CONTEXT)
  if (style.json) {
    const stack = style.stack ? error.stack : undefined
    return `${JSON.stringify({ error: { code, reason, message, hint, stack } })}\n`
  }
  const paint = (text: string, color: number) =>
    style.colors ? `\x1b[${color}m${text}\x1b[0m` : text
  const codeText = style.stack ? ` (${code})` : ''
  let text = `${paint('error:', 31)} ${shown(message)}${codeText}\n`
  if (hint) text += `${paint('hint:', 33)} ${shown(hint)}\n`
  if (style.stack) text += `${stackOf(error)}\n`
  return text
}

function stackOf(error: Error): string {
  const own = error.stack ?? String(error)
  const { cause } = error
  return cause instanceof Error && cause !== error ? `${own}\ncaused by: ${stackOf(cause)}` : own
}

/**
 * Indicates that the node did not shut down cleanly. Other errors that follow a signal are treated
 * as side effects of the interruption, but this one is always reported.
 */
export class StopError extends DpsError {
  constructor(cause: unknown) {
    const { code, message } = toDpsError(cause)
    super(code, `the node did not stop cleanly: ${message}`, { cause, exitCode: 1 })
  }
}

/** Creates the error for an invalid command line, which has exit code 2. */
export function usageError(message: string, hint?: string): DpsError {
  return new DpsError('INVALID_ARGUMENT', message, hint === undefined ? {} : { hint })
}

/**
 * Converts a Commander parsing error into a usage error with a hint. `path` is the command whose
 * help the hint points to, for example `dps-node swarm`.
 */
export function fromCommander(error: CommanderError, path: string): DpsError {
  const [first = '', ...rest] = error.message.replace(/^error: /, '').split('\n')
  const suggestion = /^\(Did you mean (.*)\?\)$/.exec(rest.join(' ').trim())
  const hint = suggestion === null ? `see: ${path} --help` : `did you mean ${suggestion[1]}?`
  return new DpsError('INVALID_ARGUMENT', first.replace(/\.$/, ''), { hint, cause: error })
}

/** Replaces the home directory at the beginning of a path with `~`. */
export function tilde(path: string): string {
  const home = homedir()
  if (path === home) return '~'
  return path.startsWith(home + sep) ? `~${path.slice(home.length)}` : path
}

/** Formats a local path as an argument of a command in a hint, with `~` or quotes as needed. */
export function pathWord(path: string): string {
  const shortened = tilde(path)
  // Shells don't expand a quoted "~".
  return shellWord(shortened) === shortened ? shortened : shellWord(path)
}
