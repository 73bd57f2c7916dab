/** Seals the state now and then. All machines must compute the same root of each sealed state. */

import { changedSince } from '../../src/metadata/replica/change-journal.js'
import { sealedRows } from '../../src/metadata/replica/sealed-rows.js'
import { bytesOfKey } from '../../src/metadata/state-machine/keys.js'
import type { StoredSnapshot } from '../../src/metadata/state-machine/snapshot.js'
import {
  cutRule,
  type PageName,
  type RowChange,
  TreeBuilder,
  updateTree,
} from '../../src/signed-history/index.js'
import type { Rng } from './random.js'
import type { Simulation } from './simulation.js'

const SEAL_MS = 1_500
const SECRET = new Uint8Array(8)
const CUT = cutRule(SECRET)

export class Seals {
  readonly #simulation: Simulation
  readonly #random: Rng

  constructor(simulation: Simulation, random: Rng) {
    this.#simulation = simulation
    this.#random = random
  }

  start(): void {
    const { world, hosts } = this.#simulation
    world.at(this.#random.exponential(SEAL_MS * 1_000), () => {
      const { metadata, name: peerId, serving } = this.#random.pick(hosts)
      const self = { peerId, incarnation: 1, name: '', zone: '', addrs: [] }
      const found = { type: 'foundCluster', clusterId: 'sim', mode: 'hybrid', ...self } as const
      // Only the first of these commands founds the cluster. The others are refused.
      if (serving) void metadata?.execute(found).catch(() => {})
      if (serving) void metadata?.execute({ type: 'seal', secret: SECRET }).catch(() => {})
      this.start()
    })
  }
}

/** The roots of the states that one machine has sealed. */
export class Roots {
  readonly #pages = new Map<PageName, Uint8Array>()
  #last: { index: number; root: PageName } | undefined

  /** @throws if the known changes since the last state don't lead to this one */
  async next(snapshot: StoredSnapshot): Promise<PageName> {
    const builder = new TreeBuilder(CUT, ({ name, bytes }) => this.#pages.set(name, bytes))
    for await (const row of sealedRows(snapshot)) builder.add(row)
    const root = builder.finish()
    const last = this.#last
    const isLater = last !== undefined && last.index < snapshot.meta.index
    const changes = isLater ? await changedSince(snapshot, last.index) : undefined
    if (last !== undefined && changes !== undefined) {
      const rows = changes.sorted()
      const updated = this.#updated(
        last.root,
        rows.map((key) => [bytesOfKey(key), snapshot.get(key)]),
      )
      if (updated !== root)
        throw new Error(`the changes lead to ${updated}, but the root is ${root}`)
    }
    this.#last = { index: snapshot.meta.index, root }
    return root
  }

  #updated(root: PageName, changes: readonly RowChange[]): PageName {
    const steps = updateTree(this.#pages, CUT, root, changes)
    for (;;) {
      const { done, value } = steps.next()
      if (done) return value.root
    }
  }
}
