/**
 * Limits the space that a holder gives to a publisher.
 *
 * A quota counts the distinct blocks of a publisher's copies, so an update costs only what it changes.
 * Ended copies never stand in the way of a new one. They stay while they fit, and the oldest go first.
 */
import type { CID } from 'multiformats/cid'
import { DpsError, humanBytes, SerialQueue, toDpsError, withDeadline } from '../../base/index.js'
import { digestOf, formatCid, kindOf, remoteTreeBlocks } from '../../content/index.js'
import type { Log } from '../../observability/index.js'
import type { FetchGuard } from '../../read/index.js'
import { type ChunkStore, claimsOf, type Pin, type References } from '../../store/index.js'
import { BlockTally, blockKey } from './block-tally.js'
import type { CopyOrder } from './codec.js'
import { keyOf } from './order-book.js'

/** A quota allows one copy for each of these, which bounds the number of orders. */
const BYTES_PER_COPY = 64 * 1024
/** By how much a transfer extends its reservation when it has used it up. */
const RESERVE_STEP_BYTES = 2 ** 20
/** How long an offer waits for the disks, whose stores may have to be created first. */
const OFFER_WAIT_MS = 1_000

export interface CopySpaceComponents {
  store: Pick<ChunkStore, 'get' | 'info' | 'stats'>
  references: Pick<References, 'pinOf' | 'endedPins' | 'endedBytes' | 'dropEnded' | 'onUnpin'>
  /**
   * Returns the orders of the copies that a publisher wants here. They count only while they are pinned.
   *
   * @param without the label of a name whose versions are left out
   */
  orderedBy(publisher: string, without?: string): CopyOrder[]
  /** Maximum total size, in bytes, of the copies for one publisher. 0 means no limit. */
  quotaBytes: number
  log: Log
}

/** The space for one copy that is being fetched. */
export interface SpaceReservation extends FetchGuard {
  /**
   * Charges the copy with what has really been stored.
   *
   * @throws RESOURCE_EXHAUSTED if that exceeds the quota
   */
  confirm(): Promise<void>
  /** Call it once the copy is pinned and its order is stored, or has failed. */
  release(): void
}

type Wanted = Pick<CopyOrder, 'cid' | 'publisher' | 'label' | 'sizeBytes'> & {
  /** The label of a name whose other versions this copy replaces, so that they don't count. */
  replaces?: string | undefined
}

interface Arrival extends Wanted {
  reservedBytes: number
  isStored: boolean
}

/** Decides whether copies fit into the disk and their publisher's quota. */
export class CopySpace {
  readonly #components: CopySpaceComponents
  readonly #arrivals = new Set<Arrival>()
  /** For each publisher, the blocks of its copies without and with the ended ones. */
  readonly #tallies = new Map<string, { live: BlockTally; all: BlockTally }>()
  /** Saves a lookup for each copy in each admission. */
  readonly #pinned = new Set<string>()
  /** Serialises admissions, so that concurrent requests can't exceed the quota together. */
  readonly #queue = new SerialQueue()

