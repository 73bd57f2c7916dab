/** Fetches the chunks that a repair needs. Does not wait for peers if no peer could have them. */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, Limit } from '../../base/index.js'
import type { FetchOptions, FilesNetwork } from '../../read/index.js'
import type { RefetchOptions } from './verifier.js'

export interface RefetchComponents {
  /**
   * Reconstructs the missing chunks of an erasure-coded slice.
   * @returns false if `root` is not a slice
   */
  repairSlice(root: CID, options: AbortOptions): Promise<boolean>
  fetch(cid: CID, options: FetchOptions): Promise<void>
  /**
   * Network used to find the members that have an object. Undefined if this node runs without a
   * network, in which case a fetch never waits for peers anyway.
   */
  network: Pick<FilesNetwork, 'membersWith'> | undefined
  /** Returns whether any peer is connected, including peers outside the cluster. */
  hasPeers(): boolean
  /**
   * Checks whether a member is still expected to connect, because it is neither connected nor
   * considered offline. This is common right after startup.
   */
  expectsMember(): boolean
}

/**
 * Creates the `refetch` function for a verifier. The function may be called concurrently for many
 * chunks.
 */
export function refetcher(components: RefetchComponents) {
  const { repairSlice, fetch, network, hasPeers, expectsMember } = components
  // Slices are reconstructed one at a time, because one reconstruction repairs all chunks of a
  // slice and uses a lot of memory.
  const slices = new Limit(1)
  const mayPeerSend = async (cid: CID, { membersOnly, signal }: RefetchOptions) => {
    if (network === undefined || expectsMember()) return true
    if (!membersOnly) return hasPeers()
    // Members that do not respond are included, because on a slow link the response may be queued
    // behind the chunks of other repairs.
    const [members = []] = await network.membersWith([cid], { signal, orSilent: true })
    return members.length > 0
  }
  return async (cid: CID, options: RefetchOptions): Promise<void> => {
    if (await slices.run(() => repairSlice(options.root, options))) return
    await fetch(cid, { ...options, skipsPeers: !(await mayPeerSend(cid, options)) })
  }
}
