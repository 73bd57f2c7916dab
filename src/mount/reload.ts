/**
 * Replaces a mount's server with the program that is installed now, without unmounting. The server
 * exits at a moment when the journal describes all of its state, and the keeper starts a successor
 * just as it does after a crash.
 */
import { execFile } from 'node:child_process'
import { realpath, statfs } from 'node:fs/promises'
import { promisify } from 'node:util'
import { DpsError, delay, isAlive, oldProgramError, withDeadline } from '../base/index.js'
import type { FuseDevice } from './device.js'
import type { FileSystem } from './file-system.js'
import type { MountJournal } from './journal.js'
import type { Notifier } from './notifier.js'
import { commandLineOf, hasOldServer, openPathOf, serversOf } from './processes.js'
import type { FuseRequest } from './protocol/request.js'

/** The signal that asks a server to make way for a successor. */
export const RELOAD_SIGNAL = 'SIGUSR2'
/**
 * Time limits of the attempts to finish all work. Requests are handled between them, because the
 * work may depend on one that hasn't been read yet.
 */
const PAUSES_MS = [1_000, 2_000, 4_000, 8_000, 16_000]
const RELOAD_MS = 40_000
const CHECK_MS = 20_000
const POLL_MS = 20

/** The program that the keeper starts when this server exits. */
export interface Successor {
  /** Rejects unless the program can take over. Otherwise, the keeper would have to unmount. */
  check(): Promise<unknown>
  /** Ends this process with the code that makes the keeper start the program. */
  start(): void
}

/** Implements {@link Successor.check}: runs the keeper's command line with `--check`. */
export async function checkSuccessor(): Promise<void> {
  const [program, ...args] = commandLineOf(process.pid)
  const options = { timeout: CHECK_MS, killSignal: 'SIGKILL' } as const
  await promisify(execFile)(program!, [...args, '--check'], options).catch((error) => {
    const reason = error.stderr?.trim() || error.message
    throw new DpsError('FAILED_PRECONDITION', `the installed program can't take over: ${reason}`)
  })
}

export interface ReloaderComponents {
  system: Pick<FileSystem, 'answer'>
  journal: MountJournal
  notifier: Notifier
  /** Commits all changes that programs have made, including those to open files. */
  commitAll(): Promise<void>
  successor: Successor
}

/** The server's side of a reload. It wraps the file system to count the requests in progress. */
export class Reloader {
  readonly #components: ReloaderComponents
  #running = 0
  #isReloading = false

  constructor(components: ReloaderComponents) {
    this.#components = components
  }

  /** Passes a request on to the file system. */
  answer(request: FuseRequest): ReturnType<FileSystem['answer']> {
    const reply = this.#components.system.answer(request)
    // A program may wait for a lock forever, so the kernel resends that request to the successor.
    if (reply instanceof Promise && request.operation !== 'setlkw') {
      this.#running++
      reply.then(this.#ended, this.#ended)
    }
    return reply
  }

  readonly #ended = () => void this.#running--

  /**
   * Stops reading requests, finishes all work, and exits.
   * @throws if the work can't be finished. The server then continues as before
   */
  async reload(device: FuseDevice): Promise<void> {
    await this.#components.successor.check()
    if (this.#isReloading) return
    this.#isReloading = true
    let cause: unknown
    for (const ms of PAUSES_MS) {
      if (!device.pause()) break
      try {
        await withDeadline(ms, 'the mount', (signal) => this.#exitWhenIdle(signal))
      } catch (error) {
        cause = error
      }
      device.resume()
      await delay(POLL_MS)
    }
    this.#isReloading = false
    throw new DpsError('UNAVAILABLE', 'the mount could not be reloaded', { cause })
  }

  async #exitWhenIdle(signal: AbortSignal): Promise<void> {
    const { journal, notifier, commitAll, successor } = this.#components
    while (this.#running > 0) await delay(POLL_MS, { signal })
    await commitAll()
    // A thread that is blocked in a notice would keep the process from exiting.
    while (!notifier.isIdle) await delay(POLL_MS, { signal })
    signal.throwIfAborted()
    if (!journal.flush()) throw new DpsError('UNAVAILABLE', "the journal can't be written")
    successor.start()
  }
}

/**
 * Reloads the servers of all mounts at `folder`, including those that only a container still uses,
 * and resolves once their successors have started.
 *
 * @param program the real path of the executable or script that the successors must run
 * @throws FAILED_PRECONDITION if there is no such server, or its keeper would start another program
 * @throws DEADLINE_EXCEEDED if a server has not been replaced
 */
export async function reloadMount(folder: string, program: string): Promise<void> {
  const servers = serversOf(folder)
  if (servers.length === 0) {
    if (hasOldServer(folder))
      throw oldProgramError(`the mount at ${folder}`, { restart: 'unmount and mount it again' })
    const message = `no mount of yours at ${folder} can be reloaded`
    throw new DpsError('FAILED_PRECONDITION', message, {
      hint: "use sudo for root's mounts",
    })
  }
  for (const pid of servers) await checkProgram(pid, program)
  for (const pid of servers) process.kill(pid, RELOAD_SIGNAL)
  const untilMs = performance.now() + RELOAD_MS
  while (servers.some(isAlive) || serversOf(folder).length === 0) {
    if (performance.now() > untilMs) {
      const logs = servers.flatMap((pid) => openPathOf(pid, 2) ?? [])
      throw new DpsError('DEADLINE_EXCEEDED', `the mount at ${folder} was not reloaded`, {
        hint: ['check that the node is running', ...logs].join(', and see '),
      })
    }
    await delay(POLL_MS)
  }
  // The kernel never caches this call, so it returns once the successor handles requests.
  await statfs(folder)
}

/** A keeper always starts the same path, even if an update has pointed a symlink elsewhere. */
async function checkProgram(server: number, program: string): Promise<void> {
  const args = commandLineOf(server)
  const started = args[args.indexOf('mount') - 1]
  if (started === undefined || (await realpath(started).catch(() => '')) === program) return
  throw new DpsError('FAILED_PRECONDITION', `the mount runs ${started}, not ${program}`, {
    hint: 'install the new version at that path, or unmount the folder and mount it again',
  })
}
