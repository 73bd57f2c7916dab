/** Runs on the leader: gives files the policy of their folder after it has changed. */
import {
  type AbortOptions,
  type Clock,
  PacedWorker,
  type Part,
  type Timers,
} from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { isLeading, type MetadataClient } from '../client/index.js'
import {
  changedFolders,
  type EntryInfo,
  inheritsPolicy,
  listEntries,
  PRUNE_NAMES_MAX,
  touchesFolderPolicies,
} from '../namespace/index.js'
import { wakeOnChanges } from './wake-on-changes.js'

export interface FolderPolicyWorkerComponents {
  metadata: Pick<MetadataClient, 'status' | 'read' | 'execute' | 'onChange' | 'onApplied'>
  clock: Pick<Clock, 'monotonicMs'>
  timers: Pick<Timers, 'after'>
  log: Log
}

/** Half of the time stays free for other commands. */
const SHARE = 0.5

export class FolderPolicyWorker implements Part {
  readonly serviceId = 'folder-policies'
  readonly #components: FolderPolicyWorkerComponents
  readonly #worker: PacedWorker
  #unhook = () => {}

  constructor(components: FolderPolicyWorkerComponents) {
    this.#components = components
    // The next leader continues. Looking at the same files twice is harmless.
    this.#worker = new PacedWorker(components, (signal) => this.#look({ signal }), {
      name: 'folder-policies',
      share: SHARE,
      onError: (err) =>
        components.log.debug(
          { component: 'metadata', err },
          'could not change policies; trying again',
        ),
    })
  }

  async start(): Promise<void> {
    this.#unhook = wakeOnChanges(this.#components.metadata, this.#worker, touchesFolderPolicies)
    this.#worker.start()
  }

  async stop(): Promise<void> {
    this.#unhook()
    await this.#worker.stop()
  }

  async #look(options: { signal: AbortSignal }): Promise<number | undefined> {
    const { metadata } = this.#components
    if (!isLeading(metadata)) return undefined
    const view = await metadata.read({ stale: true })
    const folders = await changedFolders(view, options)
    for (const { directoryId, marked } of folders) {
      const mayChange = (info: EntryInfo) => info.kind === 'directory' || inheritsPolicy(info)
      const pages = listEntries(view, directoryId, { ...options, isRemoved: true })
      for await (const page of pages) {
        await this.#inherit(
          directoryId,
          page.filter(mayChange).map(({ name }) => name),
          options,
        )
      }
      const command = { type: 'inheritPolicy' as const, directoryId, names: [], marked }
      await metadata.execute(command, options)
    }
    return folders.length > 0 ? 0 : undefined
  }

  async #inherit(
    directoryId: number,
    names: readonly string[],
    options: AbortOptions,
  ): Promise<void> {
    for (let at = 0; at < names.length; ) {
      const some = names.slice(at, at + PRUNE_NAMES_MAX)
      const command = { type: 'inheritPolicy' as const, directoryId, names: some }
      at += (await this.#components.metadata.execute(command, options)).done
    }
  }
}
