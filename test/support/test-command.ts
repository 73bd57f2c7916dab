/**
 * Runs the commands of the fuzzer, the fault matrix and the lifecycle test without `process.exit`,
 * which can deadlock on Node.js 24 (see src/cli/output/exit.ts).
 */
import { constants } from 'node:os'

/** An invalid command line or a missing prerequisite. */
export class UsageError extends Error {}

/** Parses a non-negative integer, or throws a {@link UsageError}. */
export function wholeNumber(text: string): number {
  if (/^\d+$/.test(text) && Number.isSafeInteger(Number(text))) return Number(text)
  throw new UsageError(`not a number: ${text}`)
}

/**
 * Runs `main`, and sets the exit code to its result. If it throws, the code is 2 for a usage error
 * and otherwise 1. The process ends by itself, so `main` must close everything that it opens.
 */
export async function runCommand(main: () => Promise<number>): Promise<void> {
  try {
    process.exitCode = await main()
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException
    const isUsage = error instanceof UsageError || `${code}`.startsWith('ERR_PARSE_ARGS_')
    console.error(isUsage ? `error: ${message}` : error)
    process.exitCode = isUsage ? 2 : 1
  }
}

/** Runs the `exit` listeners, and then terminates this process with the signal's default action. */
export function terminate(signal: NodeJS.Signals): void {
  process.emit('exit', 128 + constants.signals[signal])
  process.removeAllListeners(signal)
  process.kill(process.pid, signal)
}

/** Calls {@link terminate} on SIGINT and SIGTERM, before any other listener. */
export function terminateOnSignals(): void {
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.prependListener(signal, terminate)
}