  constructor(components: CopySpaceComponents) {
    this.#components = components
    components.references.onUnpin((cid) => void this.#pinned.delete(formatCid(cid)))
  }

  /**
   * Returns the bytes to offer for a copy. That is never less than its declared size, because only its
   * manifests can show how much of it is new, and a publisher skips peers that offer less. If the disks
   * are slow to report their space, only the reservation checks it.
   *
   * @throws RESOURCE_EXHAUSTED if nothing at all is left
   */
  async offer(wanted: Wanted): Promise<number> {
    const ask = () => this.#diskBytes(wanted)
    const diskBytes = await withDeadline(OFFER_WAIT_MS, 'the disk', ask).catch((error) => {
      if (toDpsError(error).code !== 'DEADLINE_EXCEEDED') throw error
      return undefined
    })
    const leftBytes = await this.#queue.run(() => this.#leftBytes(wanted, diskBytes))
    if (leftBytes <= 0) throw tooLarge(wanted, leftBytes)
    return Math.max(leftBytes, wanted.sizeBytes)
  }

  /**
   * Reserves space for a copy. Its transfer must be guarded by the result.
   *
   * @throws RESOURCE_EXHAUSTED if nothing at all is left. The guard throws it if the copy turns out not
   *   to fit
   */
  async reserve(wanted: Wanted): Promise<SpaceReservation> {
    const { cid, publisher, sizeBytes, replaces } = wanted
    const arrival: Arrival = { ...wanted, reservedBytes: 0, isStored: false }
    const diskBytes = await this.#diskBytes(wanted)
    const leftBytes = await this.#queue.run(async () => {
      const leftBytes = await this.#leftBytes(arrival, diskBytes)
      if (leftBytes <= 0) throw tooLarge(arrival, leftBytes)
      if (sizeBytes <= leftBytes) arrival.reservedBytes = sizeBytes
      this.#arrivals.add(arrival)
      return leftBytes
    })
    const { live } = this.#talliesOf(publisher)
    const fetched = new Set<string>()
    let fetchedBytes = 0
    return {
      // Its manifests show whether it fits, before any chunk is transferred in vain.
      inspect: async (load, signal) => {
        if (sizeBytes <= leftBytes) return
        await this.#queue.run(async () => live.count(await this.#liveCopies(publisher, replaces)))
        const isSkipped = (digest: Uint8Array) => live.has({ digest, kind: 'manifest' })
        const seen = new Set<string>()
        let newBytes = 0
        for await (const block of remoteTreeBlocks(cid, load, { signal, isSkipped })) {
          if (live.has(block) || seen.has(blockKey(block))) continue
          seen.add(blockKey(block))
          newBytes += block.sizeBytes
          if (newBytes > leftBytes) throw tooLarge(arrival, leftBytes)
        }
        const diskBytes = await this.#diskBytes(wanted)
        await this.#extend(arrival, newBytes, () => this.#leftBytes(arrival, diskBytes))
      },
      // The declared sizes leave out the manifests, and may be false.
      onFetched: async (block, bytes) => {
        if (this.#components.quotaBytes === 0) return
        const tallied = { digest: digestOf(block), kind: kindOf(block) }
        if (live.has(tallied) || fetched.has(blockKey(tallied))) return
        fetched.add(blockKey(tallied))
        fetchedBytes += bytes
        if (fetchedBytes <= arrival.reservedBytes) return
        await this.#extend(arrival, fetchedBytes, () => this.#quotaLeftBytes(arrival))
      },
      confirm: () =>
        this.#queue.run(async () => {
          const beforeBytes = await this.#quotaLeftBytes(arrival)
          arrival.isStored = true
          if ((await this.#quotaLeftBytes(arrival)) >= 0) return
          arrival.isStored = false
          throw tooLarge(arrival, beforeBytes)
        }),
      release: () => void this.#arrivals.delete(arrival),
    }
  }

