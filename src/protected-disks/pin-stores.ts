/**
 * Keeps the host's pins, publications and downloads on the protected disks.
 *
 * The host opens a pin store in the folder `pins/` of each disk, beside the disk's member, and joins
 * it to its chunk store like any added disk. A pin therefore has one copy, and no redundancy. The
 * stores are created when they are first needed, so a host without pins never writes to these disks.
 *
 * See docs/internals/healing.md#pins.
 */
import { join } from 'node:path'
import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  batches,
  DpsError,
  HOUR_MS,
  MINUTE_MS,
  PacedWorker,
  systemTime,
  type Table,
  toDpsError,
} from '../base/index.js'
import { digestOf, eachOnce, type LoadManifest, treeBlocks } from '../content/index.js'
import { holdsExtents } from '../healing/index.js'
import type { Fact } from '../health/index.js'
import { readFeatureLevel, readNode, type View, WRITABLE_LEVEL } from '../metadata/index.js'
import type { Log } from '../observability/index.js'
import { headroomOf, isLowOnSpace } from '../placement/index.js'
import type { DiskGroup, Disks, References, SharedSpace } from '../store/index.js'
import { machineOfFolder } from './disk-folder.js'

const FOLDER = 'pins'
/** Key of the row that is present while no pin has chunks on the host's own disks. */
const MOVED = 'moved'
const MOVE_BLOCKS = 128
/** The space of moved chunks is reclaimed this often, because they may be on the same disk. */
const RECLAIM_BYTES = 64 * 2 ** 20
const RETRY_MS = 5_000
const FULL_RETRY_MS = 6 * HOUR_MS

/** A protected disk, as far as pins are concerned. */
export interface PinDisk {
  /** Peer id of the disk's member. */
  peerId: string
  path: string
  /** A disk that is being retired is `drained` once the drive's files have left it. */
  state: 'ok' | 'retiring' | 'drained' | 'failed'
  /** The space that the member uses and its capacity, in bytes. Both are 0 if it has not reported. */
  usedBytes: number
  totalBytes: number
  /** The disk's `--capacity`, or 0 if it has none. */
  limitBytes: number
}

/**
 * Returns what pins must leave to the drive on one of the disks: its headroom, and its share of the
 * repair if the fullest of the other disks fails.
 *
 * @param diskBytes the size of its file system. The member's capacity shrinks as the pins grow
 */
export function spaceForDrive(
  disks: readonly PinDisk[],
  peerId: string,
  diskBytes: number,
): SharedSpace {
  const { usedBytes = 0, limitBytes = 0 } = disks.find((each) => each.peerId === peerId) ?? {}
  const others = disks.filter((each) => each.peerId !== peerId && each.state !== 'drained')
  // Each of only two disks already has a copy of every file.
  const repairBytes =
    others.length < 2 ? 0 : Math.max(...others.map((each) => each.usedBytes)) / others.length
  const keptBytes = Math.ceil(headroomOf(limitBytes || diskBytes) + repairBytes)
  return {
    keptBytes,
    capacityBytes: limitBytes && Math.max(1, limitBytes - usedBytes - keptBytes),
  }
}

export interface PinStoresComponents {
  disks: Disks
  references: Pick<References, 'pins' | 'read'>
  protectedDisks(): PinDisk[]
  /** Returns this node's replica of the state, or undefined if it has none. */
  state(): Promise<View | undefined>
  /** Registers a listener for changes of the members, and returns a function that removes it. */
  onMembersChange(listener: () => void): () => void
  table: Pick<Table, 'get' | 'put' | 'del'>
  log: Log
}

/** Opens and removes the pin stores as the protected disks change, and moves earlier pins there. */
export class PinStores {
  /** Follows the list of disks. */
  readonly worker: PacedWorker
  /** Moves the pins that are still on the host's own disks. */
  readonly mover: PacedWorker
  readonly #components: PinStoresComponents
  readonly #peerId: string
  readonly #isOffline: boolean
  readonly #log: Log
  /** The folder in which each working disk was last searched for a store, by its member. */
  readonly #searched = new Map<string, string>()
  /** The latest attempt to open each disk's store, by its member. */
  readonly #attempts = new Map<string, { untilMs: number; done: Promise<void>; fact?: Fact }>()
  /** Monotonic time before which a move that ran out of space is not tried again. */
  #fullUntilMs = 0

