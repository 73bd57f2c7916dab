/** The node that a recovery works through: the running one, or a temporary one in this process. */
import { childController, withDeadline } from '../../base/index.js'
import { ApiClient } from '../../client/index.js'
import { KeptScratch } from '../../localfs/index.js'
import type { DpsNode } from '../../node/index.js'
import type { RecoveryFacts, Sources } from '../../recovery/index.js'
import type { CommandContext } from '../api/context.js'
import { diskMemberSpawner } from '../api/disk-member-spawner.js'
import { stopNode } from '../node/status.js'
import { shown } from '../output/format.js'
import { waitNotices } from '../vault/tasks.js'

/** Timeout for the calls of a recovery, which may compare or copy a large state. */
const CALL_MS = 60 * 60_000
/** Interval at which a running node is told that the recovery continues. */
const NOTE_EVERY_MS = 10_000
const SHOW_EVERY_MS = 1_000
/** Without a terminal, a wait is reported after this time, and then at the interval. */
const FIRST_NOTICE_MS = 10_000
const NOTICE_EVERY_MS = 60_000

/** Starts, stops and inspects the node on the data directory. It is closed with the command. */
export class RecoveryNode {
  /** True if a node was running, and the recovery has stopped it. */
  hasStoppedNode = false
  readonly #context: CommandContext
  /** The pack tables that this process has read from a vault. */
  readonly #vaultTables = new KeptScratch()
  #client: ApiClient | undefined
  #temporary: DpsNode | undefined
  #noting: NodeJS.Timeout | undefined

