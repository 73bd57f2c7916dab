/** Walks a directory recursively. All limits on nested directories are defined here. */
import { LRUCache } from 'lru-cache'
import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError } from '../base/index.js'
import { digestKey, digestOf } from './cid.js'
import type { DirectoryEntry, LoadManifest } from './manifest.js'
import { readingAhead } from './read-ahead.js'
import { directoryEntries, openRoot, type RootInfo } from './walk.js'

/**
 * Maximum nesting depth of directories. It exceeds the depth of any path that Linux can open in one
 * call (PATH_MAX is 4,096 bytes).
 */
const DEPTH_MAX = 2048
/**
 * Maximum total size, in bytes, of the manifests that a walk holds in memory, which are those on
 * the path from the root. They are usually few and small, but an attacker could nest 2,048
 * manifests of 2 MiB each.
 */
const HELD_BYTES_MAX = 32 * 1024 * 1024
/**
 * Default limit on the number of entries in a walk. A directory is stored once no matter how often
 * it is referenced, so 5 KB can describe 2^60 entries, and writing them to disk would never finish.
 * Entries are therefore counted as many times as they would be written.
 */
const ENTRIES_MAX = 10_000_000
/**
 * Maximum number of finished directories that a walk remembers in order to avoid walking them
 * again.
 */
const FINISHED_MAX = 100_000

/**
 * Enforces the limits on nesting depth and memory use during a walk.
 * @param heldBytes the total size of the manifests on the path from the root to the current one
 * @throws INVALID_ARGUMENT if either limit is exceeded
 */
export function checkNesting(depth: number, heldBytes: number): void {
  if (depth <= DEPTH_MAX && heldBytes <= HELD_BYTES_MAX) return
  // Use exit code 1 rather than 2, because the data is invalid, not the command line.
  const exitCode = 1
  throw new DpsError('INVALID_ARGUMENT', 'directories are nested too deeply', { exitCode })
}

export interface WalkFolderOptions extends AbortOptions {
  /**
   * Maximum number of entries. An entry that occurs several times is counted each time.
   * @default 10 million
   */
  maxEntries?: number
  /**
   * Set for a tree that this node has just built. The walk then skips its checks and limits, and
   * walks a repeated directory every time it occurs.
   * @default false
   */
  isTrusted?: boolean
}

export interface WalkedEntry {
  entry: DirectoryEntry
  /**
   * Path of the containing directory, relative to the root and with a trailing slash. Empty for the
   * root's own entries.
   */
  folder: string
  /** True for a directory that has already been walked. Its entries are not yielded again. */
  isRepeated: boolean
}

interface Frame {
  entries: AsyncGenerator<DirectoryEntry, void, undefined>
  folder: string
  /** The entry for this directory, or undefined for the root. */
  self: WalkedEntry | undefined
  /** Number of entries that had been counted when the walk entered this directory. */
  countedBefore: number
  heldBytes: number
}

/**
 * Yields all entries below a directory in post-order, so each subdirectory comes after its
 * contents. Unless the tree is trusted, and so is local, it loads many directories concurrently.
 *
 * @throws INVALID_ARGUMENT if the CID is a file or directories are nested too deeply,
 *   RESOURCE_EXHAUSTED if there are too many entries, DATA_LOSS if a subdirectory's kind or size
 *   differs from what its parent declares
 */
export function walkFolder(
  cid: CID,
  load: LoadManifest,
  options: WalkFolderOptions = {},
): AsyncGenerator<WalkedEntry, void, undefined> {
  const walk = (load: LoadManifest) => walkInOrder(cid, load, options)
  return options.isTrusted ? walk(load) : readingAhead(load, walk, { signal: options.signal })
}

async function* walkInOrder(
  cid: CID,
  load: LoadManifest,
  options: WalkFolderOptions,
): AsyncGenerator<WalkedEntry, void, undefined> {
  const { signal, isTrusted = false, maxEntries } = options
  const entriesMax = isTrusted ? Number.POSITIVE_INFINITY : maxEntries || ENTRIES_MAX
  /** Number of entries below each finished directory, keyed by digest. */
  const finished = new LRUCache<string, number>({ maxSize: FINISHED_MAX, sizeCalculation: () => 1 })
  const stack: Frame[] = []
  let counted = 0
  const count = (entries: number) => {
    counted += entries
    if (counted > entriesMax) throw tooManyEntries(entriesMax)
  }
  const enter = (cid: CID, self: WalkedEntry | undefined, folder: string) => {
    const depth = stack.length + 1
    const above = stack.at(-1)?.heldBytes ?? 0
    let rootBytes = 0
    const counting: LoadManifest = async (cid, options) => {
      const bytes = await load(cid, options)
      frame.heldBytes = above + rootBytes + bytes.length
      rootBytes ||= bytes.length
      if (!isTrusted) checkNesting(depth, frame.heldBytes)
      return bytes
    }
    const entries = directoryEntries(cid, counting, { ...(signal && { signal }) })
    const frame: Frame = { entries, folder, self, countedBefore: counted, heldBytes: above }
    stack.push(frame)
  }
  enter(cid, undefined, '')
  for (let frame = stack.at(-1); frame !== undefined; frame = stack.at(-1)) {
    const { folder, self } = frame
    const { value: entry } = await frame.entries.next()
    if (entry === undefined) {
      stack.pop()
      if (self === undefined) return
      if (!isTrusted) finished.set(keyOf(self.entry), counted - frame.countedBefore)
      yield self
      continue
    }
    count(1)
    if (entry.kind !== 'directory') {
      yield { entry, folder, isRepeated: false }
      continue
    }
    if (!isTrusted) await openEntry(entry, load, options)
    const known = finished.get(keyOf(entry))
    if (known === undefined) {
      enter(entry.cid, { entry, folder, isRepeated: false }, `${folder}${entry.name}/`)
    } else {
      count(known)
      yield { entry, folder, isRepeated: true }
    }
  }
}

/**
 * Returns the properties of the file or directory that an entry refers to, as `openRoot` does, and
 * checks them against the entry.
 * @throws DATA_LOSS if the kind or size doesn't match
 */
export async function openEntry(
  entry: DirectoryEntry & { cid: CID },
  load: LoadManifest,
  { signal }: AbortOptions = {},
): Promise<RootInfo> {
  const root = await openRoot(entry.cid, load, { ...(signal && { signal }) })
  if (root.kind === entry.kind && root.sizeBytes === entry.sizeBytes) return root
  throw new DpsError(
    'DATA_LOSS',
    `'${entry.name}' is a ${root.kind} of ${root.sizeBytes} bytes, but its folder lists it as a ${entry.kind} of ${entry.sizeBytes} bytes`,
  )
}

function tooManyEntries(entriesMax: number): DpsError {
  const limit = entriesMax.toLocaleString('en-US')
  return new DpsError('RESOURCE_EXHAUSTED', `the folder has more than ${limit} entries`, {
    hint: 'to fetch it anyway, raise the limit: --max-entries N',
  })
}

function keyOf(entry: DirectoryEntry): string {
  return entry.kind === 'symlink' ? '' : digestKey(digestOf(entry.cid))
}
