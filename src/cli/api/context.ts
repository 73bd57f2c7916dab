/**
 * The context that a CLI command runs in: its settings, its output streams, its abort signal and
 * its connection to a node.
 *
 * Commands don't need to know where their node is. The context connects on first use and then
 * reuses the connection. It picks a remote node if `--node` or `DPS_NODE` is set, the cluster if
 * this computer is a device, and otherwise the node that is running on the data directory. If no
 * node is running, `running()` fails, whereas `node()` starts an offline node inside this process.
 * That node is called through the same API client, so a command needs only one code path. The node
 * and device modules are imported on demand, so commands that don't need them don't pay for loading
 * them.
 *
 * Results go to stdout, and notes and warnings go to stderr. With `--json`, notes are JSON too, so
 * that programs can parse both streams. The printing methods clear the progress bar first. Commands
 * quoted in notes and hints are completed with the program name and the flag that selects this
 * node, so that the user can paste them.
 *
 * Everything that a command opens is registered with the context. `close()` releases it in reverse
 * order, whether the command succeeded or failed, and continues past errors so that an in-process
 * node is always stopped.
 */
import { statSync } from 'node:fs'
import {
  type CommandForm,
  completeCommands,
  DpsError,
  isSingleExecutable,
  isSuspended,
  ownExecutable,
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
import type { DeviceLink } from '../../paired-device/index.js'
import { pathWord, tilde, usageError } from '../output/errors.js'
import { columns, fittedColumns, localTime, peerPrefixes, shown } from '../output/format.js'
import { completeHint, type HintContext } from '../output/hints.js'
import type { Io, Output } from '../output/io.js'
import { ProgressBar } from '../output/progress.js'
import { awaitNode, processUsing } from './node-process.js'

export type Operand = string | string[] | undefined
export type Options = Readonly<Record<string, unknown>>
/** The handler of a CLI command. It resolves to the exit code, or to nothing for exit code 0. */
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
  /**
   * Whether `--verbose` was given.
   * @default false
   */
  verbose?: boolean
  /**
   * Whether the command accepts stale reads from the node's local replica while the cluster has no
   * quorum.
   * @default false
   */
  acceptsStale?: boolean
  /**
   * Whether the command also works with a node that is too old for other commands.
   * @default false
   */
  acceptsOldNode?: boolean
  /**
   * The remote node to connect to. If undefined, the command uses the node on the data directory.
   */
  remote?: RemoteNode | undefined
  colors: { out: boolean; err: boolean }
}

export interface RemoteNode {
  url: string
  token: string
  /** Identifies the certificate authority to trust for TLS. See {@link trustedBy}. */
  ca: string | undefined
  /**
   * A pre-shared key that authenticates the TLS connection instead of a certificate authority. See
   * {@link trustedWithKey}.
   */
  sharedKey: string | undefined
}

/**
 * A connection to a node. If `offline` is true, the node was started inside this process just for
 * this command.
 */
export interface Connection {
  client: ApiClient
  offline: boolean
  /** The base URL of the API, without a path. */
  url: string
}

/**
 * Provides a running command with its settings, output streams and node connection, and releases
 * the command's resources when it finishes.
 */
