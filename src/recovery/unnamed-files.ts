/**
 * Finds the cold files in a vault that no snapshot lists. A file can move to the cold tier before
 * its first backup. After a rollback or the loss of the cluster, such a file is recorded only in a
 * catalog, which has its CID but not its name.
 */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError, newerDataError, yieldEvery } from '../base/index.js'
import {
  cidOfBytes,
  decodeManifest,
  digestHex,
  digestOf,
  eachOnce,
  formatCid,
  kindOf,
  treeBlocks,
} from '../content/index.js'
import {
  CoveredFiles,
  type FileId,
  isUploadPath,
  ROOT_DIRECTORY,
  type SizedContent,
} from '../metadata/index.js'
import { type RunThreads, type ScratchTable, sortable, type UnlockedVault } from '../vault/index.js'
import { unlessLost } from './read-plan.js'
import type { SavedBlocks } from './saved-blocks.js'
import { type SavedEntry, SavedFiles } from './saved-files.js'
import { vaultBlocks } from './snapshot-files.js'

/**
 * Suffix that is appended to a recovered file's name if it may be only a segment of a larger file.
 */
export const PART_SUFFIX = '.part'

/** Largest file size, in bytes, that `sortable` can encode. */
const RANKED_BYTES_MAX = 36 ** 9 - 1
const TURN_LOOKUPS = 256

export interface UnnamedFiles {
  /** A single folder in which each file is named after its CID. */
  files: SavedFiles
  /** The number of entries whose names end with {@link PART_SUFFIX}. */
  parts: number
  /** The number of files that were skipped because their root block is missing or corrupt. */
  unreadable: number
  /**
   * True if a catalog or one of its hold lists can't be read, in which case more unnamed files may
   * exist.
   */
  hasUnreadableLists: boolean
}

interface Candidate extends SizedContent {
  /**
   * True if the object may be only part of a file. That applies to a known part of an upload, and
   * to a composed object, which can be either a segment or a whole file that was edited in place or
   * uploaded in parts. The format doesn't distinguish those two cases.
   */
  mayBePart: boolean
}

/**
 * Returns the files that are listed in the vault's catalogs but not in any readable snapshot.
 * Segments and upload parts are omitted if all of their chunks are in a listed file or in a larger
 * result, because they would only duplicate data. The working lists are kept in scratch tables, so
 * memory use doesn't grow with the number of files.
 *
 * @throws any error from the vault's store. Corrupt objects are reported in the result instead.
 */
export async function findUnnamedFiles(
  vault: UnlockedVault,
  { threads, ...options }: AbortOptions & { threads?: RunThreads },
): Promise<UnnamedFiles> {
  const blocks = vaultBlocks(vault, new Set(), { ...options, threads })
  const { named, uploadParts } = await listedFiles(vault, options)
  const found = { parts: 0, unreadable: 0, hasUnreadableLists: false }
  const seen = blocks.scratch.table<true>()
  const candidates = blocks.scratch.table<Candidate>()
  for await (const fileIds of vault.holdLists(options)) {
    if (fileIds === undefined) found.hasUnreadableLists = true
    for (const fileId of fileIds ?? []) {
      const key = keyOf(fileId)
      if (named.get(key) || seen.get(key)) continue
      await seen.set(key, true)
      const candidate = await examine(vault, blocks, fileId)
      if (candidate === undefined) found.unreadable++
      else {
        candidate.mayBePart ||= uploadParts.get(key) === true
        await candidates.push(candidate, rankOf(candidate))
      }
    }
  }

  const covered = new CoveredChunks(blocks, options)
  if (candidates.size > 0) for await (const fileId of named.values()) await covered.add(fileId)
  const entries = blocks.scratch.table<SavedEntry>()
  // The original permissions are unknown, so only the owner may read the files.
  const attributes = { mode: 0o600, mtimeNs: BigInt(Date.now()) * 1_000_000n }
  let totalBytes = 0
  for await (const { fileId, sizeBytes, mayBePart } of candidates.values()) {
    if (!(await covered.add(fileId)) && mayBePart) continue
    if (mayBePart) found.parts++
    const name = keyOf(fileId) + (mayBePart ? PART_SUFFIX : '')
    await entries.push({ name, kind: 'file', attributes, fileId, sizeBytes })
    totalBytes += sizeBytes
  }
  for (const table of [named, uploadParts, seen, candidates, covered]) await table.drop()

  const root: SavedEntry = {
    name: '',
    kind: 'directory',
    attributes,
    sizeBytes: 0,
    directoryId: ROOT_DIRECTORY,
  }
  const stat = (path: string) => {
    if (path === '/') return root
    throw new DpsError('NOT_FOUND', `${path} does not exist`)
  }
  const names = { sizeBytes: () => totalBytes, stat, entries: () => entries.values() }
  return { ...found, files: new SavedFiles(names, blocks) }
}

