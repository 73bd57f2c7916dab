/** An upload lets a put commit entries, and its lease protects the stored chunks until then. */
import { type Authority, uploadOf, type View } from '../metadata/index.js'
import type { Lease, References } from '../store/index.js'
import type { LocalPlacements, UploadName } from './local-placements.js'

/**
 * The local lease lasts longer than any put. The one in the cluster is renewed while the put
 * runs.
 */
const LEASE_TTL_MS = 24 * 3600 * 1000
/** After this long without a renewal, the leader may close an upload. */
const UPLOAD_TTL_MS = 10 * 60 * 1000

export interface UploadComponents {
  authority: Pick<Authority, 'execute' | 'status'>
  placementSync: Pick<LocalPlacements, 'ready' | 'abandon'>
  references: Pick<References, 'openLease'>
  peerId: string
}

export class Upload {
  readonly name: UploadName
  readonly lease: Lease
  readonly #components: UploadComponents
  readonly #timer: NodeJS.Timeout
  #over = false

  static async open(components: UploadComponents, signal: AbortSignal): Promise<Upload> {
    const { authority, placementSync, references, peerId } = components
    await placementSync.ready({ signal })
    const lease = await references.openLease({ ttlMs: LEASE_TTL_MS, purpose: PUT_PURPOSE })
    try {
      const command = { type: 'openUpload' as const, holder: peerId, ttlMs: UPLOAD_TTL_MS }
      const { clusterId } = authority.status()
      const { uploadId } = await authority.execute(command, { signal, clusterId })
      return new Upload(components, { uploadId, clusterId }, lease)
    } catch (error) {
      // If the cluster has opened the upload after all, it expires by itself, because nothing
      // uses it.
      placementSync.abandon(undefined, lease)
      throw error
    }
  }

  private constructor(components: UploadComponents, name: UploadName, lease: Lease) {
    const { uploadId, clusterId } = name
    this.#components = components
    this.name = name
    this.lease = lease
    const renew = { type: 'renewUpload' as const, uploadId, ttlMs: UPLOAD_TTL_MS }
    // Not a `PacedWorker`, because a slow renewal must not delay the next one.
    this.#timer = setInterval(() => {
      // If the renewal fails, the commit will fail too and report the reason.
      components.authority.execute(renew, { clusterId }).catch(() => {})
    }, UPLOAD_TTL_MS / 3)
    this.#timer.unref()
  }

  get isOver(): boolean {
    return this.#over
  }

  /** Ends the upload after a command has closed it. Everything that it committed is kept by now. */
  async end(): Promise<void> {
    this.#over = true
    clearInterval(this.#timer)
    await this.lease.release()
  }

  /** Ends the upload when it is not known what it committed. Has no effect after `end`. */
  abandon(): void {
    if (this.#over) return
    this.#over = true
    clearInterval(this.#timer)
    this.#components.placementSync.abandon(this.name, this.lease)
  }
}

/** The name of the leases that other members hold for the chunks of this upload. */
export function leaseNameOf({ clusterId, uploadId }: UploadName): string {
  return `${clusterId}/${uploadId}`
}

/**
 * Whether the upload that such a lease belongs to has ended. False for leases with other names.
 *
 * @param view a linearizable view: an older one may not have the upload yet
 */
export function isEnded(view: View, clusterId: string, lease: string): boolean {
  const [, cluster, upload] = /^(.+)\/(\d+)$/.exec(lease) ?? []
  if (upload === undefined) return false
  return cluster !== clusterId || uploadOf(view, Number(upload)) === undefined
}

/** Purpose of the leases that puts hold. */
export const PUT_PURPOSE = 'put'
