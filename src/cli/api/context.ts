/** Gives a command its settings, its output, its abort signal, and the API of a node. */
import { statSync } from 'node:fs'
import {
  type CommandForm,
  completeCommands,
  DpsError,
  isSingleExecutable,
  isSuspended,
  ownExecutable,
  shellWord,
  toDpsError,
} from '../../base/index.js'
import {
  ApiClient,
  type ApiClientInit,
  findRunningNode,
  hasDataDir,
  isDevice,
  type RunningNode,
  trustedBy,
  trustedWithKey,
} from '../../client/index.js'
import type { Settings, Source } from '../../config/index.js'
import type { DeviceLink } from '../../device/index.js'
import { tilde, usageError } from '../output/errors.js'
import { columns, fittedColumns, localTime, peerPrefixes, shown } from '../output/format.js'
import { completeHint, type HintContext } from '../output/hints.js'
import type { Io, Output } from '../output/io.js'
import { ProgressBar } from '../output/progress.js'
import { awaitNode, processUsing } from './node-process.js'

export type Operand = string | string[] | undefined
export type Options = Readonly<Record<string, unknown>>
/** Runs a command. Resolves to its exit code, or to nothing for 0. */
export type CliCommand = (
  context: CommandContext,
  args: readonly Operand[],
  options: Options,
  // biome-ignore lint/suspicious/noConfusingVoidType: most handlers just end
) => Promise<number | void>

export interface CommandContextInit {
  io: Io
  out: Output
  err: Output
  settings: Settings
  sources: ReadonlyMap<string, Source>
  signal: AbortSignal
  hints: HintContext
  /** `--verbose`. @default false */
  verbose?: boolean
  /** Whether the command may show the node's own replica while there is no quorum. @default false */
  acceptsStale?: boolean
  /** A node on another machine. Undefined: the one on the data directory. */
  remote?: RemoteNode | undefined
  colors: { out: boolean; err: boolean }
}

export interface RemoteNode {
  url: string
  token: string
  /** See {@link trustedBy}. */
  ca: string | undefined
  /** See {@link trustedWithKey}. */
  sharedKey: string | undefined
}

/** A connection to a node. If `offline` is true, the node runs in this process, only for this command. */
export interface Connection {
  client: ApiClient
  offline: boolean
  /** The address of the API, without a path. */
  url: string
}

export class CommandContext {
  readonly io: Io
  readonly out: Output
  readonly err: Output
  readonly settings: Settings
  readonly sources: ReadonlyMap<string, Source>
  /** Aborted by Ctrl-C, and when nobody reads stdout any more. */
  readonly signal: AbortSignal
  readonly colors: { out: boolean; err: boolean }
  readonly progress: ProgressBar
  /** Whether the user has asked for details, such as CIDs and the roles in Raft. */
  readonly verbose: boolean
  readonly #hints: HintContext
  readonly remote: RemoteNode | undefined
  readonly #acceptsStale: boolean
  #saidStale = false
  #connection: Connection | undefined
  /** Of the node on this machine that `#connection` leads to. */
  #token: string | undefined
  readonly #closers: (() => Promise<void>)[] = []

  constructor(init: CommandContextInit) {
    this.io = init.io
    this.out = init.out
    this.err = init.err
    this.settings = init.settings
    this.sources = init.sources
    this.signal = init.signal
    this.colors = init.colors
    this.verbose = init.verbose ?? false
    this.#hints = init.hints
    this.remote = init.remote
    this.#acceptsStale = init.acceptsStale ?? false
    this.progress = new ProgressBar(init.err, {
      enabled: init.err.isTTY && init.settings.output.progress && !init.settings.output.json,
      colors: init.colors.err,
    })
  }

  /** Whether the node may run on another machine, and the command has only the rights of a token. */
  get isRemote(): boolean {
    return this.remote !== undefined || this.isDevice
  }

  /** Whether the command uses the cluster as a device. */
  get isDevice(): boolean {
    return this.remote === undefined && isDevice(this.settings.dataDir)
  }

  /** How the user has to type a command for the same node. */
  get commandForm(): CommandForm {
    const { program, nodeFlag } = this.#hints
    return { program, nodeFlag, ...(isSingleExecutable() && { executable: ownExecutable() }) }
  }

  get json(): boolean {
    return this.settings.output.json
  }

  /** Progress events per second that the node should send. 0 if no progress is shown. */
  get progressHz(): number {
    return this.progress.enabled ? 10 : 0
  }

  /** Prints a line of a result for people. */
  line(text: string): void {
    this.progress.clear()
    this.out.line(text)
  }

  /** Prints a table for people. The column `elastic` is shortened if the table is wider than the terminal. */
  table(rows: readonly (readonly string[])[], elastic: number): void {
    const { isTTY, columns: width } = this.out
    const lines = isTTY ? fittedColumns(rows, { width, elastic }) : columns(rows)
    for (const line of lines) this.line(line)
  }

  /**
   * Returns a function that formats peer ids for tables. On a terminal it shortens them to prefixes, which
   * all commands accept.
   */
  peerLabels(peerIds: readonly string[]): (peerId: string) => string {
    return this.out.isTTY ? peerPrefixes(peerIds) : (peerId) => peerId
  }