  constructor(context: CommandContext) {
    this.#context = context
    context.onClose(() => this.#release().finally(() => this.#vaultTables.close()))
  }

  /** Whether the node runs only for this command. */
  get isTemporary(): boolean {
    return this.#temporary !== undefined
  }

  /** Options for a call that may take long. */
  get call(): { signal: AbortSignal; timeoutMs: number } {
    return { signal: this.#context.signal, timeoutMs: CALL_MS }
  }

  /**
   * Waits for `work`, and says what for: at once on a terminal, and otherwise if it takes a while.
   *
   * @param what completes "waiting for". It is asked again, because the reason may change
   */
  async waitFor<T>(what: string | (() => string), work: Promise<T>): Promise<T> {
    const { progress } = this.#context
    const text = () => `waiting for ${typeof what === 'string' ? what : what()}`
    let dueMs = performance.now() + FIRST_NOTICE_MS
    const show = () => {
      progress.waiting(shown(text()))
      if (progress.enabled || performance.now() < dueMs) return
      dueMs = performance.now() + NOTICE_EVERY_MS
      this.#context.noteAsIs(`note: ${text()}`)
    }
    show()
    const timer = setInterval(show, SHOW_EVERY_MS)
    return await work.finally(() => clearInterval(timer))
  }

  /** Waits for a call to the node, and meanwhile reports when the vault's store makes it wait. */
  async withVaultNotices<T>({ vault }: Sources, call: Promise<T>): Promise<T> {
    const client = this.#client
    if (vault === undefined || client === undefined) return await call
    const watching = childController(this.#context.signal)
    const onWait = waitNotices(this.#context)
    const watch = async () => {
      const { signal } = watching
      for await (const { notice } of client.recovery.watchRecovery({}, { signal })) onWait(notice)
    }
    // `call` itself reports any failure.
    const watched = watch().catch(() => {})
    try {
      return await call
    } finally {
      watching.abort()
      watching.dispose()
      await watched
    }
  }

  /** Gathers the facts without changing anything. A stopped node is not started for this. */
  async inspect(sources: Sources): Promise<RecoveryFacts> {
    const { settings, signal } = this.#context
    const places = [...sources.folders, ...(sources.vault ? [sources.vault.address.location] : [])]
    const what = `the inspection of ${places.join(', ') || 'the disks and machines'}`
    const inspect = async (signal: AbortSignal) => {
      const { askOtherMachines, connectAsStopped, inspectStopped } = await import(
        '../../recovery/index.js'
      )
      const client = await this.#running()
      const call = client?.recovery.inspectRecovery({ sources: sourcesMessage(sources) }, this.call)
      const facts: RecoveryFacts = call
        ? JSON.parse((await this.withVaultNotices(sources, call)).json)
        : await inspectStopped(settings, this.#prepared(sources), connectAsStopped(settings), {
            signal,
          })
      const connect = (dataDir: string) => connectAsStopped({ ...settings, dataDir })
      if (facts.own?.isEmpty !== false) await askOtherMachines(facts.sources, connect, { signal })
      return facts
    }
    return await this.waitFor(what, withDeadline(CALL_MS, what, inspect, { signal }))
  }

  /**
   * Connects to the node. If none is running, starts one that only this command can use, so that
   * clients never see a drive that is half recovered.
   */
  async client(): Promise<ApiClient> {
    const running = await this.#running()
    if (running !== undefined) return await this.#holdAlerts(running)
    const context = this.#context
    const { settings } = context
    const { createNode } = await import('../../node/index.js')
    this.#temporary = await createNode({
      ...settings,
      node: {
        ...settings.node,
        mode: settings.node.mode === 'local_only' ? 'local_only' : 'cluster_only',
      },
      network: {
        ...settings.network,
        listen: ['/ip4/127.0.0.1/tcp/0'],
        isDefaultListen: false,
        mdns: false,
      },
      api: { ...settings.api, listen: '127.0.0.1:0', lan: false, sharedKey: '' },
      s3: { ...settings.s3, listen: '' },
      log: { ...settings.log, level: 'fatal' },
      isRecovering: true,
      vaultTables: this.#vaultTables,
      spawnDiskMember: diskMemberSpawner(context),
    })
    await this.waitFor('the node and its disks to start', this.#temporary.start())
    this.#client = new ApiClient(this.#temporary.api)
    return this.#client
  }

  /** Stops the node, whoever has started it. */
  async stop(): Promise<void> {
    const running = await this.#running().catch(() => undefined)
    if (running !== undefined) await this.#holdAlerts(running)
    await this.#release()
    this.hasStoppedNode ||= await this.waitFor('the node to stop', stopNode(this.#context))
  }

  /** Prepares the vault for a long job in this process. */
  #prepared({ folders, vault }: Sources): Sources {
    const onWait = waitNotices(this.#context)
    return { folders, vault: vault && { ...vault, onWait, tables: this.#vaultTables } }
  }

  /** Keeps a running node and the other machines from reporting the steps as failures. */
  async #holdAlerts(client: ApiClient): Promise<ApiClient> {
    if (this.#noting !== undefined || this.isTemporary) return client
    const call = { signal: this.#context.signal, timeoutMs: NOTE_EVERY_MS }
    // The recovery must not depend on it.
    const note = () => client.recovery.noteRecovery({}, call).catch(() => {})
    this.#noting = setInterval(note, NOTE_EVERY_MS).unref()
    await note()
    return client
  }

  async #running(): Promise<ApiClient | undefined> {
    const found = this.#client ? undefined : await this.#context.findNode()
    if (found !== undefined) this.#client = new ApiClient(found)
    return this.#client
  }

  async #release(): Promise<void> {
    clearInterval(this.#noting)
    this.#noting = undefined
    this.#client?.close()
    await this.#temporary?.stop()
    this.#client = this.#temporary = undefined
  }
}

/** Converts sources to their message in the API. */
export function sourcesMessage({ folders, vault }: Sources) {
  return {
    folders,
    ...(vault && { vault: vaultOptions(vault), words: vault.words, ...vault.choice }),
  }
}

/** Converts a vault's address and credentials to their message in the API. */
export function vaultOptions({ address, login }: NonNullable<Sources['vault']>) {
  return { ...address, login }
}
