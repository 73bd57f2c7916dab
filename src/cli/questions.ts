/** Prompts the user, and reads answers from the terminal or a pipe. */
import { DpsError, toDpsError } from '../base/index.js'
import type { CommandContext } from './api/context.js'
import { shown } from './output/format.js'

/**
 * Maximum number of characters to read while looking for the end of a line. This is far longer than
 * any token.
 */
const LINE_CHARACTERS_MAX = 64 * 1024

/**
 * Reads the first line from stdin, and then closes stdin. Secrets are read this way because other
 * users can see command-line arguments.
 */
export async function firstLine({ io, signal }: CommandContext): Promise<string> {
  const { addAbortSignal } = await import('node:stream')
  let text = ''
  try {
    for await (const piece of addAbortSignal(signal, io.stdin)) {
      text += String(piece)
      if (text.includes('\n') || text.length > LINE_CHARACTERS_MAX) break
    }
  } finally {
    signal.throwIfAborted()
  }
  return text.split('\n', 1)[0]!.trim()
}

/**
 * Prompts on the terminal and returns the answer, or reads it from a pipe without a prompt. Unlike
 * {@link firstLine}, it leaves the terminal open for more questions.
 *
 * @param isComplete decides when a multi-line answer is complete. On a terminal, an empty line also
 *   ends the answer
 * @throws CANCELLED if the user presses Ctrl-C or Ctrl-D
 */
export async function answerTo(
  { io: { stdin, stderr }, signal }: CommandContext,
  prompt: string,
  {
    isSecret = false,
    isComplete = () => true,
  }: { isSecret?: boolean; isComplete?(text: string): boolean } = {},
): Promise<string> {
  const { createInterface } = await import('node:readline')
  const isTerminal = stdin.isTTY === true
  // In `terminal` mode, readline does the echoing. It has no output stream here, so a secret stays
  // hidden.
  const lines = createInterface({ input: stdin, terminal: isTerminal && isSecret, signal })
  if (isTerminal) stderr.write(prompt)
  let text = ''
  try {
    // Skip a stream that has already ended, because it would never close the readline interface.
    for await (const line of stdin.readableEnded ? [] : lines) {
      text += `${line}\n`
      if (isComplete(text) || (isTerminal && line === '')) return text.trim()
      if (isTerminal) stderr.write('… ')
    }
    signal.throwIfAborted()
    if (isTerminal) throw new DpsError('CANCELLED', 'cancelled')
    return text.trim()
  } finally {
    lines.close()
    if (isTerminal && isSecret) stderr.write('\n')
  }
}

/**
 * Checks whether the command is interactive, which means that stdin is a terminal and `--json` is
 * off.
 */
export function isInteractive(context: CommandContext): boolean {
  return context.io.stdin.isTTY === true && !context.json
}

/**
 * Asks a yes/no question that defaults to yes. Returns undefined if the command isn't interactive.
 */
export async function isAccepted(
  context: CommandContext,
  question: string,
): Promise<boolean | undefined> {
  if (!isInteractive(context)) return undefined
  return /^(y(es)?)?$/i.test(await answerTo(context, `${question} [Y/n] `))
}

/** Asks a yes/no question that defaults to no. Returns false if the command isn't interactive. */
export async function isConfirmed(context: CommandContext, question: string): Promise<boolean> {
  if (!isInteractive(context)) return false
  return /^y(es)?$/i.test(await answerTo(context, `${question} [y/N] `))
}

/**
 * Warns about the data that a command will destroy, and asks for confirmation.
 *
 * @param force true if the user passed `--force`, in which case the warning is printed without a
 *   prompt
 * @param hint explains how to proceed without a terminal
 * @param outcome describes the state after a refusal
 * @throws FAILED_PRECONDITION unless the user confirms
 */
export async function confirmLoss(
  context: CommandContext,
  {
    warning,
    force,
    hint,
    outcome = 'nothing was changed',
  }: { warning: string; force: boolean; hint: string; outcome?: string },
): Promise<void> {
  if (force) context.noteAsIs(`warning: ${warning}`)
  else if (!(await isConfirmed(context, `${warning}\ncontinue?`))) {
    throw new DpsError('FAILED_PRECONDITION', warning, { hint: `${outcome}; ${hint}` })
  }
}

/**
 * Asks whether to repeat a call with `force`, after the node has refused it because existing files
 * would lose redundancy.
 *
 * @param yes true if the user passed `--yes`
 * @throws `error` if it has another reason, FAILED_PRECONDITION unless the user confirms
 */
export async function confirmReduction(
  context: CommandContext,
  error: unknown,
  yes: boolean,
): Promise<void> {
  const { reason, message } = toDpsError(error)
  if (reason !== 'REDUCES_REDUNDANCY') throw error
  await confirmLoss(context, { warning: shown(message), force: yes, hint: 'continue with: --yes' })
}

/** Makes a call that may reduce redundancy, and repeats it after {@link confirmReduction}. */
export async function askingIfReduced<T>(
  context: CommandContext,
  { yes }: { yes?: unknown },
  call: (choice: { force: boolean }) => Promise<T>,
): Promise<T> {
  try {
    return await call({ force: false })
  } catch (error) {
    await confirmReduction(context, error, yes === true)
    return await call({ force: true })
  }
}
