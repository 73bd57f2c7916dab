/** A state machine that keeps the state exactly as it was when a command `seal` was applied. */

import type { Entry } from '../../raft/index.js'
import {
  type MachineComponents,
  type MachineInit,
  MetadataMachine,
  type StoredSnapshot,
  tagOfEntry,
} from '../machine/index.js'
import { readSeal, SEAL_TAG } from '../seals/index.js'
import { ChangedKeys } from './changed-keys.js'
import { isSealed } from './sealed-rows.js'

export interface SealedState {
  /** The state after the command `seal`. The receiver closes it. */
  readonly snapshot: StoredSnapshot
  /** The sealed keys that were written since the seal before. Undefined if they are not known. */
  readonly changes: { readonly since: number; readonly keys: ChangedKeys } | undefined
}

/** Returns the later state, with the changes of an earlier one that is skipped. */
export function withSkipped(later: SealedState, { snapshot, changes }: SealedState): SealedState {
  if (changes === undefined || later.changes?.since !== snapshot.meta.index) return later
  changes.keys.addAll(later.changes.keys)
  return { ...later, changes }
}

export class SealingMachine extends MetadataMachine {
  readonly #onSeal: (sealed: SealedState) => void
  #since: number | undefined
  #changed = new ChangedKeys()

  constructor(
    components: MachineComponents,
    init: MachineInit,
    onSeal: (sealed: SealedState) => void,
  ) {
    super(components, init)
    this.#onSeal = onSeal
    this.onApplied((keys) => {
      if (this.#since === undefined) return
      if (keys === 'all') this.#follow(undefined)
      else for (const key of keys) if (isSealed(key)) this.#changed.add(key)
    })
  }

  override async apply(entries: readonly Entry[]): Promise<(Uint8Array | undefined)[]> {
    const results: (Uint8Array | undefined)[] = []
    let from = 0
    for (const [at, entry] of entries.entries()) {
      if (!isSeal(entry)) continue
      results.push(...(await super.apply(entries.slice(from, at + 1))))
      from = at + 1
      await this.#seal(entry.index)
    }
    if (from === 0) return super.apply(entries)
    return [...results, ...(await super.apply(entries.slice(from)))]
  }

  /**
   * Takes a snapshot. The next entry is applied only after the snapshot exists, so the snapshot contains
   * exactly the state at this index.
   */
  async #seal(index: number): Promise<void> {
    // The command was refused, or repeated after its answer was lost.
    if (readSeal(this)?.block.index !== index) return
    const snapshot = await this.snapshot()
    const since = this.#since
    this.#onSeal({
      snapshot,
      changes: since === undefined ? since : { since, keys: this.#changed },
    })
    this.#follow(index)
  }

  #follow(since: number | undefined): void {
    this.#since = since
    this.#changed = new ChangedKeys()
  }
}

function isSeal(entry: Entry): boolean {
  return entry.kind === 'command' && tagOfEntry(entry.data) === SEAL_TAG
}
