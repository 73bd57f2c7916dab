/** The interface and helpers shared by the service managers of all operating systems. */
import { spawn } from 'node:child_process'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { dirname } from 'node:path'
import { DpsError } from '../../base/index.js'

export interface ServiceManager {
  /** Path of the file that defines the service. */
  readonly path: string
  /** The shell command that shows the service's log. */
  readonly logCommand: string
  /**
   * Checks whether the service manager is available. Returns undefined if it is. Otherwise returns
   * the end of an error message that starts with "services require".
   */
  problem(): Promise<string | undefined>
  isInstalled(): Promise<boolean>
  isRunning(): Promise<boolean>
  /**
   * Installs the service, replacing any existing one, and starts it.
   *
   * @param command the program and its arguments, with absolute paths
   * @returns notes and warnings for the user
   */
  install(command: readonly string[]): Promise<string[]>
  /** Stops the service and deletes its files. */
  remove(): Promise<void>
}

export interface ManagerInit {
  env: NodeJS.ProcessEnv
  signal: AbortSignal
  /** Gracefully stops the node or device that uses the data directory, if one is running. */
  stop(): Promise<unknown>
}

/** Runs the command-line tool of a service manager, such as `systemctl` or `launchctl`. */
export class ManagerProgram {
  readonly #words: readonly string[]
  readonly #env: NodeJS.ProcessEnv

  /**
   * Creates a runner for one tool.
   *
   * @param words the tool's name, followed by the options to pass on every call
   */
  constructor(words: readonly string[], env: NodeJS.ProcessEnv) {
    this.#words = words
    this.#env = env
  }

  /**
   * Runs the tool and returns its exit code and its combined stdout and stderr. The code is 127 if
   * the tool is not installed.
   */
  run(...args: string[]): Promise<{ code: number; output: string }> {
    const [name = '', ...options] = this.#words
    return new Promise((resolve, reject) => {
      const child = spawn(name, [...options, ...args], {
        env: this.#env,
        stdio: ['ignore', 'pipe', 'pipe'],
      })
      let output = ''
      for (const stream of [child.stdout, child.stderr]) {
        stream.on('data', (text) => {
          output += text
        })
      }
      child.once('error', (error: NodeJS.ErrnoException) => {
        if (error.code === 'ENOENT') resolve({ code: 127, output: '' })
        else reject(error)
      })
      child.once('close', (code) => resolve({ code: code ?? 1, output }))
    })
  }

  /** Runs the tool and returns true if it exits with 0. */
  async succeeds(...args: string[]): Promise<boolean> {
    return (await this.run(...args)).code === 0
  }

  /**
   * Runs the tool and requires it to succeed.
   *
   * @throws INTERNAL with the tool's output if it fails
   */
  async runOrThrow(args: readonly string[], hint?: string): Promise<void> {
    const { code, output } = await this.run(...args)
    if (code === 0) return
    const what = `${this.#words[0]} ${args.join(' ')} failed: ${output.trim()}`
    throw new DpsError('INTERNAL', what, { exitCode: 1, ...(hint && { hint }) })
  }

  /**
   * Checks whether the service manager responds. The result has the same form as that of
   * {@link ServiceManager.problem}.
   *
   * @param args the arguments of a call that has no side effects
   */
  async problem(manager: string, ...args: string[]): Promise<string | undefined> {
    const { code, output } = await this.run(...args)
    const why = output.trim().split('\n')[0] ?? ''
    return code === 0
      ? undefined
      : `${manager}, which is not responding on this machine${why && `: ${why}`}`
  }
}

/**
 * Writes one of the service's files, or deletes it if `content` is undefined.
 *
 * @throws PERMISSION_DENIED, with the given hint, if the file can't be written
 */
export async function setFile(path: string, content: string | Buffer | undefined, hint?: string) {
  try {
    if (content === undefined) return await rm(path, { force: true })
    await mkdir(dirname(path), { recursive: true })
    // launchd rejects a file that other users can write to.
    await writeFile(path, content, { mode: 0o644 })
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException
    if (code !== 'EACCES' && code !== 'EPERM') throw cause
    const options = { cause, ...(hint && { hint }) }
    throw new DpsError('PERMISSION_DENIED', `can't write to ${path}`, options)
  }
}

/** Escapes text for use as the content of an XML element. */
export function xmlText(text: string): string {
  return text.replace(/[&<>\r]/g, (character) => `&#${character.charCodeAt(0)};`)
}
