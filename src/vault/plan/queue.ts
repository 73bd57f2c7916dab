/**
 * Decides about the queue of retired objects. Pure.
 *
 * A pack or snapshot is retired because other objects take its place, and it may then wait for weeks under Object Lock.
 * If the store loses those others meanwhile, or is replaced by an older copy, the retired object is needed again. So the
 * reason for its retirement has to be established again before it is deleted (invariants V2 and V6).
 */

export interface QueueFacts {
  /** The oldest batch of the queue. Empty if the queue is. */
  readonly batch: readonly QueuedObject[]
  /**
   * Whether the vault is whole without the queue. `unknown`: another member has filled the queue, or a loss was noticed
   * since this node last checked. `own-loss`: this cluster is missing something. `held-loss`: only the cold files of
   * other clusters or vaults are.
   */
  readonly review: 'whole' | 'unknown' | 'own-loss' | 'held-loss'
  /** False if the task has listed only some packs, so that it may have overlooked the loss of one. */
  readonly hasListedAllPacks: boolean
  /** True if Object Lock has already refused one of the task's deletions. */
  readonly isLocked: boolean
}

export interface QueuedObject {
  readonly name: string
  readonly kind: 'pack' | 'snapshot' | 'catalog'
  /** False if the running task has retired it, and so has only just read its replacements. */
  readonly hasWaited: boolean
  /** False if the store no longer lists it. */
  readonly isStored: boolean
}

/** Objects that are deleted together. */
export interface QueueStep {
  readonly names: readonly string[]
  /** If true, they are packs, and another copy of each of their blobs must be read first. A failed read is a loss, which stops the deletion. */
  readonly needsProof: boolean
}

export type QueuePlan =
  | { readonly action: 'wait'; readonly reason: 'empty' | 'locked' | 'packs-not-listed' }
  /** Surveys the vault without the queue, and then plans again. */
  | { readonly action: 'survey' }
  /** Takes all packs and snapshots out of the queue, so that the next prune decides about them again. */
  | { readonly action: 'reinstate' }
  | { readonly action: 'delete'; readonly steps: readonly QueueStep[] }

/** Plans the next action for the oldest batch. Batches go in order, so a snapshot never outlasts its packs (V7). */
export function planQueue({ batch, review, hasListedAllPacks, isLocked }: QueueFacts): QueuePlan {
  if (batch.length === 0) return { action: 'wait', reason: 'empty' }
  if (review === 'unknown') return { action: 'survey' }
  if (review !== 'whole') return { action: 'reinstate' }
  if (isLocked) return { action: 'wait', reason: 'locked' }
  // A catalog contains no data: it only lists what other objects have.
  const waited = batch.filter(({ kind, hasWaited }) => hasWaited && kind !== 'catalog')
  if (waited.length > 0 && !hasListedAllPacks) return { action: 'wait', reason: 'packs-not-listed' }
  const packs = waited.filter(({ kind, isStored }) => kind === 'pack' && isStored)
  const step = (objects: readonly QueuedObject[], needsProof: boolean) => ({
    names: objects.map(({ name }) => name),
    needsProof,
  })
  const steps = [
    // While a lock lasts, the first pack ends the attempt, so little is read in vain.
    step(packs.slice(0, 1), true),
    step(packs.slice(1), true),
    step(
      batch.filter((object) => !packs.includes(object)),
      false,
    ),
  ]
  return { action: 'delete', steps: steps.filter(({ names }) => names.length > 0) }
}
