/**
 * The keys with which the members encrypt their stored states, and secrets in the replicated state. Each member has
 * them in a file of its own. A member that lacks one requests it from the others, over the encrypted connection
 * between members.
 */
import { randomBytes } from 'node:crypto'
import { type AbortOptions, DpsError, toDpsError } from '../../base/index.js'
import { HISTORY_KEY_BYTES, HistoryKey, HistoryKeys, historyKeysFile } from '../../chain/index.js'
import {
  CLUSTER_METHOD,
  type ClusterCall,
  type ClusterNetwork,
  type Metadata,
} from '../client/index.js'
import type { Getter } from '../machine/index.js'
import type { ClusterMembers } from '../members/index.js'
import { historyKeyId } from '../seals/index.js'

export interface MemberKeysComponents {
  /** The file with the keys that this node knows. */
  path: string
  members: Pick<ClusterMembers, 'others'>
  /** Undefined without a network. */
  network: Pick<ClusterNetwork, 'call'> | undefined
}

const TIMEOUT_MS = 5_000

export class MemberKeys {
  readonly keys: HistoryKeys
  readonly #components: MemberKeysComponents

  /** @throws DATA_LOSS if the file is corrupt and has no intact copy */
  constructor(components: MemberKeysComponents) {
    this.#components = components
    this.keys = new HistoryKeys(components.path)
  }

  /**
   * The key that the cluster uses. Undefined if it doesn't encrypt its history.
   *
   * @throws UNAVAILABLE if no member could send it
   */
  async current(state: Getter, options: AbortOptions = {}): Promise<HistoryKey | undefined> {
    const id = historyKeyId(state)
    return id === undefined ? undefined : this.find(id, options)
  }

  /**
   * Returns a key. If this node lacks it, requests it from the other members and stores it.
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
        if (key.id !== id) throw new DpsError('DATA_LOSS', `${peer} sent another key`)
        await this.add(key)
        return key
      } catch (error) {
        options.signal?.throwIfAborted()
        cause = error
      }
    }
    const why = cause === undefined ? '' : `: ${toDpsError(cause).message}`
    throw new DpsError('UNAVAILABLE', `no member has sent the key ${id}${why}`, {
      hint: 'add it with: dps-node history key add',
    })
  }

  /** Answers a member's request for a key. @throws NOT_FOUND if this node doesn't have it */
  async receive({ payload }: ClusterCall): Promise<{ payload: Uint8Array }> {
    const id = Buffer.from(payload).toString('hex')
    const key = this.keys.find(id)
    if (key !== undefined) return { payload: key.secret }
    throw new DpsError('NOT_FOUND', `this node doesn't have the key ${id}`)
  }

  add(key: HistoryKey): Promise<void> {
    return this.keys.add(key, (path, text) => historyKeysFile(path).write(text))
  }

  /** Creates a key for secrets in the replicated state. */
  async createSecret(): Promise<HistoryKey> {
    const key = new HistoryKey(new Uint8Array(randomBytes(HISTORY_KEY_BYTES)))
    await this.add(key)
    return key
  }

  /** Turns encryption on, or replaces the key. The members then encrypt all stored states again. */
  async create(
    metadata: Pick<Metadata, 'execute'>,
    options: AbortOptions = {},
  ): Promise<HistoryKey> {
    // First on disk: the cluster must never use a key that nobody has.
    const key = await this.createSecret()
    await metadata.execute({ type: 'setHistoryKey', id: key.id }, options)
    return key
  }
}
