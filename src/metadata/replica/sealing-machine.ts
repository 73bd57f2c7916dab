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

export class SealingMachine extends MetadataMachine {
  readonly #onSeal: (snapshot: StoredSnapshot) => void

  /** @param onSeal gets the state after the command `seal`, and closes it */
  constructor(
    components: MachineComponents,
    init: MachineInit,
    onSeal: (snapshot: StoredSnapshot) => void,
  ) {
    super(components, init)
    this.#onSeal = onSeal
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
    this.#onSeal(await this.snapshot())
  }
}

function isSeal(entry: Entry): boolean {
  return entry.kind === 'command' && tagOfEntry(entry.data) === SEAL_TAG
}
