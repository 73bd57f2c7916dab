/**
 * Decides which client may memory-map a file. Programs such as LMDB and SQLite in WAL mode
 * coordinate through shared memory. Two machines would each have their own copy of that memory, and
 * would silently overwrite each other's commits.
 */
import { SerialQueue } from '../../base/index.js'
import { END_OF_FILE, fileLocksKey, type LockedFile } from '../../metadata/index.js'
import { hashedId } from '../namespace/part-folders.js'
import type { Handle } from './handles.js'
import type { NodeLocks } from './node-locks.js'

const WHOLE = { start: 0, end: END_OF_FILE }

/** One client's claim on one file, shared by all of that client's handles on the file. */
interface MappingClaim {
  readonly key: string
  readonly file: LockedFile
  readonly owner: string
  readonly handles: Set<number>
  /**
   * Serializes locking and unlocking, because a client may reopen the file while its last handle is
   * still being closed.
   */
  readonly queue: SerialQueue
}

/**
 * Grants at most one client in the cluster the right to memory-map a file, using an exclusive
 * whole-file lock.
 */
export class MappingClaims {
  readonly #locks: Pick<NodeLocks, 'lock' | 'unlock'>
  readonly #claims = new Map<string, MappingClaim>()
  readonly #byHandle = new Map<number, MappingClaim>()

  constructor(locks: Pick<NodeLocks, 'lock' | 'unlock'>) {
    this.#locks = locks
  }

  /**
   * Tries to acquire the mapping claim on a file for a handle's client.
   *
   * @returns false if another client, on any node, holds the claim
   */
  claim(handle: Handle, file: LockedFile): Promise<boolean> {
    // The name must be the same after a restart, so that the client can retake the claim.
    const owner = `client ${hashedId(handle.client.key)}`
    const key = `${fileLocksKey(file)} ${owner}`
    const claim = this.#claims.get(key) ?? {
      key,
      file,
      owner,
      handles: new Set(),
      queue: new SerialQueue(),
    }
    this.#claims.set(key, claim)
    this.#byHandle.set(handle.id, claim)
    claim.handles.add(handle.id)
    return this.renew(handle.id)
  }

  /**
   * Tries to acquire the claim again for a handle that has already called {@link claim}. Returns
   * false if another client holds it or the handle is unknown.
   */
  async renew(handle: number): Promise<boolean> {
    const claim = this.#byHandle.get(handle)
    if (claim === undefined) return false
    const { file, owner, queue } = claim
    return await queue.run(async () => {
      const { state } = await this.#locks.lock(file, { owner, isExclusive: true, ...WHOLE })
      return state === 'held'
    })
  }

  /**
   * Removes a handle from its claim, and releases the claim if this was the client's last handle on
   * the file.
   */
  async release(handle: number): Promise<void> {
    const claim = this.#byHandle.get(handle)
    if (claim === undefined) return
    const { key, file, owner, handles, queue } = claim
    handles.delete(handle)
    this.#byHandle.delete(handle)
    await queue.run(async () => {
      if (handles.size > 0 || this.#claims.get(key) !== claim) return
      try {
        await this.#locks.unlock(file, { owner, ...WHOLE })
      } finally {
        if (handles.size === 0) this.#claims.delete(key)
      }
    })
  }
}