/**
 * Collects the files in the snapshots into two tables, keyed by CID: `named` has the files that a
 * restore can save, and `uploadParts` has the parts of unfinished uploads, which a restore skips.
 * Files whose names are lost are in neither table.
 */
async function listedFiles(vault: UnlockedVault, options: AbortOptions) {
  const { scratch } = vault.repository.index
  const named = scratch.table<FileId>()
  const uploadParts = scratch.table<true>()
  const snapshots = vault.snapshots.filter(({ level }) => !newerDataError('a snapshot', level))
  const pages = await vault.pagesOfAll(snapshots, options)
  let base: CoveredFiles | undefined
  for (const snapshot of snapshots) {
    try {
      const files = new CoveredFiles(pages, snapshot.block, snapshot)
      for await (const { fileId, path } of files.since(base, options)) {
        const key = keyOf(fileId)
        if (named.get(key)) continue
        await (isUploadPath(path()) ? uploadParts.set(key, true) : named.set(key, fileId))
      }
      base = files
    } catch (error) {
      unlessLost(error)
    }
  }
  return { named, uploadParts }
}

/**
 * Reads an object's root block to determine its size and whether it may be part of a larger file.
 * Returns undefined if that block is lost.
 */
async function examine(
  { repository }: UnlockedVault,
  blocks: SavedBlocks,
  fileId: FileId,
): Promise<Candidate | undefined> {
  const cid = cidOfBytes(fileId)
  if (kindOf(cid) === 'chunk') {
    const [copy] = repository.copiesOf(digestOf(cid))
    return copy && { fileId, sizeBytes: copy.sizeBytes, mayBePart: false }
  }
  const bytes = await blocks.open(cid).load(cid).catch(unlessLost)
  if (bytes === undefined) return undefined
  const { type, sizeBytes } = decodeManifest(bytes)
  return { fileId, sizeBytes, mayBePart: type === 'composed' }
}

/**
 * Returns a sort key that orders candidates by descending size, so that a file precedes its
 * segments and parts.
 */
function rankOf({ mayBePart, sizeBytes }: Candidate): string {
  return `${sortable(Math.max(0, RANKED_BYTES_MAX - sizeBytes))}${Number(mayBePart)}`
}

function keyOf(fileId: FileId): string {
  return formatCid(cidOfBytes(fileId))
}

/** The set of chunks that can be restored as part of some file. */
class CoveredChunks {
  readonly #blocks: SavedBlocks
  readonly #options: AbortOptions
  readonly #chunks: ScratchTable<true>
  readonly #pace = yieldEvery(TURN_LOOKUPS)

  constructor(blocks: SavedBlocks, options: AbortOptions) {
    this.#blocks = blocks
    this.#options = options
    this.#chunks = blocks.scratch.table()
  }

  /**
   * Adds the chunks of a file to the set, reading only its manifests. Returns false if all of them
   * were already in the set.
   */
  async add(fileId: FileId): Promise<boolean> {
    const root = cidOfBytes(fileId)
    const { load } = this.#blocks.open(root)
    const loadManifest = async (cid: CID) =>
      kindOf(cid) === 'chunk' ? new Uint8Array() : load(cid)
    let isNew = false
    try {
      for await (const { kind, digest } of treeBlocks(root, loadManifest, {
        ...this.#options,
        skip: eachOnce(),
      })) {
        await this.#pace()
        if (kind !== 'chunk' || this.#chunks.get(digestHex(digest))) continue
        await this.#chunks.set(digestHex(digest), true)
        isNew = true
      }
    } catch (error) {
      return unlessLost(error) ?? true
    }
    return isNew
  }

  drop(): Promise<void> {
    return this.#chunks.drop()
  }
}
