import { DpsError } from '../../base/index.js'
import type { Command, ResultOf } from '../commands/index.js'
import type { AppliedListener, View } from '../machine/index.js'
import type {
  ExecuteOptions,
  MetadataClient,
  MetadataStatus,
  ReadOptions,
} from './metadata-client.js'

/** The part of the metadata client that other modules use. */
export type Metadata = Pick<
  MetadataClient,
  'execute' | 'read' | 'status' | 'onChange' | 'onApplied'
>

/** Opens and describes the cluster in which the commands run. */
export interface ClusterOnDemand {
  open(): Promise<void>
  /** The other members. Without a network this node can't ask any of them. */
  others(): readonly string[]
}

/**
 * A metadata client that opens the replica on the first use. Most commands that work on a data directory without a
 * running node don't need the metadata.
 *
 * If the cluster has other members, `execute` and linearizable reads throw UNAVAILABLE at once.
 */
export class MetadataOnDemand implements Metadata {
  readonly #metadata: Metadata
  readonly #cluster: ClusterOnDemand

  constructor(metadata: Metadata, cluster: ClusterOnDemand) {
    this.#metadata = metadata
    this.#cluster = cluster
  }

  async execute<C extends Command>(
    command: C,
    options?: ExecuteOptions,
  ): Promise<ResultOf<C['type']>> {
    await this.#cluster.open()
    this.#checkAlone()
    return this.#metadata.execute(command, options)
  }

  async read(options?: ReadOptions): Promise<View> {
    await this.#cluster.open()
    const { onStale, ...rest } = options ?? {}
    if (onStale !== undefined && this.#cluster.others().length > 0) {
      const view = await this.#metadata.read({ ...rest, stale: true })
      if (view.appliedIndex > 0) {
        onStale()
        return view
      }
    }
    if (rest.stale !== true) this.#checkAlone()
    return this.#metadata.read(rest)
  }

  status(): MetadataStatus {
    return this.#metadata.status()
  }

  onChange(listener: () => void): () => void {
    return this.#metadata.onChange(listener)
  }

  onApplied(listener: AppliedListener, prefixes?: readonly string[]): () => void {
    return this.#metadata.onApplied(listener, prefixes)
  }

  /** Fails at once instead of waiting for members that can't be reached. */
  #checkAlone(): void {
    const members = this.#cluster.others().length + 1
    if (members === 1) return
    throw new DpsError(
      'UNAVAILABLE',
      `the cluster has ${members} members, so this needs a running node`,
      {
        hint: 'start it with: dps-node',
      },
    )
  }
}