export class CommandContext {
  readonly io: Io
  readonly out: Output
  readonly err: Output
  readonly settings: Settings
  readonly sources: ReadonlyMap<string, Source>
  /** Aborted when the user presses Ctrl-C or the reader of stdout closes the pipe. */
  readonly signal: AbortSignal
  readonly colors: { out: boolean; err: boolean }
  readonly progress: ProgressBar
  /** Whether the user asked for details such as CIDs and Raft roles (`--verbose`). */
  readonly verbose: boolean
  readonly #hints: HintContext
  readonly remote: RemoteNode | undefined
  readonly #acceptsStale: boolean
  readonly #acceptsOldNode: boolean
  #saidStale = false
  #connection: Connection | undefined
  /** The API token that `#connection` uses. A local node gets a new token when it restarts. */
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
    this.#acceptsOldNode = init.acceptsOldNode ?? false
    this.progress = new ProgressBar(init.err, {
      enabled: init.err.isTTY && init.settings.output.progress && !init.settings.output.json,
      colors: init.colors.err,
    })
  }

  /**
   * Whether the command connects through `--node` or as a device. If so, it has only the
   * permissions of its token.
   */
  get isRemote(): boolean {
    return this.remote !== undefined || this.isDevice
  }

  /** Whether the command connects to the cluster as a device. */
  get isDevice(): boolean {
    return this.remote === undefined && isDevice(this.settings.dataDir)
  }

  /**
   * The program name and flags that the user must type to run another command against the same
   * node.
   */
  get commandForm(): CommandForm {
    const { program, nodeFlag } = this.#hints
    return { program, nodeFlag, ...(isSingleExecutable() && { executable: ownExecutable() }) }
  }

  /** The command-line arguments, without the program name. */
  get argv(): readonly string[] {
    return this.#hints.argv
  }

  /** Whether the command prints JSON instead of human-readable text. */
  get json(): boolean {
    return this.settings.output.json
  }

  /**
   * The number of progress events per second to request from the node, or 0 if no progress bar is
   * shown.
   */
  get progressHz(): number {
    return this.progress.enabled ? 10 : 0
  }

  /** Prints one line of human-readable output to stdout. */
  line(text: string): void {
    this.progress.clear()
    this.out.line(text)
  }

  /**
   * Prints a human-readable table to stdout. If it is wider than the terminal, the column at index
   * `elastic` is truncated.
   */
  table(rows: readonly (readonly string[])[], elastic: number): void {
    const { isTTY, columns: width } = this.out
    const lines = isTTY ? fittedColumns(rows, { width, elastic }) : columns(rows)
    for (const line of lines) this.line(line)
  }

  /**
   * Returns a function that formats peer ids for tables. On a terminal it shortens them to
   * prefixes, which all commands accept.
   */
  peerLabels(peerIds: readonly string[]): (peerId: string) => string {
    return this.out.isTTY ? peerPrefixes(peerIds) : (peerId) => peerId
  }

  /** Prints a machine-readable result to stdout as one line of JSON. */
  value(value: unknown): void {
    this.progress.clear()
    this.out.line(JSON.stringify(value))
  }

  /**
   * Adds the program name and node flag to the commands in a hint from the node, so that the user
   * can paste them. Returns an empty string if the hint doesn't apply to this command.
   */
  hint(text: string): string {
    return shown(completeHint(text, this.#hints) ?? '')
  }

  /**
   * Prints an informational note to stderr. Commands quoted in the text get the program name and
   * node flag, as in {@link hint}.
   */
  note(text: string): void {
    this.noteAsIs(completeCommands(text, this.#hints))
  }

  /**
   * Prints a note to stderr without rewriting the commands in it, unlike {@link note}. Use it for
   * text that contains file names, which could be mistaken for commands.
   */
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

  /**
   * Replaces the progress bar with a summary line. Prints nothing if the progress bar is disabled.
   */
  printSummary(text: string): void {
    if (this.progress.enabled) this.note(text)
  }

  /** Wraps text in the ANSI codes for dim text, if colors are enabled on stdout. */
  dim(text: string): string {
    return this.colors.out ? `\x1b[2m${text}\x1b[0m` : text
  }

  /** Wraps text in the ANSI codes for bold text, if colors are enabled on stdout. */
  bold(text: string): string {
    return this.colors.out ? `\x1b[1m${text}\x1b[0m` : text
  }

  /**
   * Checks that the command targets the node on the local data directory.
   *
   * @throws a usage error if a remote node was specified, or if this computer is a device
   */
  requireOwnNode(command: string, advice = 'run it there, without --node and DPS_NODE'): void {
    this.refuseDevice(command)
    if (this.remote === undefined) return
    const what = `${command} must be run on the node's own machine, not through ${this.remote.url}`
    throw usageError(what, advice)
  }

  /**
   * Checks that this computer is not a device, for commands that require a node.
   *
   * @throws a usage error if this computer is a device
   */
  refuseDevice(command: string): void {
    if (!this.isDevice) return
    throw usageError(
      `${command} requires a node, but this computer is a device`,
      'run it on a node; to run a node on this computer, first run: dps-node device leave',
    )
  }

  /**
   * Opens this device's connection to its cluster. The connection is closed when the command
   * finishes.
   */
  async deviceLink(): Promise<DeviceLink> {
    const { DeviceLink } = await import('../../paired-device/index.js')
    const { bootstrap: addrs, mdns } = this.settings.network
    const link = DeviceLink.open(this.settings.dataDir, { addrs, mdns })
    this.#closers.push(() => link.close())
    return link
  }

  /**
   * Finds the node or device process that is running on this data directory. If a node is still
   * starting, waits for it.
   */
  async findNode(): Promise<RunningNode | undefined> {
    const { dataDir } = this.settings
    const found = await awaitNode(dataDir, {
      signal: this.signal,
      onWait: (pid) => {
        if (!this.progress.enabled) return
        this.note(`note: waiting for process ${pid}, which is using ${tilde(dataDir)}`)
      },
    })
    if (found !== undefined && isSuspended(found.pid))
      this.note(
        `note: process ${found.pid} is suspended and can't respond; resume it with: kill -CONT ${found.pid}`,
      )
    return found
  }

  /**
   * Connects to the running node.
   *
   * @throws UNAVAILABLE if no node is running on this data directory
   */
  async running(): Promise<Connection> {
    if (this.#connection !== undefined) return this.#connection
    if (this.remote !== undefined) return await this.#connectTo(this.remote)
    if (this.isDevice) return await this.#connectAsDevice()
    const found = await this.findNode()
    if (found === undefined) throw noNodeError(this.settings.dataDir)
    return await this.#connect(found, false)
  }

  /**
   * Connects to the running node. If there is none, starts an offline node inside this process that
   * uses only the data directory. The options apply to that in-process node:
   *
   * - `repair` first rebuilds chunk volumes that are too corrupt to open.
   * - `reportsDamage` keeps corrupt chunks out of the log, because the command reports them itself.
   * - `acceptsLoss` opens folders even if a disk of their pool is missing.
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
    // The version file may be among the lost files. In that case, the error from opening the
    // directory explains how to recreate it.
    if (!acceptsLoss && !hasDataDir(dataDir)) throw noDataDirError(dataDir)
    const { createNode } = await import('../../node/index.js')
    const { diskMemberSpawner } = await import('./disk-member-spawner.js')
    const spawnDiskMember = diskMemberSpawner(this)
    const settings: Settings = {
      ...this.settings,
      offline: true,
      reportsDamage,
      spawnDiskMember,
    }
    // The command prints its own messages, so the in-process node logs only warnings and errors.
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
      // Another command won the race to lock the data directory.
      if (toDpsError(error).exitCode === 11 && (await processUsing(dataDir)) !== undefined)
        return undefined
      throw error
    })
    if (node === undefined) return await this.node({ repair, reportsDamage, acceptsLoss })
    return await this.#connect(node.api, true)
  }

  /**
   * Returns the client to use after a lost connection. A local node that has restarted may have a
   * new address and token.
   */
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
    return await this.#connect({ url, token, tls, checksVersion: true }, false)
  }

  async #connect(init: ApiClientInit, offline: boolean): Promise<Connection> {
    const { url, token, tls } = init
    this.#token = token
    const checksVersion = init.checksVersion && !this.#acceptsOldNode
    const onStale = this.#onStale(offline)
    return this.#use(new ApiClient({ url, token, tls, onStale, checksVersion }), offline)
  }

  /**
   * Connects to the cluster as a device. Each command opens its own connection, so it works whether
   * or not the device process is running.
   */
  async #connectAsDevice(): Promise<Connection> {
    const link = await this.deviceLink()
    return this.#use(link.client({ onStale: this.#onStale(false), checksVersion: true }), false)
  }

  #use(client: ApiClient, offline: boolean): Connection {
    this.#closers.push(() => client.close())
    this.#connection = { client, offline, url: client.url }
    return this.#connection
  }

  #onStale(offline: boolean): ApiClientInit['onStale'] {
    return this.#acceptsStale ? (since) => this.#sayStale(since, offline) : undefined
  }

  /** Whether the command has received a stale response, and has warned about it. */
  get hasReadStale(): boolean {
    return this.#saidStale
  }

  #sayStale(since: string, offline: boolean): void {
    if (this.#saidStale) return
    this.#saidStale = true
    const why = offline ? 'the node is not running' : "too few of the drive's machines are online"
    const warning = `this may be out of date: ${why}, so changes since ${localTime(since)} may be missing`
    if (this.json) this.err.line(JSON.stringify({ warning, staleSince: since }))
    else this.note(`warning: ${warning}`)
  }

  /**
   * Converts an error into a user-facing one. Errors from the in-process node and calls cancelled
   * by a node shutdown are reworded, because the user is unaware of both.
   */
  explain(thrown: unknown): DpsError {
    const error = toDpsError(thrown)
    const inside = this.#connection?.offline && error.reason === 'NODE_NOT_RUNNING'
    if (inside) return noNodeError(this.settings.dataDir)
    // The user didn't cancel the call, so the node did because it is shutting down.
    if (error.code === 'CANCELLED' && !this.signal.aborted) {
      return new DpsError('UNAVAILABLE', 'the node is stopping', {
        reason: 'NODE_STOPPING',
        cause: error,
        hint: 'run the command again when the node is back; completed work is kept',
      })
    }
    return error
  }

  /** Registers a cleanup function to run when the command finishes. */
  onClose(close: () => Promise<void>): void {
    this.#closers.push(close)
  }

  /**
   * Closes everything that was opened, in reverse order. If any step fails, the rest still run and
   * the first error is rethrown.
   */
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

/**
 * Creates the error for a command that requires a running node when none is running on `dataDir`.
 */
export function noNodeError(dataDir: string): DpsError {
  if (isTaken(dataDir)) return noDataDirError(dataDir)
  return new DpsError('UNAVAILABLE', `no node is running on ${tilde(dataDir)}`, {
    reason: 'NODE_NOT_RUNNING',
    hint: 'start one with: dps-node',
  })
}

/** Creates the error (exit code 10) for a data directory that doesn't exist or is a file. */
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

/** Checks whether the data directory's path is occupied by a file. */
function isTaken(dataDir: string): boolean {
  return statSync(dataDir, { throwIfNoEntry: false })?.isDirectory() === false
}

/**
 * Returns the `--data-dir` option, with a leading space, that a command in a hint needs in order to
 * use `dataDir`. Returns an empty string for the default directory.
 */
export function dataDirFlag(dataDir: string): string {
  return tilde(dataDir) === '~/.dps' ? '' : ` --data-dir ${pathWord(dataDir)}`
}
