/** Fetches the chunks that a repair needs, without waiting for peers if none can have them. */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, Limit } from '../../base/index.js'
import type { FetchOptions, FilesNetwork } from '../../read/index.js'
import type { RefetchOptions } from './verifier.js'

export interface RefetchComponents {
  /** Calculates the missing chunks of a slice. @returns false if the root is not a slice */
  repairSlice(root: CID, options: AbortOptions): Promise<boolean>
  fetch(cid: CID, options: FetchOptions): Promise<void>
  /** Undefined without a network. A fetch then waits for no peer anyway. */
  network: Pick<FilesNetwork, 'membersWith'> | undefined
  /** Whether any peer is connected, also one outside of the cluster. */
  hasPeers(): boolean
  /** Whether a member is neither connected nor offline, as after a start. */
  expectsMember(): boolean
}

/** Returns the `refetch` of a verifier. It may be called for many chunks at once. */
export function refetcher(components: RefetchComponents) {
  const { repairSlice, fetch, network, hasPeers, expectsMember } = components
  // One calculation repairs all chunks of a slice, and needs much memory.
  const slices = new Limit(1)
  const mayPeerSend = async (cid: CID, { membersOnly, signal }: RefetchOptions) => {
    if (network === undefined || expectsMember()) return true
    if (!membersOnly) return hasPeers()
    // On a slow link, the answer may wait behind the chunks of the other repairs.
    const [members = []] = await network.membersWith([cid], { signal, orSilent: true })
    return members.length > 0
  }
  return async (cid: CID, options: RefetchOptions): Promise<void> => {
    if (await slices.run(() => repairSlice(options.root, options))) return
    await fetch(cid, { ...options, skipsPeers: !(await mayPeerSend(cid, options)) })
  }
}
