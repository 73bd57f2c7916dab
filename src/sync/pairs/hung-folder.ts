import { spawn } from 'node:child_process'
import { type AbortOptions, asNodeFlags, DpsError, raceSignal } from '../../base/index.js'

/** Enough for a network drive that has slept. */
const ANSWER_MS = 10_000
const PROBE = `console.log(); try { require('node:fs').statfsSync(process.argv[1]) } catch {}`

/**
 * For a command that is about to use a local folder. Another process asks the file system, because this one could neither
 * cancel the call nor end. A missing folder answers too.
 *
 * @throws FAILED_PRECONDITION if it hangs
 */
export async function expectAnswer(local: string, { signal }: AbortOptions): Promise<void> {
  const child = spawn(process.execPath, [...asNodeFlags(), '-e', PROBE, local], {
    env: {},
    stdio: ['ignore', 'pipe', 'ignore'],
    windowsHide: true,
  })
  let timer: NodeJS.Timeout | undefined
  const answers = new Promise<boolean>((resolve) => {
    child.on('close', () => resolve(true)).on('error', () => resolve(true))
    child.stdout.once('data', () => {
      timer = setTimeout(resolve, ANSWER_MS, false)
    })
  })
  try {
    if (await raceSignal(answers, signal)) return
  } finally {
    clearTimeout(timer)
    child.kill('SIGKILL')
    child.stdout.destroy()
    child.unref()
  }
  throw new DpsError('FAILED_PRECONDITION', `${local} does not answer`, {
    hint: 'its disk or network drive hangs: connect it again, or unmount it',
  })
}