  /** @param init.isOffline whether a command is using the data directory of a stopped node */
  constructor(components: PinStoresComponents, init: { peerId: string; isOffline: boolean }) {
    this.#components = components
    this.#peerId = init.peerId
    this.#isOffline = init.isOffline
    this.#log = components.log.child({ component: 'store', service_id: 'pin-stores' })
    const context = { ...systemTime, log: this.#log }
    const follow = (worker: PacedWorker) => [
      components.onMembersChange(() => worker.wakeWithin(RETRY_MS)),
    ]
    this.worker = new PacedWorker(context, () => this.#followDisks(), {
      name: 'pin-stores',
      retryMinMs: RETRY_MS,
      follow: (worker) => [...follow(worker), components.disks.onChange(() => worker.wake())],
    })
    this.mover = new PacedWorker(context, (signal) => this.#move({ signal }), {
      name: 'pin-mover',
      retryMinMs: RETRY_MS,
      retryMaxMs: HOUR_MS,
      follow,
    })
    components.disks.chunks.groupsForPins = () => this.#prepare()
    components.disks.spaceBeside = (member, diskBytes) =>
      spaceForDrive(components.protectedDisks(), member, diskBytes)
  }

  /** Call it when the list of protected disks, or the process of one, has changed. */
  noteChange(): void {
    this.worker.wake()
  }

  /** Returns the space that pins use on each disk, in bytes, by the peer id of its member. */
  usedBytes(options: AbortOptions): Promise<Map<string, number>> {
    return this.#components.disks.pinStoreBytes(options)
  }

  /** Whether the drive is low on space on a disk that also holds pins, or their garbage. */
  get isCrowding(): boolean {
    const stores = this.#components.disks.pinStores()
    return this.#components.protectedDisks().some(({ peerId, usedBytes, totalBytes }) => {
      const isLow = isLowOnSpace({ freeBytes: totalBytes - usedBytes, capacityBytes: totalBytes })
      const isTight = totalBytes - usedBytes < headroomOf(totalBytes)
      return (isLow || isTight) && stores.some(({ member }) => member === peerId)
    })
  }

  /** Reports the problems of the stores on working disks. The others are reported as disks. */
  facts(): Fact[] {
    const stores = this.#components.disks.pinStores()
    return this.#components.protectedDisks().flatMap(({ peerId, state }) => {
      const store = stores.find(({ member }) => member === peerId)
      return state === 'failed' ? [] : (store?.facts ?? this.#attempts.get(peerId)?.fact ?? [])
    })
  }

  /**
   * Moves the pins on a disk that is being retired to the other disks, and erases its store. Yields
   * the number of bytes moved so far.
   *
   * @throws an error with the reason PINS_NOT_MOVED if the store can't be emptied. It then stays
   */
  async *empty(peerId: string, options: AbortOptions): AsyncGenerator<number> {
    const { disks } = this.#components
    const store = disks.pinStores().find(({ member }) => member === peerId)
    if (store === undefined) return
    try {
      for await (const { movedBytes } of disks.retire(store.id, { ...options, mustBeOpen: true }))
        yield movedBytes
    } catch (cause) {
      options.signal?.throwIfAborted()
      const { code, message } = toDpsError(cause)
      const what = `the drive's files were moved, but some pins were not (${message})`
      throw new DpsError(code, what, { cause, reason: 'PINS_NOT_MOVED' })
    }
  }

  /** Checks whether pins are on their way from the host's own disks to the pin stores. */
  async areMoving(options: AbortOptions): Promise<boolean> {
    if (performance.now() < this.#fullUntilMs || !(await this.#mayMove(options))) return false
    if ((await this.#components.table.get(MOVED)) !== undefined) return false
    this.mover.wake()
    return true
  }

  /** Returns the disks that take new pins, in order of preference. */
  async #groups(): Promise<DiskGroup[]> {
    const staying = this.#components
      .protectedDisks()
      .filter(({ state }) => state === 'ok' || state === 'failed')
    const view = staying.length === 0 ? undefined : await this.#components.state()
    // Below that level, an older version can still open this node, and would take the stores for
    // disks of the host.
    if (view === undefined || readFeatureLevel(view) < WRITABLE_LEVEL) return ['own']
    const { kind, draining } = readNode(view, this.#peerId) ?? {}
    // A system disk that is too small for the drive's files is also too small for pins.
    const storesNoFiles = draining || (kind === 'witness' && staying.length > 1)
    return storesNoFiles ? ['pins'] : ['pins', 'own']
  }

  async #prepare(): Promise<DiskGroup[]> {
    const groups = await this.#groups()
    if (!groups.includes('pins')) return groups
    const stores = this.#components.disks.pinStores()
    const closed = this.#components.protectedDisks().filter((disk) => {
      const store = stores.find(({ member }) => member === disk.peerId)
      // Without a running member, nothing shows which disk is in the folder.
      return disk.state === 'ok' && !store?.isOpen && !(store && this.#isOffline)
    })
    await Promise.all(closed.map((disk) => this.#create(disk)))
    return groups
  }

  /** Opens or creates a disk's store, unless that has just failed. Never rejects. */
  #create(disk: PinDisk): Promise<void> {
    const last = this.#attempts.get(disk.peerId)
    if (last !== undefined && performance.now() < last.untilMs) return last.done
    const done = this.#open(disk, { creates: true })
      .catch((error) => {
        const cause = toDpsError(error)
        if (last?.fact === undefined)
          this.#log.warn({ err: cause, disk: disk.path }, 'could not open the store for pins')
        attempt.fact = { code: 'disk-failing', disk: join(disk.path, FOLDER), cause }
      })
      .finally(() => {
        attempt.untilMs = performance.now() + RETRY_MS
      })
    const attempt: NonNullable<typeof last> = { untilMs: Infinity, done }
    this.#attempts.set(disk.peerId, attempt)
    return done
  }

  async #open({ peerId, path }: PinDisk, options: { creates: boolean }): Promise<void> {
    if ((await machineOfFolder(path)) !== this.#peerId) return
    await this.#components.disks.openPinStore(peerId, join(path, FOLDER), options)
  }

  async #followDisks(): Promise<number | undefined> {
    const { disks, protectedDisks } = this.#components
    const all = protectedDisks()
    for (const { member } of disks.pinStores())
      if (all.every(({ peerId }) => peerId !== member)) await disks.forgetPinStore(member)
    if (all.length === 0) return undefined
    if (!(await this.#groups()).includes('pins')) return MINUTE_MS
    let isPending = false
    for (const disk of all) {
      const store = disks.pinStores().find(({ member }) => member === disk.peerId)
      if (disk.state !== 'ok') {
        this.#searched.delete(disk.peerId)
        // The store's open files must not keep answering for a disk that is gone.
        if (store?.isOpen) disks.checkSoon()
      } else if (store?.isOpen === false) await this.#create(disk)
      else if (this.#searched.get(disk.peerId) !== disk.path) {
        await this.#open(disk, { creates: false })
        this.#searched.set(disk.peerId, disk.path)
      }
      isPending ||= store !== undefined && (!store.isOpen || disk.state !== 'ok')
    }
    return isPending ? RETRY_MS : undefined
  }

  /** Checks that nothing on the host's own disks counts as a copy of the drive's files. */
  async #mayMove(options: AbortOptions): Promise<boolean> {
    if ((await this.#groups()).includes('own')) return false
    const view = await this.#components.state()
    return view !== undefined && !(await holdsExtents(view, this.#peerId, options))
  }

  async #move(options: AbortOptions): Promise<number | undefined> {
    const { disks, references, table, protectedDisks } = this.#components
    const isMoved = (await table.get(MOVED)) !== undefined
    if ((await this.#groups()).includes('own')) {
      if (isMoved) await table.del(MOVED)
      // A change of the feature level doesn't wake this worker.
      return protectedDisks().length > 1 ? MINUTE_MS : undefined
    }
    if (isMoved) return undefined
    if (performance.now() < this.#fullUntilMs) return this.#fullUntilMs - performance.now()
    const isReady = protectedDisks().some(({ state }) => state === 'ok')
    if (!isReady || !(await this.#mayMove(options))) return RETRY_MS
    let [movedBytes, reclaimedAt] = [0, 0]
    try {
      for await (const { cid } of references.pins(options)) {
        for await (const bytes of this.#movePin(cid, options)) {
          movedBytes += bytes
          // The cluster may place files on the host again at any time.
          if (!(await this.#mayMove(options))) return RETRY_MS
          if (movedBytes - reclaimedAt < RECLAIM_BYTES) continue
          await disks.chunks.reclaim(options)
          reclaimedAt = movedBytes
        }
      }
      await table.put(MOVED, new Uint8Array(0))
      return undefined
    } catch (err) {
      if (toDpsError(err).code !== 'RESOURCE_EXHAUSTED') throw err
      this.#log.warn({ err }, 'some pins stay where they are, because the protected disks are full')
      this.#fullUntilMs = performance.now() + FULL_RETRY_MS
      return FULL_RETRY_MS
    } finally {
      if (movedBytes > 0) this.#log.info({ movedBytes }, 'moved pins to the protected disks')
      if (movedBytes > reclaimedAt) await disks.chunks.reclaim(options).catch(() => {})
    }
  }

  /** Yields the number of bytes of each batch. A pin is moved as far as its manifests can be read. */
  async *#movePin(cid: CID, options: AbortOptions): AsyncGenerator<number> {
    const { disks, references } = this.#components
    const load: LoadManifest = async (block) =>
      (await disks.chunks.get(digestOf(block), options))?.bytes ?? new Uint8Array(0)
    const release = references.read(cid)
    try {
      const blocks = treeBlocks(cid, load, { ...options, skip: eachOnce() })
      for await (const batch of batches(blocks, MOVE_BLOCKS)) {
        const digests = batch.filter(({ kind }) => kind === 'chunk').map(({ digest }) => digest)
        yield await disks.chunks.moveToPinStores(digests, options)
      }
    } catch (error) {
      if (!['INVALID_ARGUMENT', 'DATA_LOSS'].includes(toDpsError(error).code)) throw error
    } finally {
      release()
    }
  }
}
