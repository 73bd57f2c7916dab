/** A state machine that captures the exact state at the point where a `seal` command is applied. */

import type { Entry } from '../../raft/index.js'
import { readSeal, SEAL_TAG } from '../seals/index.js'
import {
  type MachineComponents,
  type MachineInit,
  MetadataMachine,
  type StoredSnapshot,
  tagOfEntry,
} from '../state-machine/index.js'

/** A `MetadataMachine` that takes a snapshot of the state immediately after each `seal` command. */
export class SealingMachine extends MetadataMachine {
  readonly #onSeal: (snapshot: StoredSnapshot) => void

  /**
   * Creates the state machine.
   *
   * @param onSeal receives the snapshot taken after each `seal` command, and is responsible for
   *   closing it
   */
  constructor(
    components: MachineComponents,
    init: MachineInit,
    onSeal: (snapshot: StoredSnapshot) => void,
  ) {
    super(components, init)
    this.#onSeal = onSeal
  }

  /**
   * Applies log entries, pausing after each `seal` command to take a snapshot. Returns one result
   * per entry.
   */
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
   * Takes a snapshot of the state for a seal. The next log entry is applied only after the snapshot
   * exists, so it contains exactly the state at this index.
   */
  async #seal(index: number): Promise<void> {
    // The command was rejected, or is a retry after a lost response.
    if (readSeal(this)?.block.index !== index) return
    this.#onSeal(await this.snapshot())
  }
}

function isSeal(entry: Entry): boolean {
  return entry.kind === 'command' && tagOfEntry(entry.data) === SEAL_TAG
}
