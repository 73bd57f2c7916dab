/** The real state machine. It reports its input and its resulting states to the checks. */

import { ChangeJournal } from '../../src/metadata/replica/change-journal.js'
import { SealingMachine } from '../../src/metadata/replica/sealing-machine.js'
import { bytesOfKey, textOfKey } from '../../src/metadata/state-machine/keys.js'
import type { MachineComponents, MachineInit } from '../../src/metadata/state-machine/machine.js'
import type { StoredSnapshot } from '../../src/metadata/state-machine/snapshot.js'
import type { Entry, NodeId, StateInstall } from '../../src/raft/index.js'
import type { Checks } from './checks.js'
import type { Roots } from './seals.js'

/** The FNV-1a hash. */
function hashOf(bytes: Uint8Array, seed: number): number {
  let h = seed
  for (let at = 0; at < bytes.length; at++) h = Math.imul(h ^ bytes[at]!, 0x01000193)
  return h ^ (h >>> 15)
}

/** A digest that is the same for equal states, whatever their history. Updated key by key. */
class Digest {
  readonly #rows = new Map<string, number>()
  #low = 0
  #high = 0

  set(key: Uint8Array, value: Uint8Array | undefined): void {
    const text = textOfKey(key)
    const before = this.#rows.get(text) ?? 0
    const after = value === undefined ? 0 : hashOf(value, hashOf(key, 0x811c9dc5)) || 1
    if (after === 0) this.#rows.delete(text)
    else this.#rows.set(text, after)
    this.#low = (this.#low + after - before) | 0
    this.#high = (this.#high + Math.imul(after, 0x9e3779b1) - Math.imul(before, 0x9e3779b1)) | 0
  }

  clear(): void {
    this.#rows.clear()
    this.#low = 0
    this.#high = 0
  }

  get text(): string {
    return `${this.#low}.${this.#high}.${this.#rows.size}`
  }
}

const EVERYTHING = { gte: new Uint8Array([0]), lt: new Uint8Array([0xff]) }
const MARK = 'm/state'

export class WatchedMachine extends SealingMachine {
  checks!: Checks
  id!: NodeId
  /** Waits as long as applying a batch should take. */
  #delay: () => Promise<void> = async () => {}
  readonly #digest = new Digest()
  readonly #roots: Roots
  readonly #journal: ChangeJournal
  /** Computes one root after the other. */
  #sealed: Promise<void> = Promise.resolve()

  /** @param roots outlive the process, as the pages do */
  constructor(components: MachineComponents, init: MachineInit, roots: Roots) {
    const journal = new ChangeJournal()
    super({ ...components, journal }, init, (sealed) => {
      this.#sealed = this.#sealed.then(() => this.#checkRoot(sealed))
    })
    this.#roots = roots
    this.#journal = journal
  }

  async #checkRoot(sealed: StoredSnapshot): Promise<void> {
    const root = await this.#roots.next(sealed)
    this.checks.sealed++
    this.checks.reached(this.id, sealed.meta.index, 'root', root)
    this.#journal.noteStored(sealed.meta.index)
    await sealed.close()
  }

  watch(checks: Checks, id: NodeId, delay: () => Promise<void>): void {
    this.checks = checks
    this.id = id
    this.#delay = delay
    this.onApplied((keys) => {
      if (keys === 'all') return
      for (const key of keys) this.#digest.set(bytesOfKey(key), this.get(key)?.bytes)
    })
  }

  override async open(generation: number): Promise<void> {
    await super.open(generation)
    await this.#checkReopened()
  }

  override async adopt(install: StateInstall): Promise<void> {
    await super.adopt(install)
    await this.#checkReopened()
  }

  /** Checks that the reopened state equals that of the other nodes at the same index. */
  async #checkReopened(): Promise<void> {
    this.checks.opened(this.id, this.appliedIndex)
    this.#digest.clear()
    for await (const rows of this.range(EVERYTHING)) {
      for (const [key, value] of rows) if (textOfKey(key) !== MARK) this.#digest.set(key, value)
    }
    this.checks.reached(this.id, this.appliedIndex, 'state', this.#digest.text)
  }

  override async apply(entries: readonly Entry[]): Promise<(Uint8Array | undefined)[]> {
    const { checks, id } = this
    checks.applying(id, entries)
    await this.#delay()
    const results = await super.apply(entries)
    for (const [at, result] of results.entries()) {
      if (result === undefined) continue
      checks.reached(id, entries[at]!.index, 'answer', String(hashOf(result, 1)))
    }
    const last = entries.at(-1)
    if (last !== undefined) checks.reached(id, last.index, 'state', this.#digest.text)
    return results
  }
}
