/**
 * Decides which client may map a file into memory. Programs such as SQLite in WAL mode and LMDB talk through such memory.
 * Two machines would each have their own, and overwrite each other's commits without an error.
 */
import { SerialQueue } from '../../base/index.js'
import { END_OF_FILE, fileLocksKey, type LockedFile } from '../../metadata/index.js'
import type { Handle } from './handles.js'
import type { NodeLocks } from './node-locks.js'

const WHOLE = { start: 0, end: END_OF_FILE }

/** Of one client for one file. */
interface MappingClaim {
  readonly key: string
  readonly file: LockedFile
  readonly owner: string
  readonly handles: Set<number>
  /** A client may open the file again while its last handle is still being closed. */
  readonly queue: SerialQueue
}

export class MappingClaims {
  readonly #locks: Pick<NodeLocks, 'lock' | 'unlock'>
  readonly #claims = new Map<string, MappingClaim>()
  readonly #byHandle = new Map<number, MappingClaim>()

  constructor(locks: Pick<NodeLocks, 'lock' | 'unlock'>) {
    this.#locks = locks
  }

  /** @returns false if another client, of any node, has the claim */
  claim(handle: Handle, file: LockedFile): Promise<boolean> {
    const owner = `client ${handle.client.number}`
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

  /** Like {@link claim}, for a handle that has asked before. */
  async renew(handle: number): Promise<boolean> {
    const claim = this.#byHandle.get(handle)
    if (claim === undefined) return false
    const { file, owner, queue } = claim
    return await queue.run(async () => {
      const { state } = await this.#locks.lock(file, { owner, isExclusive: true, ...WHOLE })
      return state === 'held'
    })
  }

  /** The claim ends with the last handle of its client. */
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
