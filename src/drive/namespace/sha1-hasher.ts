/**
 * Computes the SHA-1 of files that lack one, when a client needs it. Each content is read once, and cold ones never.
 * See docs/decisions/0155.
 */
import { createHash } from 'node:crypto'
import { posix } from 'node:path'
import type { CID } from 'multiformats/cid'
import { Limit, type RunningOperations } from '../../base/index.js'
import {
  coldParts,
  placeOf,
  type Scope,
  type StateClient,
  statEntry,
} from '../../metadata/index.js'
import type { FilesService } from '../../sharing/index.js'
import type { ListPathOptions, PathInfo } from './types.js'

/** Files that are read at once for one person. */
const FILES_AT_ONCE = 2
/** Hashes are committed after so many bytes, so a restart repeats little. */
const BATCH_BYTES = 256 * 2 ** 20

export interface Sha1HasherComponents {
  metadata: StateClient
  files: Pick<FilesService, 'open'>
  running: RunningOperations
  namespace: { list(path: string, options: ListPathOptions): AsyncIterable<PathInfo[]> }
}

export class Sha1Hasher {
  readonly #components: Sha1HasherComponents
  readonly #people = new Map<string, { limit: Limit; jobs: Map<string, Promise<void>> }>()

  constructor(components: Sha1HasherComponents) {
    this.#components = components
  }

  /**
   * Resolves when the file, or the files directly in the folder, have a SHA-1, except for cold and unreadable ones. The
   * work goes on if the caller stops waiting, and a later call joins it.
   *
   * @param person nobody waits for the files of another one
   * @throws UNAVAILABLE without a quorum
   */
  complete(path: string, person: string, scope: Scope | undefined): Promise<void> {
    const own = this.#people.get(person) ?? { limit: new Limit(FILES_AT_ONCE), jobs: new Map() }
    this.#people.set(person, own)
    const key = JSON.stringify([path, scope])
    const job =
      own.jobs.get(key) ??
      this.#components.running
        .run(undefined, (signal) => this.#hashAll(path, own.limit, { scope, signal }))
        .finally(() => {
          own.jobs.delete(key)
          if (own.jobs.size === 0) this.#people.delete(person)
        })
    own.jobs.set(key, job)
    return job
  }

  async #hashAll(
    path: string,
    limit: Limit,
    { scope, signal }: { scope: Scope | undefined; signal: AbortSignal },
  ): Promise<void> {
    const { namespace, metadata } = this.#components
    for await (const page of namespace.list(path, { scope, signal, stale: true })) {
      const missing = page.filter(({ kind, sha1 }) => kind === 'file' && sha1 === undefined)
      if (missing.length === 0) continue
      const view = await metadata.read({ signal, stale: true })
      const { id: directoryId } = statEntry(view, placeOf(posix.dirname(missing[0]!.path)))
      const hashed = []
      let bytes = 0
      for (const info of missing) {
        const { name, cid, sizeBytes } = info
        const sha1 = await limit.run(() => this.#hash(cid!, signal))
        if (sha1 !== undefined) hashed.push({ name, fileId: cid!.bytes, sha1 })
        bytes += sizeBytes
        if (hashed.length === 0 || (bytes < BATCH_BYTES && info !== missing.at(-1))) continue
        const files = hashed.splice(0)
        await metadata.execute({ type: 'setFileHashes', directoryId, files }, { signal })
        bytes = 0
      }
    }
  }

  /** Undefined if the content is cold or can't be read. One such file must not keep its folder from being listed. */
  async #hash(cid: CID, signal: AbortSignal): Promise<Buffer | undefined> {
    const { metadata, files } = this.#components
    if (coldParts(await metadata.read({ signal, stale: true }), cid.bytes).length > 0)
      return undefined
    try {
      return await hashContent(
        await files.open(cid, { signal, isBackground: true }),
        'SHA1',
        signal,
      )
    } catch {
      signal.throwIfAborted()
      return undefined
    }
  }
}

/** Reads a whole content, and closes it. @param type an algorithm of `node:crypto` */
export async function hashContent(
  content: Awaited<ReturnType<FilesService['open']>>,
  type: string,
  signal: AbortSignal,
): Promise<Buffer> {
  try {
    const hash = createHash(type)
    for await (const piece of content.stream({ signal })) hash.update(piece)
    return hash.digest()
  } finally {
    content.close()
  }
}
