/**
 * Pure functions that decide what to do with the queue of retired objects, which are waiting to be
 * deleted.
 *
 * A pack or snapshot is retired because other objects replace it, and under Object Lock it may then
 * wait for weeks. If the store loses the replacements during that time, or is rolled back to an
 * older copy, the retired object is needed again. So the reason for retiring it must be verified
 * again before it is deleted (invariants V2 and V6).
 */

export interface QueueFacts {
  /** The oldest batch of retired objects, or an empty array if the queue is empty. */
  readonly batch: readonly QueuedObject[]
  /**
   * Whether the vault is complete without the queued objects.
   *
   * - `unknown`: another member filled the queue, or a loss was detected since this node last
   *   checked.
   * - `own-loss`: data that this cluster needs is missing.
   * - `held-loss`: only cold files of other clusters or other vaults are missing.
   */
  readonly review: 'whole' | 'unknown' | 'own-loss' | 'held-loss'
  /** True if the task listed all packs. Otherwise it may have missed the loss of a pack. */
  readonly hasListedAllPacks: boolean
  /** True if Object Lock has already blocked one of this task's deletions. */
  readonly isLocked: boolean
}

export interface QueuedObject {
  readonly name: string
  readonly kind: 'pack' | 'snapshot' | 'catalog'
  /**
   * True if an earlier task retired the object. False if the running task retired it, and has
   * therefore just read its replacements.
   */
  readonly hasWaited: boolean
  /** Whether the store still lists the object. */
  readonly isStored: boolean
}

/** A group of objects that are deleted together. */
export interface QueueStep {
  readonly names: readonly string[]
  /**
   * If true, the objects are packs, and another copy of each of their blobs must be read before
   * they are deleted. A failed read counts as a loss and stops the deletion.
   */
  readonly needsProof: boolean
}

export type QueuePlan =
  | { readonly action: 'wait'; readonly reason: 'empty' | 'locked' | 'packs-not-listed' }
  /** Survey the vault without the queued objects, and then plan again. */
  | { readonly action: 'survey' }
  /** Remove all packs and snapshots from the queue, so that the next prune reconsiders them. */
  | { readonly action: 'reinstate' }
  | { readonly action: 'delete'; readonly steps: readonly QueueStep[] }

/**
 * Plans the next action for the oldest batch of retired objects. Batches are deleted in order, so a
 * snapshot never outlives its packs (V7).
 */
export function planQueue({ batch, review, hasListedAllPacks, isLocked }: QueueFacts): QueuePlan {
  if (batch.length === 0) return { action: 'wait', reason: 'empty' }
  if (review === 'unknown') return { action: 'survey' }
  if (review !== 'whole') return { action: 'reinstate' }
  if (isLocked) return { action: 'wait', reason: 'locked' }
  // A catalog contains no data. It only refers to other objects.
  const waited = batch.filter(({ kind, hasWaited }) => hasWaited && kind !== 'catalog')
  if (waited.length > 0 && !hasListedAllPacks) return { action: 'wait', reason: 'packs-not-listed' }
  const packs = waited.filter(({ kind, isStored }) => kind === 'pack' && isStored)
  const step = (objects: readonly QueuedObject[], needsProof: boolean) => ({
    names: objects.map(({ name }) => name),
    needsProof,
  })
  const steps = [
    // The first pack is a step of its own. If it is still locked, the attempt stops there, and
    // little has been read unnecessarily.
    step(packs.slice(0, 1), true),
    step(packs.slice(1), true),
    step(
      batch.filter((object) => !packs.includes(object)),
      false,
    ),
  ]
  return { action: 'delete', steps: steps.filter(({ names }) => names.length > 0) }
}
