/** Random commands about files and extents, as the members of a cluster propose them. */
import { type Command, extentsPlacedOn } from '../../src/metadata/index.js'
import { ATTRIBUTES, fileId, type NamespaceState, place } from './namespace-support.js'
import { generator } from './random.js'

export const PEERS = ['peer-a', 'peer-b', 'peer-c']

export class RandomCommands {
  readonly random: (max: number) => number
  readonly #state: NamespaceState
  readonly #run: (command: Command) => void
  readonly #names = new Set<string>()

  /** @param run must apply the command to the state */
  constructor(state: NamespaceState, seed: number, run: (command: Command) => void) {
    this.#state = state
    this.random = generator(seed)
    this.#run = run
  }

  pick<T>(from: readonly T[]): T {
    return from[this.random(from.length)]!
  }

  async step(): Promise<void> {
    const steps = [this.put, this.put, this.remove, this.move]
    await this.pick(steps).call(this)
  }

  put(): void {
    this.#run({ type: 'openTransaction', holder: this.pick(PEERS), ttlMs: 1000 })
    const items = Array.from({ length: 1 + this.random(4) }, () => {
      const path = `/${this.random(12)}`
      this.#names.add(path)
      const text = `${this.random(8)}`
      const sizeBytes = text < '2' ? 2 ** 27 : 1
      const policy = this.pick(['default', 'public'])
      const content = { kind: 'file' as const, fileId: fileId(text), sizeBytes, policy }
      return { place: place(path), content, attributes: ATTRIBUTES }
    })
    const transactionId = this.#state.appliedIndex
    const copies = 1 + this.random(3)
    this.#run({ type: 'put', transactionId, items, closes: true, copies })
  }

  remove(): void {
    const [path] = this.#names
    if (path === undefined) return
    this.#names.delete(path)
    this.#run({ type: 'remove', place: place(path), recursive: false })
  }

  /** Moves some extents of one node, and confirms those that it must get. */
  async move(): Promise<void> {
    const peerId = this.pick(PEERS)
    const found = []
    for await (const page of extentsPlacedOn(this.#state, peerId)) found.push(...page)
    for (const { extent, record, own } of found) {
      const { version } = record
      if (own.state === 'pending') {
        this.#run({ type: 'confirmExtents', peerId, extents: [{ extent, version }] })
      } else if (this.random(2) === 0) {
        const holders = PEERS.filter(() => this.random(2) === 0)
        if (holders.length === 0) continue
        this.#run({ type: 'placeExtents', extents: [{ extent, version, holders }] })
      }
    }
  }
}
