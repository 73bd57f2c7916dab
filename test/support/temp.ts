/** Temporary folders and processes that are gone when the test is. */
import { mkdtempSync, rmSync } from 'node:fs'
import { homedir, tmpdir } from 'node:os'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import { killMarked, newMark, type ProcessMark } from './descendants.js'

/** `.ci/run` installs programs for the tests below this folder. */
export const CACHE = process.env.XDG_CACHE_HOME || join(homedir(), '.cache')

/**
 * Runs `clean` when the current test ends; when no test is running (a `beforeAll`, the top of a
 * file), when the file ends. Cleaners run in reverse order.
 */
export function cleanUp(clean: () => void | Promise<void>): void {
  try {
    onTestFinished(clean)
  } catch {
    atEndOfFile.push(clean)
  }
}

const atEndOfFile: (() => void | Promise<void>)[] = []

/** Folders of tests that ended. */
const unused: string[] = []

/** Marks of the processes of tests that ended. */
const expired: ProcessMark[] = []

/**
 * Variables for the environment of a child. It and all its descendants are killed after the test
 * (or file), when all cleaners have run, and before the folders are removed.
 */
export function endsWithTest(): ProcessMark {
  const mark = newMark()
  cleanUp(() => void expired.push(mark))
  return mark
}

/** `setup.ts` calls this before each test and after each file. */
export async function removeLeftovers(): Promise<void> {
  const marks = expired.splice(0)
  if (marks.length > 0) {
    await eventually('the processes of the last test end', () => killMarked(marks) === 0)
  }
  for (const path of unused.splice(0)) {
    rmSync(path, { recursive: true, force: true, maxRetries: 5, retryDelay: 50 })
  }
}

/** `setup.ts` calls this after each file. */
export async function cleanUpFile(): Promise<void> {
  for (let clean = atEndOfFile.pop(); clean !== undefined; clean = atEndOfFile.pop()) {
    await clean()
  }
  await removeLeftovers()
}

/**
 * A new empty folder, removed with everything in it after the test (or file), when all other
 * cleaners have run: a node that still runs would write into it.
 */
export function tempDir(prefix = 'dps-test-'): string {
  const path = mkdtempSync(join(tmpdir(), prefix))
  cleanUp(() => void unused.push(path))
  return path
}

/**
 * How long a test waits for something that must happen. It only ends a test that hangs: a busy
 * machine needs far less.
 */
export const PATIENCE_MS = 60_000

/**
 * A timeout that outlasts every test. A test that waits for something to end gives this value to
 * all timeouts that it doesn't test, because one of them would otherwise end the wait even if the
 * tested feature is broken.
 */
export const NEVER_MS = 3_600_000

/**
 * Waits for `promise`, and fails with `what` after {@link PATIENCE_MS}. Fake timers don't affect
 * this limit.
 */
export function bounded<T>(what: string, promise: Promise<T>): Promise<T> {
  const limit = AbortSignal.timeout(PATIENCE_MS)
  return new Promise((resolve, reject) => {
    const fail = () => reject(new Error(`${what}: not within ${PATIENCE_MS} ms`))
    limit.addEventListener('abort', fail)
    promise.then(resolve, reject).finally(() => limit.removeEventListener('abort', fail))
  })
}

/**
 * An expensive probe must leave the CPU to the nodes, so the pause after it is longer than the
 * probe, within limits.
 */
const pauseAfter = (probeMs: number) => Math.min(Math.max(25, 5 * probeMs), 250)

/**
 * Resolves with the first answer that is not undefined or false; bounded, and says what it waited
 * for.
 */
export async function eventually<T>(
  what: string,
  probe: () => T | undefined | false | Promise<T | undefined | false>,
  { timeoutMs = PATIENCE_MS, everyMs }: { timeoutMs?: number; everyMs?: number } = {},
): Promise<T> {
  const deadline = performance.now() + timeoutMs
  let last: unknown
  for (;;) {
    const startedAt = performance.now()
    try {
      probes++
      const answer = await probe()
      if (answer !== undefined && answer !== false) return answer
      last = undefined
    } catch (error) {
      last = error
    } finally {
      probes--
    }
    if (performance.now() > deadline) {
      throw new Error(`${what}: not within ${timeoutMs} ms`, { cause: last })
    }
    const pauseMs = everyMs ?? pauseAfter(performance.now() - startedAt)
    await new Promise((resolve) => setTimeout(resolve, pauseMs))
  }
}

let probes = 0

/** Whether a probe of {@link eventually} runs now. */
export function isPolling(): boolean {
  return probes > 0
}
