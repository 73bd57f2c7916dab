/**
 * Computes missing SHA-1 hashes of files on demand, when a client needs them. Each file is read
 * once, and files in cold storage are read only if that is explicitly requested. See
 * docs/decisions/0155-sha-1-for-rclone.md.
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
import type { FilesService } from '../../publishing/index.js'
import type { ListPathOptions, PathInfo } from './types.js'

/** Maximum number of files that are hashed concurrently for each user. */
const FILES_AT_ONCE = 2
/**
 * Number of bytes to hash before committing the results, so that little work is repeated after a
 * restart.
 */
const BATCH_BYTES = 256 * 2 ** 20

export interface Sha1HasherComponents {
  metadata: StateClient
  files: Pick<FilesService, 'open'>
  running: RunningOperations
  namespace: { list(path: string, options: ListPathOptions): AsyncIterable<PathInfo[]> }
}

export interface Sha1Options {
  /**
   * The user who needs the hashes. Each user has a separate queue, so nobody waits for another
   * user's files.
   */
  person: string
  scope: Scope | undefined
  /** Whether to download files in cold storage from their vault in order to hash them. */
  readsCold: boolean
}

/** A file whose SHA-1 could not be computed, and the reason. */
export interface Unhashed {
  path: string
  why: 'cold' | 'unreadable'
}

/** Computes missing SHA-1 hashes on demand and stores them in the files' namespace entries. */
export class Sha1Hasher {
  readonly #components: Sha1HasherComponents
  readonly #people = new Map<
    string,
    { limit: Limit; jobs: Map<string, Promise<Unhashed | undefined>> }
  >()

  constructor(components: Sha1HasherComponents) {
    this.#components = components
  }

  /**
   * Computes the missing SHA-1 of a file, or of the files directly inside a folder. The job keeps
   * running if the caller stops waiting, and a later call with the same arguments joins it.
   *
   * @returns the first file that still has no SHA-1, if any
   * @throws UNAVAILABLE without a quorum
   */
  complete(path: string, options: Sha1Options): Promise<Unhashed | undefined> {
    const { person, scope, readsCold } = options
    const own = this.#people.get(person) ?? { limit: new Limit(FILES_AT_ONCE), jobs: new Map() }
    this.#people.set(person, own)
    const key = JSON.stringify([path, scope, readsCold])
    const job =
      own.jobs.get(key) ??
      this.#components.running
        .run(undefined, (signal) => this.#hashAll(path, own.limit, options, signal))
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
    { scope, readsCold }: Sha1Options,
    signal: AbortSignal,
  ): Promise<Unhashed | undefined> {
    const { namespace, metadata } = this.#components
    let unhashed: Unhashed | undefined
    for await (const page of namespace.list(path, { scope, signal, stale: true })) {
      const missing = page.filter(({ kind, sha1 }) => kind === 'file' && sha1 === undefined)
      if (missing.length === 0) continue
      const view = await metadata.read({ signal, stale: true })
      const { id: directoryId } = statEntry(view, placeOf(posix.dirname(missing[0]!.path)))
      const hashed = []
      let bytes = 0
      for (const info of missing) {
        const { name, cid, sizeBytes } = info
        const sha1 = await limit.run(() => this.#hash(cid!, readsCold, signal))
        if (typeof sha1 === 'string') unhashed ??= { path: info.path, why: sha1 }
        else hashed.push({ name, fileId: cid!.bytes, sha1 })
        bytes += sizeBytes
        if (hashed.length === 0 || (bytes < BATCH_BYTES && info !== missing.at(-1))) continue
        const files = hashed.splice(0)
        await metadata.execute({ type: 'setFileHashes', directoryId, files }, { signal })
        bytes = 0
      }
    }
    return unhashed
  }

  async #hash(
    cid: CID,
    readsCold: boolean,
    signal: AbortSignal,
  ): Promise<Buffer | Unhashed['why']> {
    const { metadata, files } = this.#components
    const view = await metadata.read({ signal, stale: true })
    if (!readsCold && coldParts(view, cid.bytes).length > 0) return 'cold'
    try {
      return await hashContent(
        await files.open(cid, { signal, isBackground: true }),
        'SHA1',
        signal,
      )
    } catch {
      signal.throwIfAborted()
      return 'unreadable'
    }
  }
}

/**
 * Reads an open file to the end, closes it and returns its digest.
 *
 * @param type the name of a hash algorithm in `node:crypto`
 */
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
