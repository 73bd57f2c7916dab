/** Walks a directory with everything below it. All limits for nested directories are here. */
import { LRUCache } from 'lru-cache'
import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError } from '../base/index.js'
import { digestKey, digestOf } from './cid.js'
import type { DirectoryEntry, LoadManifest } from './manifest.js'
import { directoryEntries, openRoot, type RootInfo } from './walk.js'

/** Deeper than any path that Linux can open at once (PATH_MAX is 4,096 bytes). */
const DEPTH_MAX = 2048
/**
 * A walk keeps the manifests between the root and the current one in memory. Usually they are few
 * and small, but an attacker could nest 2,048 of 2 MiB each.
 */
const HELD_BYTES_MAX = 32 * 1024 * 1024
/**
 * A directory is stored once however often it is referenced, so 5 KB can describe 2^60 entries, and
 * writing them to disk would never end. So entries are counted as often as they would be written.
 */
const ENTRIES_MAX = 10_000_000
/** Largest number of finished directories that are remembered, so that none is walked twice. */
const FINISHED_MAX = 100_000

/**
 * @param heldBytes length of the manifests from the root to the current one
 * @throws INVALID_ARGUMENT
 */
export function checkNesting(depth: number, heldBytes: number): void {
  if (depth <= DEPTH_MAX && heldBytes <= HELD_BYTES_MAX) return
  // Exit code 1: the content is wrong, not what the user typed.
  const exitCode = 1
  throw new DpsError('INVALID_ARGUMENT', 'directories are nested too deep', { exitCode })
}

export interface WalkFolderOptions extends AbortOptions {
  /** Largest number of entries, counted as often as they occur. @default 10 million */
  maxEntries?: number
  /**
   * True for a tree that this node has just built: nothing is checked, and directories that occur
   * several times are walked each time. @default false
   */
  isTrusted?: boolean
}

export interface WalkedEntry {
  entry: DirectoryEntry
  /** Path of its directory from the root on. Empty for the entries of the root. */
  folder: string
  /** True for a directory that was walked before: its entries are not returned again. */
  isRepeated: boolean
}

interface Frame {
  entries: AsyncGenerator<DirectoryEntry, void, undefined>
  folder: string
  /** The directory itself; undefined for the root. */
  self: WalkedEntry | undefined
  /** Number of entries before this directory. */
  countedBefore: number
  heldBytes: number
}

/**
 * Returns all entries below a directory. A subdirectory comes after everything that is in it.
 *
 * @throws INVALID_ARGUMENT for a file and for directories nested too deep, RESOURCE_EXHAUSTED for
 * too many entries, DATA_LOSS when a directory claims another kind or size for a subdirectory
 */
export async function* walkFolder(
  cid: CID,
  load: LoadManifest,
  options: WalkFolderOptions = {},
): AsyncGenerator<WalkedEntry, void, undefined> {
  const { signal, isTrusted = false, maxEntries } = options
  const entriesMax = isTrusted ? Number.POSITIVE_INFINITY : maxEntries || ENTRIES_MAX
  /** Number of entries below each finished directory, by digest. */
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

/** Like `openRoot`, for an entry of a directory. @throws DATA_LOSS if its kind or size differs from the entry's */
export async function openEntry(
  entry: DirectoryEntry & { cid: CID },
  load: LoadManifest,
  { signal }: AbortOptions = {},
): Promise<RootInfo> {
  const root = await openRoot(entry.cid, load, { ...(signal && { signal }) })
  if (root.kind === entry.kind && root.sizeBytes === entry.sizeBytes) return root
  throw new DpsError(
    'DATA_LOSS',
    `'${entry.name}' is a ${root.kind} of ${root.sizeBytes} bytes, its folder claims a ${entry.kind} of ${entry.sizeBytes}`,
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
