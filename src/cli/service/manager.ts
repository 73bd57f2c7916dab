/** What the service managers of all systems have in common. */
import { spawn } from 'node:child_process'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { dirname } from 'node:path'
import { DpsError } from '../../base/index.js'

export interface ServiceManager {
  /** The file that describes the service. */
  readonly path: string
  /** The command that shows the log. */
  readonly logCommand: string
  /** Says why the manager can't be used, as the end of a sentence. Undefined if it can. */
  problem(): Promise<string | undefined>
  isInstalled(): Promise<boolean>
  isRunning(): Promise<boolean>
  /**
   * Replaces an earlier service, and starts it.
   * @param command the program and its arguments, by absolute paths
   * @returns notes and warnings for the user
   */
  install(command: readonly string[]): Promise<string[]>
  /** Stops the service, and deletes its files. */
  remove(): Promise<void>
}

export interface ManagerInit {
  env: NodeJS.ProcessEnv
  signal: AbortSignal
  /** Stops the node or device of the data directory cleanly, if it runs. */
  stop(): Promise<unknown>
}

/** A program that manages services. */
export class ManagerProgram {
  readonly #words: readonly string[]
  readonly #env: NodeJS.ProcessEnv

  /** @param words its name, and the options for each call */
  constructor(words: readonly string[], env: NodeJS.ProcessEnv) {
    this.#words = words
    this.#env = env
  }

  /** The code is 127 if the program is missing. */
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

  async succeeds(...args: string[]): Promise<boolean> {
    return (await this.run(...args)).code === 0
  }

  /** @throws INTERNAL with the output of the program, if it fails */
  async must(args: readonly string[], hint?: string): Promise<void> {
    const { code, output } = await this.run(...args)
    if (code === 0) return
    const what = `${this.#words[0]} ${args.join(' ')} failed: ${output.trim()}`
    throw new DpsError('INTERNAL', what, { exitCode: 1, ...(hint && { hint }) })
  }

  /** See {@link ServiceManager.problem}. @param args a call that changes nothing */
  async problem(manager: string, ...args: string[]): Promise<string | undefined> {
    const { code, output } = await this.run(...args)
    const why = output.trim().split('\n')[0] ?? ''
    return code === 0 ? undefined : `${manager}, which does not answer here${why && `: ${why}`}`
  }
}

/** Writes a file of a service, or deletes it. @throws PERMISSION_DENIED with this hint */
export async function setFile(path: string, content: string | Buffer | undefined, hint?: string) {
  try {
    if (content === undefined) return await rm(path, { force: true })
    await mkdir(dirname(path), { recursive: true })
    // launchd refuses a file that others can write.
    await writeFile(path, content, { mode: 0o644 })
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException
    if (code !== 'EACCES' && code !== 'EPERM') throw cause
    const options = { cause, ...(hint && { hint }) }
    throw new DpsError('PERMISSION_DENIED', `${path} can't be written`, options)
  }
}

/** Escapes the text of an element of XML. */
export function xmlText(text: string): string {
  return text.replace(/[&<>\r]/g, (character) => `&#${character.charCodeAt(0)};`)
}
