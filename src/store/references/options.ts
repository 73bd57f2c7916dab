/** Option types for the methods of `References`. */
import type { CID } from 'multiformats/cid'
import type { AbortOptions } from '../../base/index.js'
import type { Lease } from '../lease.js'
import type { PinClaim } from './pin-claims.js'

export interface PinOptions extends AbortOptions {
  name?: string
  /** Lifetime of the pin, in milliseconds. If it is 0 or absent, the pin never expires. */
  ttlMs?: number
  /**
   * Who wants the pin and until when, instead of the owner and `ttlMs`. It replaces that party's
   * earlier claim, even a longer one.
   */
  claim?: PinClaim | undefined
  /** Set if the owner's pin is only being brought back, so that it doesn't count as a new decision. */
  isRestored?: boolean | undefined
  /** Records that a person has published it, or that it was found to include nothing private. */
  isIntended?: boolean
  /**
   * A lease that covers everything reachable from the CID. Release it after the pin has been
   * written. Without a lease, a running garbage collection frees nothing until the reference counts
   * include the pin.
   */
  lease?: Lease
}

export interface PlaceOptions extends AbortOptions {
  /** A lease that covers all chunks of the objects. See {@link PinOptions.lease}. */
  lease?: Lease
  /**
   * Whether peers outside the cluster may read the objects.
   * @default false
   */
  isPublic?: boolean
  /**
   * Whether the objects are only segments of other files, and therefore don't count as files.
   * @default false
   */
  isSegment?: boolean
  /**
   * Whether all chunks of the objects are stored on this node.
   * @default unchanged for existing placements, and true for new ones
   */
  isComplete?: boolean
}

export interface UnplaceOptions extends AbortOptions {
  /**
   * Id of the cluster that placed the objects, if this node has left that cluster. The objects are
   * then retained on this node.
   */
  former?: string
}

export interface ReleaseOptions extends AbortOptions {
  /**
   * Selects which CIDs of a batch to release.
   * @default all of them
   */
  select?(cids: CID[]): Promise<CID[]>
}
