/** Reads answers from the terminal or from a pipe. */
import { DpsError } from '../base/index.js'
import type { CommandContext } from './api/context.js'

/** More than any token needs. */
const LINE_CHARACTERS_MAX = 64 * 1024

/** Reads one line from stdin. Secrets are read this way, because other users can see arguments. */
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
 * Asks on the terminal, or reads from a pipe without a prompt. Unlike {@link firstLine}, it leaves a terminal open for
 * further questions.
 *
 * @param isComplete reads further lines until it returns true. On a terminal, an empty line ends the answer too
 * @throws CANCELLED after Ctrl-C or Ctrl-D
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
  // With `terminal`, the echo is left to readline, which has no output here.
  const lines = createInterface({ input: stdin, terminal: isTerminal && isSecret, signal })
  if (isTerminal) stderr.write(prompt)
  let text = ''
  try {
    // A stream that has already ended would never close the interface.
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

/** Whether a person is there to answer questions. */
export function isAsked(context: CommandContext): boolean {
  return context.io.stdin.isTTY === true && !context.json
}

/** Makes a proposal on the terminal, which Enter accepts. Returns undefined if stdin is not a terminal. */
export async function isAccepted(
  context: CommandContext,
  question: string,
): Promise<boolean | undefined> {
  if (!isAsked(context)) return undefined
  return /^(y(es)?)?$/i.test(await answerTo(context, `${question} [Y/n] `))
}

/** Asks for a confirmation on the terminal. Returns false if stdin is not a terminal. */
export async function isConfirmed(context: CommandContext, question: string): Promise<boolean> {
  if (!isAsked(context)) return false
  return /^y(es)?$/i.test(await answerTo(context, `${question} [y/N] `))
}

/**
 * Says what a command will destroy, and asks whether to go on.
 *
 * @param force true if the user has given `--force`. Then the warning is only printed
 * @param hint how to go on without a terminal
 * @throws FAILED_PRECONDITION unless the user agrees
 */
export async function confirmLoss(
  context: CommandContext,
  { warning, force, hint }: { warning: string; force: boolean; hint: string },
): Promise<void> {
  if (force) context.noteAsIs(`warning: ${warning}`)
  else if (!(await isConfirmed(context, `${warning}\ngo on?`))) {
    throw new DpsError('FAILED_PRECONDITION', warning, { hint: `nothing was changed; ${hint}` })
  }
}
