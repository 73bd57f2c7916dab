/**
 * Keeps the chunks that a disk received after the data directory was copied, if the node now runs on
 * that copy. The copy has no references to them, but the newer directory may still exist, and
 * `recover` needs them to import its files.
 *
 * A clean stop records the end of the chunk log, so anything beyond it at the next start was written
 * with another copy of the directory. A copy that was made while the node was running can't be told
 * apart from a crash.
 */
import { type AbortOptions, batches, type Part, type Table } from '../../base/index.js'
import { cidOf } from '../../content/index.js'
import type { Log } from '../../observability/index.js'
import type { ChunkStore, References } from '../../store/index.js'

export interface NewerChunksComponents {
  store: Pick<ChunkStore, 'nextSequence' | 'listStored'>
  references: Pick<References, 'holdFormer' | 'unreferenced'>
  table: Pick<Table, 'get' | 'put' | 'del'>
  /** Whether the cluster has other members. They then restore the newer state. */
  hasOthers(): boolean
  log: Log
}

const STOPPED_AT = 'stopped-at'
/** The part of the chunk log that has yet to be held. */
const PENDING = 'newer-chunks'
/** Stands in for the id of the former cluster that the chunks are held for. */
const HOLDER = 'rollback'
const BATCH = 512

/** Holds a disk's newer chunks as former data, which only `gc --former` releases. */
export class NewerChunks implements Part {
  readonly serviceId = 'newer-chunks'
  readonly #components: NewerChunksComponents
  #pending: { from: number; to: number } | undefined

  constructor(components: NewerChunksComponents) {
    this.#components = components
  }

  /** Compares the chunk log with the last clean stop. A full disk must not prevent the start. */
  async start(): Promise<void> {
    const { store, table } = this.#components
    const to = store.nextSequence
    const stoppedAt: number = (await this.#read(STOPPED_AT)) ?? to
    this.#pending = await this.#read(PENDING)
    if (stoppedAt < to) {
      this.#pending = { from: this.#pending?.from ?? stoppedAt, to }
      await this.#write(PENDING, this.#pending)
    }
    await table.del(STOPPED_AT).catch(() => {})
  }

  /** Records the end of the chunk log. */
  async stop(): Promise<void> {
    await this.#write(STOPPED_AT, this.#components.store.nextSequence)
  }

  /** Holds the newer chunks, if there are any. It must have resolved before garbage is freed. */
  async hold(options: AbortOptions = {}): Promise<void> {
    const { store, references, table, hasOthers, log } = this.#components
    if (this.#pending === undefined) return
    let sizeBytes = 0
    const listed = hasOthers() ? [] : store.listStored({ ...options, ...this.#pending })
    for await (const page of batches(listed, BATCH)) {
      const unknown = await references.unreferenced.among(page.map(({ digest }) => digest))
      // Manifests are held as plain chunks too, because their files may be incomplete here.
      await references.holdFormer(
        unknown.map(({ digest }) => cidOf('chunk', digest)),
        HOLDER,
      )
      for (const chunk of unknown) sizeBytes += chunk.sizeBytes
    }
    await table.del(PENDING)
    this.#pending = undefined
    if (sizeBytes === 0) return
    log.warn(
      { bytes: sizeBytes },
      'a disk has data that is newer than the data directory. It is kept until you run: dps-node gc --former',
    )
  }

  async #read(key: string) {
    const bytes = await this.#components.table.get(key).catch(() => undefined)
    return bytes && JSON.parse(Buffer.from(bytes).toString())
  }

  #write(key: string, value: unknown): Promise<void> {
    return this.#components.table.put(key, Buffer.from(JSON.stringify(value))).catch(() => {})
  }
}