  /** Prints a result for programs, as one line of JSON. */
  value(value: unknown): void {
    this.progress.clear()
    this.out.line(JSON.stringify(value))
  }

  /** Completes a hint from the node, so that its commands can be pasted. Empty if the hint doesn't apply. */
  hint(text: string): string {
    return shown(completeHint(text, this.#hints) ?? '')
  }

  /** Prints information that is not part of the result to stderr. Commands in it are completed as in hints. */
  note(text: string): void {
    this.noteAsIs(completeCommands(text, this.#hints))
  }

  /** As {@link note}, for a text without commands. The names of files in it may look like commands. */
  noteAsIs(text: string): void {
    this.progress.clear()
    if (!this.json) {
      this.err.line(shown(text))
      return
    }
    // Notes are JSON too, so that programs can parse all of stderr.
    const [, kind = 'note', what = text] = /^(note|warning): (.*)$/s.exec(text) ?? []
    this.err.line(JSON.stringify({ [kind]: what }))
  }

  /** Prints a summary in place of the progress bar. Prints nothing if there was none. */
  sumUp(text: string): void {
    if (this.progress.enabled) this.note(text)
  }

  dim(text: string): string {
    return this.colors.out ? `\x1b[2m${text}\x1b[0m` : text
  }

  bold(text: string): string {
    return this.colors.out ? `\x1b[1m${text}\x1b[0m` : text
  }

  /** For commands that use the data directory and its node. @throws a usage error if another node was named, or on a device */
  requireOwnNode(command: string, advice = 'run it there, without --node and DPS_NODE'): void {
    this.refuseDevice(command)
    if (this.remote === undefined) return
    const what = `${command} works only on the machine of the node, not through ${this.remote.url}`
    throw usageError(what, advice)
  }

  /** @throws a usage error on a device */
  refuseDevice(command: string): void {
    if (!this.isDevice) return
    throw usageError(
      `${command} needs a node, and this computer is a device`,
      'run it on a node; to have a node here, first run: dps-node device leave',
    )
  }

  /** Opens the link of this device to its cluster, until the command ends. */
  async deviceLink(): Promise<DeviceLink> {
    const { DeviceLink } = await import('../../device/index.js')
    const { bootstrap: addrs, mdns } = this.settings.network
    const link = DeviceLink.open(this.settings.dataDir, { addrs, mdns })
    this.#closers.push(() => link.close())
    return link
  }

  /** Finds the node or device that runs on this data directory. Waits for a node that is starting. */
  async findNode(): Promise<RunningNode | undefined> {
    const { dataDir } = this.settings
    const found = await awaitNode(dataDir, {
      signal: this.signal,
      onWait: (pid) => {
        if (!this.progress.enabled) return
        this.note(`note: waiting for process ${pid}, which uses ${tilde(dataDir)}`)
      },
    })
    if (found !== undefined && isSuspended(found.pid))
      this.note(
        `note: process ${found.pid} is suspended and can't answer; resume it with: kill -CONT ${found.pid}`,
      )
    return found
  }

  /** Connects to the running node. Rejects with UNAVAILABLE if none runs on this data directory. */
  async running(): Promise<Connection> {
    if (this.#connection !== undefined) return this.#connection
    if (this.remote !== undefined) return await this.#connectTo(this.remote)
    if (this.isDevice) return await this.#connectAsDevice()
    const found = await this.findNode()
    if (found === undefined) throw noNodeError(this.settings.dataDir)
    return await this.#connect(found, false)
  }

  /**
   * Connects to the running node. If there is none, starts a node inside this process that works only on the
   * data directory. With `repair`, volumes of chunks that are too damaged to be opened are rebuilt first. With
   * `reportsDamage`, the command reports damaged chunks itself, so the log doesn't. With `acceptsLoss`, folders are
   * opened even if a disk of their pool is missing.
   */
  async node({
    repair = false,
    reportsDamage = false,
    acceptsLoss = false,
  } = {}): Promise<Connection> {
    if (this.#connection !== undefined) return this.#connection
    if (this.remote !== undefined) return await this.#connectTo(this.remote)
    if (this.isDevice) return await this.#connectAsDevice()
    const { dataDir } = this.settings
    const found = await this.findNode()
    if (found !== undefined) return await this.#connect(found, false)
    // The version file may be among the lost files. Opening the directory then says how to recreate it.
    if (!acceptsLoss && !hasDataDir(dataDir)) throw noDataDirError(dataDir)
    const { createNode } = await import('../../node/index.js')
    const settings: Settings = { ...this.settings, offline: true, reportsDamage }
    // The command prints its own messages. Of the node inside this process, only warnings are interesting.
    if (!['flag', 'env'].includes(this.sources.get('log.level') ?? '')) {
      settings.log = { ...settings.log, level: 'warn' }
    }
    const start = async () => {
      const node = await createNode({ ...settings, repair, acceptsLoss })
      this.#closers.push(() => node.stop())
      await node.start()
      return node
    }
    const node = await start().catch(async (error) => {
      // Another command has just opened the data directory.
      if (toDpsError(error).exitCode === 11 && (await processUsing(dataDir)) !== undefined)
        return undefined
      throw error
    })
    if (node === undefined) return await this.node({ repair, reportsDamage, acceptsLoss })
    return await this.#connect(node.api, true)
  }

  /** Returns the client to use after a cut. A node on this machine that has restarted may have another address and token. */
  async reconnect(): Promise<ApiClient> {
    const isFixed = this.isRemote || this.#connection!.offline
    const found = isFixed ? undefined : await findRunningNode(this.settings.dataDir)
    if (found && (found.url !== this.#connection!.url || found.token !== this.#token))
      await this.#connect(found, false)
    return this.#connection!.client
  }

  async #connectTo({ url, token, ca, sharedKey }: RemoteNode): Promise<Connection> {
    const tls = sharedKey
      ? trustedWithKey(sharedKey)
      : await trustedBy(url, ca, { signal: this.signal })
    return await this.#connect({ url, token, tls }, false)
  }

  async #connect({ url, token, tls }: ApiClientInit, offline: boolean): Promise<Connection> {
    if (this.remote === undefined && this.io.env.DPS_TOKEN) {
      const advice = offline ? '' : `; to use the token, add --node ${url}`
      this.noteAsIs(
        `warning: DPS_TOKEN is ignored, and this command has the owner's rights${advice}`,
      )
    }
    this.#token = token
    return this.#use(new ApiClient({ url, token, tls, onStale: this.#onStale(offline) }), offline)
  }

  /** Each command has its own connection, so it works the same with and without a running device. */
  async #connectAsDevice(): Promise<Connection> {
    const link = await this.deviceLink()
    return this.#use(link.client({ onStale: this.#onStale(false) }), false)
  }

  #use(client: ApiClient, offline: boolean): Connection {
    this.#closers.push(() => client.close())
    this.#connection = { client, offline, url: client.url }
    return this.#connection
  }

  #onStale(offline: boolean): ApiClientInit['onStale'] {
    return this.#acceptsStale ? (since) => this.#sayStale(since, offline) : undefined
  }

  #sayStale(since: string, offline: boolean): void {
    if (this.#saidStale) return
    this.#saidStale = true
    const why = offline ? 'the node is not running' : 'the node has no quorum'
    const warning = `this may be out of date: ${why}, so changes since ${localTime(since)} are not known here`
    if (this.json) this.err.line(JSON.stringify({ warning, staleSince: since }))
    else this.note(`warning: ${warning}`)
  }

  /** Translates errors of the node inside this process, which the user doesn't know about. */
  explain(thrown: unknown): DpsError {
    const error = toDpsError(thrown)
    const inside = this.#connection?.offline && error.reason === 'NODE_NOT_RUNNING'
    if (inside) return noNodeError(this.settings.dataDir)
    // The user didn't cancel the call. The node did, because it is being stopped.
    if (error.code === 'CANCELLED' && !this.signal.aborted) {
      return new DpsError('UNAVAILABLE', 'the node is stopping', {
        reason: 'NODE_STOPPING',
        cause: error,
        hint: 'run it again when the node is back; finished work is kept',
      })
    }
    return error
  }

  /** Adds something that the command has opened. */
  closeAtEnd(close: () => Promise<void>): void {
    this.#closers.push(close)
  }

  /** Closes everything that was opened, in reverse order. Rejects with the first error, after all is closed. */
  async close(): Promise<void> {
    this.progress.clear()
    let failure: unknown
    for (let closer = this.#closers.pop(); closer !== undefined; closer = this.#closers.pop()) {
      try {
        await closer()
      } catch (error) {
        failure ??= error
      }
    }
    if (failure !== undefined) throw failure
  }
}

export function noNodeError(dataDir: string): DpsError {
  if (isTaken(dataDir)) return noDataDirError(dataDir)
  return new DpsError('UNAVAILABLE', `no node is running on ${tilde(dataDir)}`, {
    reason: 'NODE_NOT_RUNNING',
    hint: 'start one with: dps-node',
  })
}

export function noDataDirError(dataDir: string): DpsError {
  if (isTaken(dataDir)) {
    return new DpsError(
      'FAILED_PRECONDITION',
      `${tilde(dataDir)} is a file, not a data directory`,
      {
        hint: 'choose another with: --data-dir DIR',
        exitCode: 10,
      },
    )
  }
  return new DpsError('FAILED_PRECONDITION', `no data directory at ${tilde(dataDir)}`, {
    hint: 'create one with: dps-node init',
    exitCode: 10,
  })
}

/** Whether the path of the data directory is a file. */
function isTaken(dataDir: string): boolean {
  return statSync(dataDir, { throwIfNoEntry: false })?.isDirectory() === false
}

/** Returns the option that a command in a hint needs to use the same data directory. */
export function dataDirFlag(dataDir: string): string {
  const shortened = tilde(dataDir)
  if (shortened === '~/.dps') return ''
  // A shell doesn't replace a quoted "~".
  return ` --data-dir ${shellWord(shortened) === shortened ? shortened : shellWord(dataDir)}`
}
