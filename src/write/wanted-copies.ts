/** Determines how many copies a write aims for, and how many it requires. */

import { DpsError, plural } from '../base/index.js'
import type { ErasureCode } from '../content/index.js'
import {
  codeWanted,
  coldRuleOf,
  contentOf,
  copiesWanted,
  type FileId,
  policiesOf,
  policyOf,
  type View,
  vaultNamed,
} from '../metadata/index.js'

/** Default value of {@link WantedCopies.copiesMin}. */
const COPIES_MIN = 2

/** The redundancy that a put must give each file. */
export interface WantedCopies {
  /** The name of the storage policy. */
  policy: string
  /** The number of full copies. Under an erasure code, this applies to small files. */
  copies: number
  /**
   * The number of copies that a put waits for. If fewer nodes are responding, it waits until all of
   * those have the file.
   */
  copiesMin: number
  /** The number of zones across which the copies are spread. */
  zones?: number
  /**
   * The name of the policy that makes `copiesMin` mandatory. If set, the put fails with fewer
   * copies.
   */
  strictPolicy?: string
  /** The erasure code for large files, or undefined to use only full copies. */
  code?: ErasureCode
  /**
   * Set if every holder must store the entire file, regardless of its size, because swarm peers
   * fetch it from a single provider.
   */
  isWhole?: boolean
  /**
   * Set if the write rewrites existing data, whose old holders will be released in favor of the new
   * ones.
   */
  isRewrite?: boolean
  /** Set if the rewrite frees space on the old holders. */
  inPlace?: InPlace | undefined
}

/** Lets a rewrite store its data on nodes that are full, because it frees more space there. */
export interface InPlace {
  /** Peer ids of the nodes that hold the old data. */
  holders: readonly string[]
  /** See `ChunkPutOptions.reserveShare`. */
  reserveShare: number
}

/** Returns the fraction of a node's reserve that a write may use, if any. */
export function reserveShareOf({ inPlace }: WantedCopies, peerId: string): number | undefined {
  return inPlace?.holders.includes(peerId) ? inPlace.reserveShare : undefined
}

/**
 * Returns the redundancy that a new file gets under the named storage policy.
 * @throws NOT_FOUND if there is no such policy
 */
export function copiesOfPut(view: View, policy: string): WantedCopies {
  const { minCopies, zones, announce } = policyOf(view, policy)
  const copies = copiesWanted([policy], policiesOf(view))
  const code = codeWanted([policy], policiesOf(view))
  return {
    policy,
    copies,
    ...(announce && code === undefined && { isWhole: true }),
    ...(code !== undefined && { code }),
    copiesMin: minCopies ?? COPIES_MIN,
    ...(minCopies !== undefined && { strictPolicy: policy }),
    ...(zones !== undefined && { zones }),
  }
}

/**
 * Checks whether a write may refer to data in cold storage instead of storing it again. This
 * requires that no swarm peer needs the data, that the policy allows that vault, that the vault is
 * not known to be missing part of it, and that no other cluster could be pruning the vault.
 */
export function mayStayCold(
  view: View,
  fileId: FileId,
  { policy, isWhole }: WantedCopies,
): boolean {
  const { vault, fault, sizeBytes = 0 } = contentOf(view, fileId) ?? {}
  if (isWhole || vault === undefined || fault !== undefined) return false
  const rule = coldRuleOf(view, { sizeBytes, policies: [{ policy, references: 1 }] }, vault)
  return rule?.vault === vault && !vaultNamed(view, vault).settings.isReadOnly
}

/** Returns the number of copies below which neither a lack of space nor a drain may leave a file. */
export function redundantCopies({ copies, copiesMin }: WantedCopies): number {
  return Math.min(2, copies, copiesMin)
}

/** Creates the error for a file that the drain of the named node would leave without redundancy. */
export function drainedError(name: string): DpsError {
  const message = `the file was not stored, because it would have no redundancy while ${name} is drained`
  return new DpsError('UNAVAILABLE', message, {
    hint: 'end the drain with "node undrain", or finish it with "node remove"; see: dps-node node ls',
  })
}

/**
 * Enforces a policy's minimum number of copies. Does nothing if the policy has no mandatory
 * minimum.
 * @param problem explains why there are not more copies
 * @throws UNAVAILABLE if the policy requires more than `copies`
 */
export function checkCopies(
  copies: number,
  { strictPolicy, copiesMin }: WantedCopies,
  problem?: string,
): void {
  if (strictPolicy === undefined || copies >= copiesMin) return
  const why = problem === undefined ? '' : ` (${problem})`
  throw new DpsError(
    'UNAVAILABLE',
    `the policy '${strictPolicy}' requires ${plural(copiesMin, 'copy', 'copies')}, but only ${copies} could be made${why}`,
    { hint: 'see which nodes are online: dps-node node ls' },
  )
}
