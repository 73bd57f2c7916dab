import { DpsError } from '../../base/index.js'
import type { Command, ResultOf } from '../commands/index.js'
import type { AppliedListener, View } from '../state-machine/index.js'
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

/**
 * The cluster operations that {@link MetadataOnDemand} needs to open the replica and list members.
 */
export interface ClusterOnDemand {
  open(): Promise<void>
  /**
   * Returns the peer ids of the other members. They are unreachable, because no network is running.
   */
  others(): readonly string[]
}

/**
 * A metadata client that opens the replica on first use. Most CLI commands that work on a data
 * directory without a running node never need the metadata.
 *
 * If the cluster has other members, `execute` and linearizable reads immediately throw UNAVAILABLE.
 */
export class MetadataOnDemand implements Metadata {
  readonly #metadata: Metadata
  readonly #cluster: ClusterOnDemand

  constructor(metadata: Metadata, cluster: ClusterOnDemand) {
    this.#metadata = metadata
    this.#cluster = cluster
  }

  /**
   * Opens the replica if necessary and executes a command.
   *
   * @throws UNAVAILABLE if the cluster has other members
   */
  async execute<C extends Command>(
    command: C,
    options?: ExecuteOptions,
  ): Promise<ResultOf<C['type']>> {
    await this.#cluster.open()
    this.#checkAlone()
    return this.#metadata.execute(command, options)
  }

  /**
   * Opens the replica if necessary and returns a view of the state.
   *
   * @throws UNAVAILABLE if the cluster has other members, unless the options allow a stale read
   */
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

  /**
   * Returns the status of the local replica, without opening it.
   *
   * @throws UNAVAILABLE if the replica is not open
   */
  status(): MetadataStatus {
    return this.#metadata.status()
  }

  /**
   * Registers a listener for changes of leader, role, configuration or replica, and returns a
   * function that removes it.
   */
  onChange(listener: () => void): () => void {
    return this.#metadata.onChange(listener)
  }

  /** Registers a listener for applied commands, and returns a function that removes it. */
  onApplied(listener: AppliedListener, prefixes?: readonly string[]): () => void {
    return this.#metadata.onApplied(listener, prefixes)
  }

  /**
   * Throws UNAVAILABLE if the cluster has other members, so that the call fails fast instead of
   * waiting for members that it can't reach.
   */
  #checkAlone(): void {
    const members = this.#cluster.others().length + 1
    if (members === 1) return
    throw new DpsError(
      'UNAVAILABLE',
      `the cluster has ${members} members, so this command requires a running node`,
      {
        hint: 'start the node with: dps-node',
      },
    )
  }
}
