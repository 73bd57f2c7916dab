/** Options of the methods of `References`. */
import type { CID } from 'multiformats/cid'
import type { AbortOptions } from '../../base/index.js'
import type { Lease } from '../lease.js'

export interface PinOptions extends AbortOptions {
  name?: string
  /** Lifetime of the pin. 0 or absent: it never expires. */
  ttlMs?: number
  /**
   * A lease that covers everything the CID leads to; release it after the pin is written. Without
   * a lease, a running collection frees nothing until the pin is counted.
   */
  lease?: Lease
}

export interface PlaceOptions extends AbortOptions {
  /** Same as {@link PinOptions.lease}. */
  lease?: Lease
  /** Whether peers outside of the cluster may read them. @default false */
  isPublic?: boolean
  /** Whether they are only segments of other files, and don't count as files. @default false */
  isSegment?: boolean
  /** Whether all of their chunks are stored here. @default as before; true for new placements */
  isComplete?: boolean
}

export interface UnplaceOptions extends AbortOptions {
  /** Id of the cluster that placed them, if this node has left it. The contents then stay here. */
  former?: string
}

export interface ReleaseOptions extends AbortOptions {
  /** Returns those that are released. @default all */
  select?(cids: CID[]): Promise<CID[]>
}
