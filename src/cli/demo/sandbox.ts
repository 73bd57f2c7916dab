/** The temporary folder and peers of `demo`, and the commands that it runs on them. */

import { once } from 'node:events'
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DpsError, delay, isAlive, shellWord } from '../../base/index.js'
import { readApiFile } from '../../client/index.js'
import { configPathOf } from '../../config/index.js'
import type { CommandContext } from '../api/context.js'
import { processUsing } from '../api/node-process.js'
import { ownCommand } from '../api/own-command.js'
import { OWNER_VARIABLE } from '../node/background.js'

/** How long a step may wait for something that becomes true by itself, such as an election. */
const WAIT_MS = 30_000
const READING_MS = 3_000
const RETRY_MS = 200
const EXIT_POLL_MS = 25

/** The settings that keep a peer on this machine, and away from the ports of real nodes. */
const configOf = (name: string) => `[node]
name = "${name}"

[network]
listen = ["/ip4/127.0.0.1/tcp/0"]
mdns = false

[api]
listen = "127.0.0.1:0"
`

export interface Peer {
  name: string
  dataDir: string
}

/** What a command must do for the tour to continue. */
export interface Expectation {
  /** @default 0 */
  exitCode?: number
  /** A text that the output must contain. */
  prints?: string
  /** Whether to repeat the command until it succeeds. Only the last attempt is shown. */
  retries?: boolean
}

/** Runs this program in child processes on temporary data directories, and shows what it prints. */
export class Sandbox {
  readonly folder: string
  readonly peers: readonly Peer[]
  readonly #context: CommandContext
  #steps = 0

  private constructor(context: CommandContext, folder: string, peers: readonly Peer[]) {
    this.#context = context
    this.folder = folder
    this.peers = peers
  }

  /** Creates the data directories of up to nine peers, without starting them. */
  static async create(context: CommandContext, total: number): Promise<Sandbox> {
    const folder = await mkdtemp(join(tmpdir(), 'dps-demo-'))
    const peers = [...'abcdefghi'.slice(0, total)].map((name) => ({
      name,
      dataDir: join(folder, name),
    }))
    for (const { name, dataDir } of peers) {
      await mkdir(dataDir)
      await writeFile(configPathOf(dataDir), configOf(name))
    }
    return new Sandbox(context, folder, peers)
  }

  /** Prints the heading of the next step. On a terminal, it first leaves time to read the last. */
  async step(title: string): Promise<void> {
    const context = this.#context
    if (context.json) return context.value({ event: 'step', title })
    if (this.#steps > 0) {
      if (context.out.isTTY) await delay(READING_MS, { signal: context.signal })
      context.line('')
    }
    context.line(context.bold(`${++this.#steps}. ${title}`))
  }

  /** Prints an explanation, or an action that is not a command of this program. */
  say(text: string): void {
    const context = this.#context
    if (context.json) context.value({ event: 'comment', text })
    else context.line(context.dim(`# ${text}`))
  }

