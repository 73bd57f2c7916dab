/**
 * Finds the machine's ffmpeg, and confines it with bubblewrap because it parses the uploads of
 * guests. In the sandbox it can read the system's libraries and nothing else. It has no network, no
 * writable folder and no capabilities, and it can't see other processes.
 */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { type AbortOptions, MINUTE_MS, systemClock } from '../../base/index.js'
import { findProgram } from './decoder-files.js'

/**
 * What the dynamic linker needs. `/usr` as a whole is not among them, because some systems keep
 * data and settings there.
 */
const LIBRARY_PATHS = [
  ...['', '/usr', '/usr/local'].flatMap((prefix) => [`${prefix}/lib`, `${prefix}/lib64`]),
  '/etc/ld.so.cache',
  '/etc/alternatives',
  '/nix/store',
  '/gnu/store',
]
const ISOLATION = '--unshare-all --cap-drop ALL --new-session --die-with-parent'.split(' ')
/** Time limit for the trial run. It only loads ffmpeg, but a NAS may have to spin up its disks. */
const TRIAL_MS = 30_000
/** Delay before a sandbox that has failed is tried again. */
const RETRY_MS = MINUTE_MS

export interface FfmpegInit {
  /**
   * Whether to run ffmpeg without a sandbox if there is none that works.
   * @default false
   */
  allowsUnsandboxed?: boolean | undefined
  /** Called with the reason, in the user's terms, when a video is refused for a new reason. */
  onNoSandbox?(reason: string): void
}

/** Returns the start of a command line that runs `program` in the sandbox. */
export function sandboxed(bwrap: string, program: string): string[] {
  const libraries = LIBRARY_PATHS.flatMap((path) => ['--ro-bind-try', path, path])
  const files = [...libraries, '--ro-bind', program, program, '--remount-ro', '/']
  return [bwrap, ...ISOLATION, ...files, '--chdir', '/', '--', program]
}

/** Decides how ffmpeg may be run. Programs that are installed later are found without a restart. */
export class Ffmpeg {
  readonly #init: FfmpegInit
  /** The latest trial run. `failure` resolves to undefined if the sandbox works. */
  #trial: { key: string; atMs: number; failure: Promise<string | undefined> } | undefined
  #reported: string | undefined

  constructor(init: FfmpegInit) {
    this.#init = init
  }

  /** Returns the start of ffmpeg's command line, or the name of the program that is missing. */
  async command({ signal }: AbortOptions): Promise<string[] | 'ffmpeg' | 'bubblewrap'> {
    const ffmpeg = findProgram('ffmpeg')
    if (ffmpeg === undefined) return 'ffmpeg'
    const bwrap = findProgram('bwrap')
    if (bwrap === undefined) {
      const isLinux = process.platform === 'linux'
      return this.#unconfined(ffmpeg, `bubblewrap ${isLinux ? 'is not installed' : 'needs Linux'}`)
    }
    const command = sandboxed(bwrap, ffmpeg)
    const failure = await this.#failureOf(command, signal)
    signal?.throwIfAborted()
    return failure === undefined ? command : this.#unconfined(ffmpeg, failure)
  }

  #unconfined(ffmpeg: string, reason: string): string[] | 'bubblewrap' {
    if (this.#init.allowsUnsandboxed) return [ffmpeg]
    if (reason !== this.#reported) this.#init.onNoSandbox?.(reason)
    this.#reported = reason
    return 'bubblewrap'
  }

  /** Containers and security modules may forbid the sandbox, which only a trial run reveals. */
  async #failureOf(command: string[], signal: AbortSignal | undefined) {
    const [key, atMs] = [command.join('\0'), systemClock.monotonicMs()]
    const last = this.#trial
    if (last?.key === key) {
      const failure = await last.failure
      if (failure === undefined || atMs - last.atMs < RETRY_MS) return failure
    }
    if (this.#trial === last) this.#trial = { key, atMs, failure: tryOut(command, signal) }
    return await this.#trial!.failure
  }
}

async function tryOut([program, ...args]: string[], signal: AbortSignal | undefined) {
  const options = { env: {}, timeout: TRIAL_MS, killSignal: 'SIGKILL', signal } as const
  try {
    await promisify(execFile)(program!, [...args, '-version'], options)
    return undefined
  } catch (error) {
    const { stderr = '' } = error as { stderr?: string }
    return `it doesn't start in bubblewrap (${stderr.trim().split('\n')[0] || 'no reason given'})`
  }
}
