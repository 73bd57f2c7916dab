/**
 * `start --background`, which runs the node in a detached process and returns once it is ready.
 *
 * The detached process runs the same command line. Its stdout is a pipe to the command until it is
 * ready, after which it never writes to it. Its stderr is the file `background.log`.
 */
import { once } from 'node:events'
import { closeSync, fstatSync, openSync, readFileSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { commandIn, DpsError, delay, isAlive } from '../../base/index.js'
import type { CommandContext } from '../api/context.js'
import { ownCommand } from '../api/own-command.js'
import { tilde } from '../output/errors.js'
import { shown } from '../output/format.js'
import { LOG_FILE_VARIABLE } from '../output/log-rotation.js'
import { READY_LINE } from '../output/ready-line.js'

/** The environment variable that marks the detached process. */
const DETACHED_VARIABLE = '_DPS_DETACHED'
/**
 * The environment variable with the id of a process that a node must not outlive. `demo` sets it,
 * so that its peers stop even if it is killed.
 */
export const OWNER_VARIABLE = '_DPS_OWNER_PID'
const OWNER_POLL_MS = 1_000
const INFO = /^\[[^\]]+\] INFO|^\{"level":"info"/
/** Matches the warnings of the command and of the logger, as text and as JSON. */
const WARNING = /^(\{")?warning\b|^\[[^\]]+\] (WARN|ERROR)|^\{"level":"(warn|error)"/

/** Checks whether this is the detached process of `start --background`. */
export const isDetached = ({ io }: CommandContext) => io.env[DETACHED_VARIABLE] !== undefined

/** Resolves when the process in {@link OWNER_VARIABLE} has exited, and never if there is none. */
export async function ownerExited({ io, signal }: CommandContext): Promise<void> {
  const pid = Number(io.env[OWNER_VARIABLE])
  if (!pid) await new Promise(() => {})
  while (isAlive(pid)) await delay(OWNER_POLL_MS, { signal })
}

/**
 * Starts the detached process, and prints what it says until it is ready. If it fails to start,
 * prints its error and returns its exit code. The data directory must exist.
 */
export async function startInBackground(context: CommandContext): Promise<number> {
  const { DataDir } = await import('../../store/index.js')
  const { io, settings, signal } = context
  const logPath = DataDir.pathsOf(settings.dataDir).log
  const log = openSync(logPath, 'a', 0o600)
  const logStart = fstatSync(log).size
  const [program, ...script] = ownCommand()
  const child = process
    .getBuiltinModule('node:child_process')
    .spawn(program, [...script, ...context.argv], {
      cwd: io.cwd,
      env: {
        ...io.env,
        DPS_COMMAND: io.program,
        [DETACHED_VARIABLE]: '1',
        [LOG_FILE_VARIABLE]: logPath,
      },
      stdio: ['ignore', 'pipe', log],
      detached: true,
      windowsHide: true,
    })
  closeSync(log)
  await once(child, 'spawn')
  const exited = once(child, 'exit')
  const interrupt = () => void child.kill()
  signal.addEventListener('abort', interrupt)
  if (signal.aborted) interrupt()
  let isReady = false
  for await (const line of createInterface({ input: child.stdout! })) {
    isReady = context.json || line === READY_LINE
    if (line !== READY_LINE) context.line(line)
    if (isReady) break
  }
  signal.removeEventListener('abort', interrupt)
  const [code] = isReady && !signal.aborted ? [0] : await exited
  signal.throwIfAborted()
  const bytes = readFileSync(logPath)
  // The log may have been rotated in the meantime.
  const logged = bytes.toString('utf8', logStart > bytes.length ? 0 : logStart).match(/.+/g) ?? []
  for (const line of logged)
    if (isReady ? WARNING.test(line) : !INFO.test(line)) context.err.line(line)
  if (!isReady) {
    if (code && logged.length > 0) return code
    throw new DpsError('INTERNAL', 'the node exited before it was ready', {
      hint: 'to see why, start it without --background',
    })
  }
  child.stdout!.destroy()
  child.unref()
  if (context.json) return 0
  context.line(`Running in the background, with a log in ${shown(tilde(logPath))}`)
  context.line(`Stop it with: ${commandIn(context.commandForm, 'stop')}`)
  return 0
}