  /**
   * Runs a command on a peer, prints it with its output, and returns its stdout.
   *
   * @throws INTERNAL if the command doesn't meet the expectation
   */
  async run(peer: Peer, words: readonly string[], expected: Expectation = {}): Promise<string> {
    const { exitCode = 0, prints = '', retries = false } = expected
    const context = this.#context
    const args = [...words, '--data-dir', peer.dataDir]
    const command = [context.io.program, ...args.map(shellWord)].join(' ')
    if (!context.json) context.line(context.bold(`$ ${command}`))
    const { code, output, stdout } = await this.#repeat(
      args,
      ({ code, output }) => !retries || (code === exitCode && output.includes(prints)),
    )
    if (context.json) context.value({ event: 'command', command, output, exitCode: code })
    else for (const line of output.match(/.+/g) ?? []) context.line(`  ${line}`)
    if (code !== exitCode)
      throw tourError(`its last command exited with ${code} instead of ${exitCode}`)
    if (!output.includes(prints)) throw tourError(`its last command did not print ${prints}`)
    return stdout
  }

  /**
   * Runs a command with `--json` without showing it, and returns its result.
   *
   * @param until the command is repeated until its result meets this condition
   * @throws INTERNAL if that doesn't happen in time
   */
  async query<T>(
    peer: Peer,
    words: readonly string[],
    until?: { what: string; isMet(result: T): boolean },
  ): Promise<T> {
    const isDone = ({ code, stdout }: Outcome) =>
      code === 0 && (until?.isMet(JSON.parse(stdout)) ?? true)
    const outcome = await this.#repeat([...words, '--json', '--data-dir', peer.dataDir], isDone)
    if (isDone(outcome)) return JSON.parse(outcome.stdout)
    const failure = `"${words.join(' ')}" failed on ${peer.name}: ${outcome.output.trim()}`
    throw tourError(outcome.code === 0 ? `it waited in vain until ${until?.what}` : failure)
  }

  /** Returns the process id of a peer, or undefined if it is not running. */
  pidOf({ dataDir }: Peer): Promise<number | undefined> {
    return processUsing(dataDir)
  }

  /** Returns the URL of a running peer's API. */
  apiOf({ dataDir }: Peer): string | undefined {
    return readApiFile(dataDir)?.url
  }

  /** Kills a peer without a shutdown, like a power cut, and waits until it has exited. */
  async kill(peer: Peer): Promise<void> {
    const pid = await this.pidOf(peer)
    if (pid === undefined) return
    try {
      process.kill(pid, 'SIGKILL')
    } catch {
      // It has exited in the meantime.
    }
    const untilMs = performance.now() + WAIT_MS
    while (isAlive(pid) && performance.now() < untilMs) await delay(EXIT_POLL_MS)
  }

  /** Kills all peers and deletes the folder. */
  async remove(): Promise<void> {
    await Promise.all(this.peers.map((peer) => this.kill(peer)))
    await rm(this.folder, { recursive: true, force: true, maxRetries: 5 })
  }

  /** Runs a command until it is done or the time is up, and returns the last outcome. */
  async #repeat(args: readonly string[], isDone: (outcome: Outcome) => boolean): Promise<Outcome> {
    const untilMs = performance.now() + WAIT_MS
    for (;;) {
      const outcome = await this.#execute(args)
      if (isDone(outcome) || performance.now() > untilMs) return outcome
      await delay(RETRY_MS, { signal: this.#context.signal })
    }
  }

  async #execute(args: readonly string[]): Promise<Outcome> {
    const { io, signal } = this.#context
    signal.throwIfAborted()
    // The user's variables may point to their real node, or give it other addresses and peers.
    const inherited = Object.entries(io.env).filter(([name]) => !name.startsWith('DPS_'))
    const own = { DPS_COMMAND: io.program, [OWNER_VARIABLE]: String(process.pid) }
    const [program, ...script] = ownCommand()
    const child = process
      .getBuiltinModule('node:child_process')
      .spawn(program, [...script, ...args], {
        env: { ...Object.fromEntries(inherited), ...own },
        stdio: ['ignore', 'pipe', 'pipe'],
        windowsHide: true,
      })
    const outcome = { code: 0, stdout: '', output: '' }
    child.stdout.setEncoding('utf8').on('data', (text: string) => {
      outcome.stdout += text
      outcome.output += text
    })
    child.stderr.setEncoding('utf8').on('data', (text: string) => {
      outcome.output += text
    })
    // Wait for an interrupted command too, so that it leaves nothing in the deleted folder.
    const interrupt = () => void child.kill()
    signal.addEventListener('abort', interrupt)
    const [code] = await once(child, 'close').finally(() =>
      signal.removeEventListener('abort', interrupt),
    )
    signal.throwIfAborted()
    return { ...outcome, code: code ?? -1 }
  }
}

interface Outcome {
  code: number
  stdout: string
  /** Both stdout and stderr, in the order in which they arrived. */
  output: string
}

/** Creates the error that ends the tour. */
export function tourError(why: string): DpsError {
  return new DpsError('INTERNAL', `the tour failed, because ${why}`)
}
