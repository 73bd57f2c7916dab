/**
 * Computes the SHA-256 of composed files in the background, so that a full download can be verified
 * against it.
 *
 * To avoid rereading a frequently modified file over and over, a file is hashed only after it has
 * been unchanged for a while, and versions that have been replaced in the meantime are skipped.
 * Files that are fully or partly in cold storage are skipped too: the hash is not worth a download,
 * because the CID also verifies the file.
 */

import type { CID } from 'multiformats/cid'
import { PacedWorker, type Part, systemTime, WorkerPart } from '../../base/index.js'
import {
  cidOfBytes,
  type Digest,
  type HashPool,
  holeBytes,
  type LoadManifest,
  openRoot,
} from '../../content/index.js'
import { coldParts, contentOf, hasPath, type StateClient, type View } from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import type { FilesService } from '../../publishing/index.js'
import type { MetaDb } from '../../store/index.js'

const REST_MS = 10 * 60 * 1000
const RETRY_MS = 60 * 1000
/** Maximum fraction of time spent on hashing, so that user requests take priority. */
const SHARE_OF_TIME = 0.25
/**
 * Maximum total size, in bytes, of the holes in a file that is hashed. Without this limit, an empty
 * disk image would take many minutes to hash after every change.
 */
const HOLE_BYTES_MAX = 2 ** 30
/** Number of bytes to read between checks of whether the file has moved to cold storage. */
const CHECK_EVERY_BYTES = 16 * 2 ** 20
/** Length, in bytes, of the timestamp at the start of each queue key. */
const TIME_BYTES = 8

export interface ContentHasherComponents {
  meta: MetaDb
  files: Pick<FilesService, 'open' | 'withLoader'>
  hashes: Pick<HashPool, 'stream'>
  metadata: StateClient
  log: Log
}

/**
 * Background worker that hashes composed files. Its queue is stored in the node's database, so it
 * survives a restart. Use {@link hashOf} to read the results.
 */
export class ContentHasher extends WorkerPart implements Part {
  readonly serviceId = 'content-hasher'
  readonly #components: ContentHasherComponents
  readonly #restMs: number
  /** The CIDs that are waiting to be hashed, ordered by the time at which they were added. */
  readonly #queue: ReturnType<typeof queueOf>
  /**
   * The most recently processed queue key. Scans resume after it, because a scan from the start
   * would have to skip over all the deleted keys.
   */
  #after: Uint8Array | undefined
  protected readonly worker: PacedWorker

  constructor(components: ContentHasherComponents, { restMs = REST_MS } = {}) {
    super()
    this.#components = components
    this.#restMs = restMs
    this.#queue = queueOf(components.meta)
    const context = { ...systemTime, log: components.log }
    this.worker = new PacedWorker(context, (signal) => this.#step(signal), {
      name: 'content-hashing',
      share: SHARE_OF_TIME,
      retryMinMs: RETRY_MS,
      onError: (err) => {
        components.log.debug({ component: 'files', err }, 'could not hash a composed file')
      },
    })
  }

  /**
   * Durably queues a file for hashing. Call this before committing the file, so that it is hashed
   * even if the node crashes.
   */
  async add(cid: CID): Promise<void> {
    const key = new Uint8Array(TIME_BYTES + cid.bytes.length)
    new DataView(key.buffer).setBigUint64(0, BigInt(Date.now()))
    key.set(cid.bytes, TIME_BYTES)
    const options = { sublevel: this.#queue }
    await this.#components.meta.batch().put(key, new Uint8Array(0), options).write({ sync: true })
    this.worker.wake()
  }

  async #step(signal: AbortSignal): Promise<number | undefined> {
    const gt = this.#after
    const [key] = await this.#queue.keys({ ...(gt && { gt }), limit: 1 }).all()
    if (key === undefined) {
      // Rescan from the start, because a smaller key may have been added in the meantime.
      this.#after = undefined
      return gt && 0
    }
    const addedAt = Number(new DataView(key.buffer, key.byteOffset).getBigUint64(0))
    const leftMs = addedAt + this.#restMs - Date.now()
    // The remaining time can exceed the full delay only if the clock was ahead when the file was
    // queued.
    if (leftMs > 0 && leftMs <= this.#restMs) return leftMs
    const cid = cidOfBytes(key.slice(TIME_BYTES))
    const { metadata } = this.#components
    const view = await metadata.read({ signal })
    if (
      hasPath(view, cid) &&
      hashOf(view, cid) === undefined &&
      !isCold(view, cid) &&
      !(await this.#isSparse(cid, signal))
    ) {
      const sha256 = await this.#hash(cid, signal)
      if (sha256 !== undefined)
        await metadata.execute({ type: 'setContentHash', fileId: cid.bytes, sha256 }, { signal })
    }
    await this.#queue.del(key)
    this.#after = key
    return 0
  }

  async #isSparse(cid: CID, signal: AbortSignal): Promise<boolean> {
    const holes = (load: LoadManifest) => holeBytes(cid, load, { signal })
    return (await this.#components.files.withLoader(cid, holes)) > HOLE_BYTES_MAX
  }

  /**
   * Reads a file and returns its SHA-256, or undefined if the file moves to cold storage during the
   * read.
   */
  async #hash(cid: CID, signal: AbortSignal): Promise<Digest | undefined> {
    const { files, hashes, metadata } = this.#components
    const hash = hashes.stream()
    const handle = await files.open(cid, { signal, isBackground: true })
    try {
      let uncheckedBytes = 0
      for await (const bytes of handle.stream({ signal })) {
        await hash.update(bytes, { signal })
        uncheckedBytes += bytes.length
        if (uncheckedBytes < CHECK_EVERY_BYTES) continue
        uncheckedBytes = 0
        if (isCold(await metadata.read({ signal, stale: true }), cid)) return undefined
      }
      return await hash.digest({ signal })
    } finally {
      handle.close()
      hash.close()
    }
  }
}

/**
 * Returns the `sha256` field for a file's `put` command. A composed file has no hash in its
 * manifest, so it is queued for background hashing and the result is empty.
 */
export async function knownHash(
  hasher: Pick<ContentHasher, 'add'>,
  cid: CID,
  load: LoadManifest,
): Promise<{ sha256?: Digest }> {
  const root = await openRoot(cid, load)
  if (root.kind === 'file' && root.sha256 !== undefined) return { sha256: root.sha256 }
  await hasher.add(cid)
  return {}
}

/**
 * Returns the SHA-256 (32 bytes) of a composed file's data, or undefined if no node has computed it
 * yet.
 */
export function hashOf(view: View, cid: CID): Digest | undefined {
  const content = contentOf(view, cid.bytes)
  return content && 'sha256' in content ? content.sha256 : undefined
}

function isCold(view: View, cid: CID): boolean {
  return coldParts(view, cid.bytes).length > 0
}

function queueOf(meta: MetaDb) {
  return meta.sublevel<Uint8Array, Uint8Array>('unhashed', {
    keyEncoding: 'view',
    valueEncoding: 'view',
  })
}
