import { spawn } from 'node:child_process'
import { type AbortOptions, asNodeFlags, Deadline, DpsError, raceSignal } from '../../base/index.js'

/**
 * Timeout, in milliseconds, for the file system to respond. It is long enough for a sleeping
 * network drive to wake up.
 */
const ANSWER_MS = 10_000
const PROBE = `console.log(); try { require('node:fs').statfsSync(process.argv[1]) } catch {}`

/**
 * Checks that a local folder's file system responds, before a command uses it. The probe runs in a
 * child process, because this process could neither cancel a hung call nor exit. A missing folder
 * counts as responding.
 *
 * @throws FAILED_PRECONDITION if the file system hangs
 */
export async function checkResponsive(local: string, { signal }: AbortOptions): Promise<void> {
  const child = spawn(process.execPath, [...asNodeFlags(), '-e', PROBE, local], {
    env: {},
    stdio: ['ignore', 'pipe', 'ignore'],
    windowsHide: true,
  })
  const closed = new Promise((resolve) => child.on('close', resolve).on('error', resolve))
  const started = new Promise((resolve) => child.stdout.once('data', resolve))
  const errorOf = () =>
    new DpsError('FAILED_PRECONDITION', `${local} is not responding`, {
      hint: 'reconnect or unmount its disk or network drive',
    })
  let deadline: Deadline | undefined
  try {
    await raceSignal(Promise.race([started, closed]), signal)
    deadline = new Deadline(ANSWER_MS, { signal, errorOf })
    await deadline.race(closed)
  } finally {
    deadline?.clear()
    child.kill('SIGKILL')
    child.stdout.destroy()
    child.unref()
  }
}
