/**
 * Gets the bytes of removed files out of slices.
 *
 * Small files share the slices of their extent, and these don't change when one of the files is removed. So if half of
 * the bytes are unneeded, or if a file was purged, a holder gives the extent whole copies again. Then the slicer codes
 * the remaining files. Each start looks at all slices on this disk.
 */
import {
  type AbortOptions,
  type Clock,
  DpsError,
  PacedWorker,
  type Part,
  type Timers,
} from '../../base/index.js'
import { cidOf, cidOfBytes, digestOf, digestOfKey, readSliceHead } from '../../content/index.js'
import {
  type AuthorityClient,
  contentOf,
  EXTENT_BYTES,
  type ExtentNumber,
  type ExtentRecord,
  extentContentOf,
  extentOf,
  extentsPlacedOn,
  type Getter,
  isPurgeKey,
  type KeyText,
  purgeOf,
  type View,
} from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import type { ChunkStore } from '../../store/index.js'
import type { CopyMember } from '../copies/members.js'
import type { ExtentOverview } from '../copies/overview.js'
import { wholeCopiesFor } from '../copies/unslicing.js'
import { extentsOfFile } from '../copies/whole-files.js'

const LOOK_MS = 2_000
/** An extent is looked at again after this time if its slice is not on this disk yet, or is damaged. */
const UNREADABLE_MS = 60_000
/** Users' requests come first. */
const SHARE_OF_TIME = 0.1
/** The extents that one look reads. */
const LOOKED_AT_MAX = 64
/** Slices may have this part of their bytes for files that were removed. */
const UNNEEDED_SHARE_MAX = 0.5

export interface StaleSlicesComponents {
  authority: Pick<AuthorityClient, 'read' | 'execute' | 'onApplied'>
  overview: Pick<ExtentOverview, 'index'>
  members(): ReadonlyMap<string, CopyMember>
  store: Pick<ChunkStore, 'get'>
  /** Called when this node needs a slice no more that contains a purged file. */
  onPurgedReleased(): void
  clock: Pick<Clock, 'monotonicMs'>
  timers: Pick<Timers, 'after'>
  log: Log
}

interface StaleSlice {
  fileId: Uint8Array
  hasPurged: boolean
}

export class StaleSlices implements Part {
  readonly serviceId = 'stale-slices'
  readonly #components: StaleSlicesComponents
  readonly #peerId: string
  readonly #log: Log
  readonly #worker: PacedWorker
  /** The extents that may have lost files, and when to look at each. */
  readonly #changed = new Map<ExtentNumber, number>()
  readonly #stale = new Map<ExtentNumber, StaleSlice>()
  #mustLookAtAll = true
  #unfollow = () => {}