  /** Releases a publisher's oldest ended copies until the rest fit into its quota. */
  async trim(publisher: string): Promise<void> {
    const { references, quotaBytes, log } = this.#components
    if (quotaBytes === 0) return
    await this.#queue.run(async () => {
      const pins: Pin[] = []
      for await (const pin of references.endedPins())
        if (claimsOf(pin)[0]!.by.startsWith(publisher)) pins.push(pin)
      const ended = pins.sort((a, b) => a.createdAt - b.createdAt).map(({ cid }) => cid)
      const live = await this.#liveCopies(publisher)
      const { all } = this.#talliesOf(publisher)
      while (ended.length > 0) {
        const kept = [...live, ...ended]
        if (Math.max(await all.count(kept), kept.length * BYTES_PER_COPY) <= quotaBytes) return
        const oldest = ended.shift()!
        // Its manifests must be subtracted before they can be freed.
        await all.count([...live, ...ended])
        await references.dropEnded([oldest])
        const reason = "its publisher's quota is needed for a newer copy"
        log.info({ cid: formatCid(oldest), publisher, reason }, 'released an ended copy')
      }
    })
  }

  #extend(arrival: Arrival, neededBytes: number, left: () => Promise<number>): Promise<void> {
    return this.#queue.run(async () => {
      if (neededBytes <= arrival.reservedBytes) return
      const leftBytes = await left()
      if (neededBytes > leftBytes) throw tooLarge(arrival, leftBytes)
      // Other transfers must not be refused because of bytes that this one only may need.
      const spareBytes = Math.min(RESERVE_STEP_BYTES, (leftBytes - neededBytes) / 16)
      arrival.reservedBytes = neededBytes + spareBytes
    })
  }

  /**
   * Returns the space on the disks, or undefined if the copy is pinned and needs none. Call it outside
   * the queue, or every offer would wait for the disks too.
   */
  async #diskBytes({ cid }: Wanted): Promise<number | undefined> {
    if (await this.#isPinned(cid)) return undefined
    return (await this.#components.store.stats()).leftBytes
  }

  async #leftBytes(wanted: Wanted, diskBytes: number | undefined): Promise<number> {
    let bytes = Number.MAX_SAFE_INTEGER
    if (diskBytes !== undefined) {
      bytes = diskBytes - this.#reservedBytes((it) => it !== wanted)
      // The garbage collector frees the ended copies when a write has to wait for space.
      if (bytes <= wanted.sizeBytes) bytes += await this.#components.references.endedBytes()
    }
    return Math.floor(Math.min(bytes, await this.#quotaLeftBytes(wanted)))
  }

  /** Returns what the other copies and transfers leave of the quota. It is negative if it is exceeded. */
  async #quotaLeftBytes(wanted: Wanted): Promise<number> {
    const { quotaBytes } = this.#components
    const { publisher } = wanted
    if (quotaBytes === 0) return Infinity
    const isOther = (it: Arrival) => it !== wanted && it.publisher === publisher
    const live = await this.#liveCopies(publisher, wanted.replaces)
    // Each name costs an order and an announcement, even if it shares its CID with another.
    const ordered = await this.#pinnedOrders(publisher, wanted.replaces)
    const copies = new Set([...ordered, ...[...this.#arrivals].filter(isOther), wanted].map(keyOf))
    if (copies.size * BYTES_PER_COPY > quotaBytes) return -1
    const usedBytes = await this.#talliesOf(publisher).live.count(live)
    return quotaBytes - usedBytes - this.#reservedBytes(isOther)
  }

  #reservedBytes(counts: (arrival: Arrival) => boolean): number {
    const arriving = [...this.#arrivals].filter((it) => !it.isStored && counts(it))
    return arriving.reduce((sum, { reservedBytes }) => sum + reservedBytes, 0)
  }

  async #liveCopies(publisher: string, without?: string): Promise<CID[]> {
    const stored = [...this.#arrivals].filter((it) => it.isStored && it.publisher === publisher)
    const live = [...stored, ...(await this.#pinnedOrders(publisher, without))]
    return [...new Map(live.map(({ cid }) => [formatCid(cid), cid])).values()]
  }

  async #pinnedOrders(publisher: string, without?: string): Promise<CopyOrder[]> {
    const pinned: CopyOrder[] = []
    for (const order of this.#components.orderedBy(publisher, without))
      if (await this.#isPinned(order.cid)) pinned.push(order)
    return pinned
  }

  async #isPinned(cid: CID): Promise<boolean> {
    const key = formatCid(cid)
    if (this.#pinned.has(key)) return true
    const pin = await this.#components.references.pinOf(cid)
    if (pin !== undefined) this.#pinned.add(key)
    return pin !== undefined
  }

  #talliesOf(publisher: string) {
    const { store } = this.#components
    const tallies = this.#tallies.get(publisher) ?? {
      live: new BlockTally(store),
      all: new BlockTally(store),
    }
    this.#tallies.set(publisher, tallies)
    return tallies
  }
}

function tooLarge({ sizeBytes }: Wanted, leftBytes: number): DpsError {
  const left = `this node has only ${humanBytes(Math.max(0, leftBytes))} left for its publisher`
  const needs =
    sizeBytes > leftBytes ? `up to ${humanBytes(sizeBytes)}` : 'more than its declared size'
  return new DpsError('RESOURCE_EXHAUSTED', `it needs ${needs}, but ${left}`)
}
