/** Reads samples of files on either side, so that a change can be assessed before it is synced. */
import { type AbortOptions, DpsError } from '../../base/index.js'
import { isSameContent, type Side, type SyncItem, type SyncTree } from '../plan/index.js'
import { remoteVersionOf } from './local-actions.js'
import { isOutdated, type LocalFolder } from './local-folder.js'
import { stampOf } from './local-scan.js'
import type { SyncRemote } from './ports.js'

/** Maximum size, in bytes, of a file that is sampled in full. */
const WHOLE_BYTES = 256 * 1024
const START_BYTES = 4096

export interface FileSamplesComponents {
  tree: SyncTree
  local: LocalFolder
  remote: Pick<SyncRemote, 'read' | 'download'>
}

/**
 * Reads samples of local and remote files. Each method returns undefined if the file is unreadable.
 * It throws if the cluster is unreachable, and throws an error for which `isOutdated` is true if
 * the file has changed since it was scanned.
 */
export class FileSamples {
  readonly #components: FileSamplesComponents
  readonly #options: AbortOptions

  constructor(components: FileSamplesComponents, options: AbortOptions) {
    this.#components = components
    this.#options = options
  }

  /**
   * Returns the whole content of a small file, or the first 4 KiB of a larger one.
   * @param wholeBytes maximum size of a file that is read in full
   */
  of(item: SyncItem, side: Side, wholeBytes = WHOLE_BYTES): Promise<Buffer | undefined> {
    const { tree, remote } = this.#components
    const entry = item[side]!
    const length = entry.sizeBytes <= wholeBytes ? entry.sizeBytes : START_BYTES
    if (side === 'local' || (item.local && isSameContent(item.local, entry)))
      return this.localRange(item, 0, length)
    return this.#unlessUnreadable(item, side, async () => {
      const file = remoteVersionOf(tree, item)
      if (length === entry.sizeBytes && length <= WHOLE_BYTES) {
        const [bytes] = await remote.read([file], this.#options)
        if (bytes instanceof DpsError) throw bytes
        return Buffer.from(bytes!)
      }
      const sources = { old: undefined, part: undefined, onKept: () => {} }
      const pieces: Buffer[] = []
      let sizeBytes = 0
      for await (const piece of await remote.download(file, sources, this.#options)) {
        pieces.push(Buffer.from(piece))
        sizeBytes += piece.length
        if (sizeBytes >= length) break
      }
      return Buffer.concat(pieces, length)
    })
  }

  /** Reads a byte range from an item's local file. */
  localRange(item: SyncItem, offset: number, length: number): Promise<Buffer | undefined> {
    const { tree, local } = this.#components
    return this.#unlessUnreadable(item, 'local', () =>
      local.reading(tree.pathOf(item, 'local'), stampOf(item), async (file) =>
        Buffer.from(await file.read(offset, length)),
      ),
    )
  }

  async #unlessUnreadable(item: SyncItem, side: Side, read: () => Promise<Buffer>) {
    this.#options.signal?.throwIfAborted()
    try {
      return item[side]!.kind === 'file' ? await read() : undefined
    } catch (error) {
      this.#options.signal?.throwIfAborted()
      const { code, reason } = error as { code?: string; reason?: string }
      if (code === undefined || reason?.startsWith('NODE_') || isOutdated(error)) throw error
      return undefined
    }
  }
}
