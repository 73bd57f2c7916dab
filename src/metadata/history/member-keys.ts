/**
 * Manages the keys that members use to encrypt their stored states and the secrets in the
 * replicated state. Each member stores the keys in a local file. A member that is missing a key
 * requests it from the others over the encrypted cluster connection.
 */
import { randomBytes } from 'node:crypto'
import { type AbortOptions, DpsError, toDpsError } from '../../base/index.js'
import {
  HISTORY_KEY_BYTES,
  HistoryKey,
  HistoryKeys,
  historyKeysFile,
} from '../../signed-history/index.js'
import {
  CLUSTER_METHOD,
  type ClusterCall,
  type ClusterNetwork,
  type Metadata,
} from '../client/index.js'
import type { ClusterMembers } from '../members/index.js'
import { historyKeyId } from '../seals/index.js'
import type { Getter } from '../state-machine/index.js'

export interface MemberKeysComponents {
  /** Path of the file that stores this node's keys. */
  path: string
  members: Pick<ClusterMembers, 'others'>
  /** The cluster network, or undefined if the node runs without one. */
  network: Pick<ClusterNetwork, 'call'> | undefined
}

const TIMEOUT_MS = 5_000

/**
 * Stores this node's copies of the cluster's encryption keys, and exchanges missing keys with other
 * members.
 */
export class MemberKeys {
  readonly keys: HistoryKeys
  readonly #components: MemberKeysComponents

  /**
   * Loads the keys from the key file.
   *
   * @throws DATA_LOSS if the file is corrupt and has no intact copy
   */
  constructor(components: MemberKeysComponents) {
    this.#components = components
    this.keys = new HistoryKeys(components.path)
  }

  /**
   * Returns the cluster's current history key, or undefined if the history is not encrypted.
   *
   * @throws UNAVAILABLE if the key is missing locally and no member could send it
   */
  async current(state: Getter, options: AbortOptions = {}): Promise<HistoryKey | undefined> {
    const id = historyKeyId(state)
    return id === undefined ? undefined : this.find(id, options)
  }

  /**
   * Returns the key with the given id. If this node doesn't have it, requests it from the other
   * members and stores it.
   *
   * @param id the key's id in hexadecimal
   * @throws UNAVAILABLE if no member could send the key
   */
  async find(id: string, options: AbortOptions = {}): Promise<HistoryKey> {
    const { members, network } = this.#components
    const known = this.keys.find(id)
    if (known !== undefined) return known
    let cause: unknown
    for (const peer of members.others()) {
      try {
        const request = Buffer.from(id, 'hex')
        const call = { ...options, timeoutMs: TIMEOUT_MS }
        const secret = await network!.call(peer, CLUSTER_METHOD.historyKey, request, call)
        const key = new HistoryKey(new Uint8Array(secret))
        if (key.id !== id) throw new DpsError('DATA_LOSS', `${peer} sent the wrong key`)
        await this.add(key)
        return key
      } catch (error) {
        options.signal?.throwIfAborted()
        cause = error
      }
    }
    const why = cause === undefined ? '' : `: ${toDpsError(cause).message}`
    throw new DpsError('UNAVAILABLE', `no other member could provide the key ${id}${why}`, {
      hint: 'add it with: dps-node history key add',
    })
  }

  /**
   * Handles another member's request for a key.
   *
   * @throws NOT_FOUND if this node doesn't have the key
   */
  async receive({ payload }: ClusterCall): Promise<{ payload: Uint8Array }> {
    const id = Buffer.from(payload).toString('hex')
    const key = this.keys.find(id)
    if (key !== undefined) return { payload: key.secret }
    throw new DpsError('NOT_FOUND', `this node doesn't have the key ${id}`)
  }

  /** Adds a key to this node's key file. */
  add(key: HistoryKey): Promise<void> {
    return this.keys.add(key, (path, text) => historyKeysFile(path).write(text))
  }

  /** Generates and stores a new key for encrypting secrets in the replicated state. */
  async createSecret(): Promise<HistoryKey> {
    const key = new HistoryKey(new Uint8Array(randomBytes(HISTORY_KEY_BYTES)))
    await this.add(key)
    return key
  }

  /**
   * Enables history encryption, or rotates its key. The members then re-encrypt all stored states.
   */
  async create(
    metadata: Pick<Metadata, 'execute'>,
    options: AbortOptions = {},
  ): Promise<HistoryKey> {
    // Write the key to disk first, so that the cluster never uses a key that no node has.
    const key = await this.createSecret()
    await metadata.execute({ type: 'setHistoryKey', id: key.id }, options)
    return key
  }
}
