/**
 * Gives the nodes time to erasure code a large file, before it gets further whole copies.
 *
 * A put makes only two copies of such a file. A third one would be deleted soon after it has arrived. It is made
 * anyway if the coding takes long, or if one of the two copies can't be read.
 */
import type { AbortOptions, Clock } from '../../base/index.js'
import {
  codeWanted,
  type ExtentNumber,
  type ExtentPlacement,
  extentOf,
  type Getter,
  groupHolder,
  policiesOf,
} from '../../metadata/index.js'
import { countedMembers } from './members.js'
import { marginOf } from './plan.js'
import { extentsOfFile, type WholeFilesInput } from './whole-files.js'

const WAIT_MS = 120_000

export class CodingWait {
  readonly #clock: Pick<Clock, 'monotonicMs'>
  /** When each extent was first asked for. */
  readonly #sinceMs = new Map<ExtentNumber, number>()

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock
  }

  /** @param file the placements of whole copies that are planned for the extents of one file */
  async isWaiting(
    file: readonly ExtentPlacement[],
    { members, state }: WholeFilesInput,
    options: AbortOptions = {},
  ): Promise<boolean> {
    // The first extents are coded first.
    const { extent } = file.at(-1)!
    const record = extentOf(state, extent)
    if (record === undefined) return false
    const policies = record.policies.map(({ policy }) => policy)
    const code = codeWanted(policies, policiesOf(state))
    if (code === undefined) return false
    const open = [...countedMembers(members).values()].filter(({ takes }) => takes)
    if (open.length < code.data + code.parity) return false
    const holders = record.holders.map(groupHolder)
    if (holders.some(({ peerId }) => !members.get(peerId)?.keeps)) return false
    if (marginOf({ holders, needed: 0 }, members) < 1) return false
    if ((await extentsOfFile(state, extent, options)).length === 1) return false
    const nowMs = this.#clock.monotonicMs()
    const sinceMs = this.#sinceMs.get(extent) ?? nowMs
    this.#sinceMs.set(extent, sinceMs)
    return nowMs - sinceMs < WAIT_MS
  }

  /** Forgets the extents that are coded or removed. */
  forgetDone(state: Getter): void {
    for (const extent of this.#sinceMs.keys()) {
      const record = extentOf(state, extent)
      if (record === undefined || record.coding !== undefined) this.#sinceMs.delete(extent)
    }
  }
}
