/** Commits the changes of several open files together. */
import { DpsError } from '../../base/index.js'
import { Commits } from '../namespace/commits.js'
import type { CompositionComponents } from '../namespace/composition.js'
import { Copies } from '../namespace/copies.js'
import type { WantedCopies } from '../namespace/policies.js'
import { leaseNameOf, Upload } from '../namespace/upload.js'
import type { NodeLocks } from './node-locks.js'

export interface WriteSessionInit {
  wanted: WantedCopies
  /** If they are lost, the session can't commit anything more. */
  locks?: NodeLocks | undefined
  signal: AbortSignal
}

export class WriteSession {
  readonly commits: Commits
  readonly copies: Copies
  readonly wanted: WantedCopies
  readonly #upload: Upload
  readonly #locks: NodeLocks | undefined
  #uses = 0
  #isRetired = false

  static async open(
    components: CompositionComponents,
    { wanted, locks, signal }: WriteSessionInit,
  ): Promise<WriteSession> {
    const upload = await Upload.open(components, signal)
    try {
      await locks?.bind(upload.name.uploadId)
    } catch (error) {
      upload.abandon()
      throw error
    }
    return new WriteSession(components, { wanted, locks, signal, upload })
  }

  private constructor(
    components: CompositionComponents,
    { wanted, locks, signal, upload }: WriteSessionInit & { upload: Upload },
  ) {
    const { name } = upload
    const { peerId } = components
    this.wanted = wanted
    this.#locks = locks
    this.#upload = upload
    this.copies = new Copies(components, { peerId, lease: leaseNameOf(name), wanted, signal })
    const init = { upload: name, lease: undefined, wanted, signal, gatherMs: 0 }
    this.commits = new Commits(components, init)
  }

  /** Work that fails because the upload is over can be repeated with a new session. */
  get hasFailed(): boolean {
    return this.commits.hasFailed
  }

  async use<T>(work: () => Promise<T>): Promise<T> {
    this.#uses++
    try {
      return await work()
    } finally {
      this.#uses--
      this.#endIfUnused()
    }
  }

  /** Ends the session after the work that uses it now. */
  retire(): void {
    if (this.#isRetired) return
    this.#isRetired = true
    this.#endIfUnused()
  }

  #endIfUnused(): void {
    if (!this.#isRetired || this.#uses > 0) return
    const ended = this.hasFailed
      ? Promise.reject(new DpsError('ABORTED', 'a commit has failed'))
      : this.commits.finish().then(() => this.#upload.end())
    const { uploadId } = this.#upload.name
    ended
      .catch(() => this.#upload.abandon())
      .finally(() => {
        this.copies.close()
        this.#locks?.unbind(uploadId)
      })
  }
}