  constructor(components: StaleSlicesComponents, { peerId }: { peerId: string }) {
    this.#components = components
    this.#peerId = peerId
    this.#log = components.log.child({ component: 'durability', service_id: this.serviceId })
    this.#worker = new PacedWorker(components, (signal) => this.#look({ signal }), {
      name: 'stale-slices',
      share: SHARE_OF_TIME,
      retryMinMs: LOOK_MS,
      onError: (err) => this.#log.debug({ err }, 'could not look for removed files in slices'),
    })
  }

  async start(): Promise<void> {
    const { authority } = this.#components
    this.#unfollow = authority.onApplied((keys, state) => this.#onApplied(keys, state))
    this.#worker.start()
  }

  async stop(): Promise<void> {
    this.#unfollow()
    await this.#worker.stop()
  }

  #onApplied(keys: readonly KeyText[] | 'all', state: Getter): void {
    // A purged content may have left its extent before.
    if (keys === 'all' || keys.some(isPurgeKey)) this.#mustLookAtAll = true
    for (const key of keys === 'all' ? [] : keys) {
      const { extent } = extentContentOf(key) ?? {}
      if (extent === undefined || this.#changed.has(extent)) continue
      if (this.#ownSlice(extentOf(state, extent)) !== undefined) this.#changed.set(extent, 0)
    }
  }

  async #look(options: AbortOptions): Promise<number> {
    const { authority, clock } = this.#components
    const view = await authority.read({ ...options, stale: true })
    if (this.#mustLookAtAll) await this.#addAll(view, options)
    const nowMs = clock.monotonicMs()
    const due = [...this.#changed].filter(([, atMs]) => atMs <= nowMs)
    for (const [extent] of due.slice(0, LOOKED_AT_MAX)) {
      this.#changed.delete(extent)
      await this.#check(view, extent, options).catch((err) => {
        this.#changed.set(extent, nowMs + UNREADABLE_MS)
        this.#log.debug({ err, extent }, 'could not read a slice; trying again later')
      })
    }
    await this.#replaceStale(view, options)
    return due.length > LOOKED_AT_MAX ? 0 : LOOK_MS
  }

  async #addAll(view: View, options: AbortOptions): Promise<void> {
    this.#mustLookAtAll = false
    try {
      for await (const page of extentsPlacedOn(view, this.#peerId, options)) {
        for (const { extent, record } of page) {
          if (this.#ownSlice(record) !== undefined) this.#changed.set(extent, 0)
        }
      }
    } catch (error) {
      this.#mustLookAtAll = true
      throw error
    }
  }

  /** The file_id of this node's slice. Undefined for a full extent, which has lost nothing. */
  #ownSlice(record: ExtentRecord | undefined): Uint8Array | undefined {
    if (record?.coding === undefined || record.sizeBytes >= EXTENT_BYTES) return undefined
    const own = record.holders.find(({ peerId, slice }) => {
      return peerId === this.#peerId && slice !== undefined
    })
    return own && record.coding.slices[own.slice!]
  }

  async #check(view: View, extent: ExtentNumber, options: AbortOptions): Promise<void> {
    const record = extentOf(view, extent)
    const fileId = this.#ownSlice(record)
    if (record === undefined || fileId === undefined) return
    if ((await extentsOfFile(view, extent, options)).length > 1) return
    const { map, blocks } = await readSliceHead(cidOfBytes(fileId), async (cid) => {
      const stored = await this.#components.store.get(digestOf(cid), options)
      if (stored !== undefined) return stored.bytes
      throw new DpsError('NOT_FOUND', 'a part of the slice is not stored here')
    })
    const codedBytes = map.chunks.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
    const unneededBytes = codedBytes - record.sizeBytes
    if (unneededBytes <= 0) return
    const digests = [...[...blocks.keys()].map(digestOfKey), ...map.chunks.map((c) => c.digest)]
    const hasPurged = digests.some((digest) => isPurged(view, digest))
    if (hasPurged || unneededBytes > UNNEEDED_SHARE_MAX * codedBytes) {
      this.#stale.set(extent, { fileId, hasPurged })
    }
  }

  /** All holders propose it. The first command changes the version of the extent, so the others have no effect. */
  async #replaceStale(view: View, options: AbortOptions): Promise<void> {
    const { authority, overview, members, onPurgedReleased } = this.#components
    const waiting: ExtentNumber[] = []
    for (const [extent, { fileId, hasPurged }] of this.#stale) {
      const record = extentOf(view, extent)
      if (record === undefined || contentOf(view, fileId) === undefined) {
        this.#stale.delete(extent)
        if (hasPurged) onPurgedReleased()
      } else if (record.holders.every(({ slice }) => slice !== undefined)) waiting.push(extent)
    }
    const { index } = overview
    if (index === undefined || waiting.length === 0) return
    const extents = wholeCopiesFor(waiting, { members: members(), index, state: view })
    if (extents.length > 0) await authority.execute({ type: 'unsliceExtents', extents }, options)
  }
}

/** Whether a block is the first one of a content that was purged, and that nobody has put again. */
function isPurged(view: View, digest: Uint8Array): boolean {
  return (['manifest', 'chunk'] as const).some((kind) => {
    const { bytes } = cidOf(kind, digest)
    return purgeOf(view, bytes) !== undefined && contentOf(view, bytes) === undefined
  })
}
