import { type AbortOptions, withDeadline } from '../../base/index.js'
import { cidOf, digestKey, formatCid } from '../../content/index.js'
import type { Fact } from '../../health/index.js'
import type { ChunkStore, Disks } from '../../store/index.js'
import type { IrreparableChunks } from '../holder/remains.js'

export interface CorruptChunksComponents {
  store: Pick<ChunkStore, 'corruptChunks' | 'nextSequence'>
  disks: Pick<Disks, 'quarantinedCount' | 'isHanging' | 'areReadable' | 'checked'>
  /** Returns the chunks that no member could replace. The result is the same until they change. */
  irreparableChunks(): IrreparableChunks
}

/** Maximum time that a health check waits for the list of quarantined chunks. */
const SCAN_WAIT_MS = 3_000
/** Minimum interval between the scans that no health check has asked for. */
const SCAN_EVERY_MS = 15_000

/**
 * Remembers which quarantined chunks have not been stored again. It reads the quarantine only if
 * that is not empty and the store has changed, so it never wakes an idle disk.
 */
export class CorruptChunks {
  readonly #components: CorruptChunksComponents
  #facts: Fact[] = []
  /** Identifies the contents of the store at the last scan. */
  #version = ''
  #irreparable: IrreparableChunks | undefined
  /** The running scan. Callers share it, because a scan that hangs on a disk blocks a thread. */
  #scanning: Promise<void> | undefined
  #scannedMs = Number.NEGATIVE_INFINITY

  constructor(components: CorruptChunksComponents) {
    this.#components = components
  }

  /** Returns the result of the last scan, and starts another one if it is outdated. */
  facts(): Fact[] {
    if (performance.now() - this.#scannedMs >= SCAN_EVERY_MS) this.#scanIfChanged()
    return this.#facts
  }

  /** Waits a few seconds at most for {@link facts} to become current. */
  async refresh(options: AbortOptions = {}): Promise<void> {
    this.#scanIfChanged()
    const scanning = this.#scanning
    if (scanning === undefined || this.#components.disks.isHanging) return
    await withDeadline(SCAN_WAIT_MS, 'the disks', () => scanning, options).catch((cause) => {
      // Chunks were quarantined, and it is not known yet whether they have been replaced.
      if (this.#facts.length === 0 && !options.signal?.aborted)
        this.#facts = [{ code: 'check-failed', cause }]
    })
  }

  #scanIfChanged(): void {
    const { store, disks } = this.#components
    const version = `${disks.quarantinedCount} ${store.nextSequence} ${disks.areReadable}`
    const irreparable = this.#components.irreparableChunks()
    const isSame = version === this.#version && irreparable === this.#irreparable
    if (isSame || this.#scanning !== undefined) return
    this.#irreparable = irreparable
    this.#version = version
    if (disks.quarantinedCount === 0) {
      this.#facts = []
      return
    }
    this.#scanning = this.#scan()
      .catch((cause) => {
        this.#facts = [{ code: 'check-failed', cause }]
        this.#version = ''
      })
      .finally(() => {
        this.#scanning = undefined
        this.#scannedMs = performance.now()
      })
  }

  async #scan(): Promise<void> {
    let first: { example: string; reason: string } | undefined
    let count = 0
    let code: 'chunks-corrupt' | 'chunks-irreparable' = 'chunks-irreparable'
    for await (const { kind, digest, reason } of this.#components.store.corruptChunks()) {
      const need = this.#irreparable?.get(digestKey(digest))
      if (need === 'past') continue
      if (need === undefined) code = 'chunks-corrupt'
      first ??= { example: `${kind} ${formatCid(cidOf(kind, digest))}`, reason }
      count++
    }
    const [disk, other] = this.#components.disks.checked().filter((each) => each.hasQuarantined)
    const place = disk !== undefined && other === undefined && { disk: disk.path }
    this.#facts = first === undefined ? [] : [{ code, count, ...first, ...place }]
  }
}
