/**
 * Loads and saves a pair's persistent state: the sync tree, with one record per item, and metadata
 * (facts) about the pair as a whole.
 */
import { crc32 } from 'node:zlib'
import { AssertionError, FORMAT, unsupportedFormatError } from '../../base/index.js'
import {
  type AskedLoss,
  type EarlierState,
  isKnown,
  newEntry,
  SIDES,
  type SyncEntry,
  SyncItem,
  SyncTree,
} from '../plan/index.js'
import { type DiskTraits, localKeyOf } from './local-folder.js'
import type { RecentLoss } from './mass-change.js'
import type { ClusterPosition, DiskLayout, RecordStore } from './ports.js'

const FACTS_KEY = 'facts'

/**
 * The storage layout at the last scan, along with what the pair has learned about it. See
 * `LayoutWatch`.
 */
export interface KnownLayout extends DiskLayout {
  /**
   * Set once the file system's size has changed by an amount too small to indicate a lost or added
   * disk.
   */
  fluctuates?: boolean
  /** Set when a disk may have been lost, and cleared once a full scan finds no missing files. */
  isSuspect?: boolean
  /**
   * Set on any layout change, and cleared once a full scan finds no file that is older than its
   * synced version. See `findRestoredFiles`.
   */
  isNew?: boolean
}

export interface PairFacts {
  /** The marker of the local folder that the tree describes. */
  marker: string
  /**
   * Revision number of the last save; see `FolderRevision`. It is 0 in a dry run before the first
   * pass.
   */
  revision: number
  traits: DiskTraits
  /**
   * The last known storage layout. Absent until a scan has recorded it.
   */
  layout?: KnownLayout
  /** The value of `PlanRules.sharedIndex` that was recorded at the last merge. */
  sharedIndex?: number
  /** This computer's own ignore patterns as of the last sync pass. */
  ignore?: readonly string[]
  /** The text of `.dpsignore` at the last scan, kept in case its disk drops out. */
  patterns?: string
  /**
   * The last individual file that the user reverted to an earlier state, and when that was noticed.
   */
  fetchedBack?: { key: number; atMs: number }
  /** The latest log position that the tree may depend on. */
  seen?: ClusterPosition
  /** Time at which the state was last saved, according to this computer's clock. */
  savedAtMs?: number
  /**
   * Id prefix of the open question about a mass change. Each new question gets a different prefix.
   */
  asking?: string
  /**
   * For each recent decision about a mass change, the number of changes that it has covered on this
   * computer. See `DecidedChanges.fitsShownCounts`.
   */
  decided?: [id: string, used: number[]][]
  recentLosses: RecentLoss[]
  /** Id of the last answer from the user that was applied. */
  answered?: string
}

interface FactsRecord extends PairFacts {
  format: number
  /**
   * A value that changes with every write. It ends with `#` and the checksum of all records, except
   * in a database that was stored without checksums.
   */
  generation: string
  items: number
  nextKey: number
}

/**
 * A serialized entry: parent key, name, kind, content, size, mode, modification time and CID. 0
 * means no entry, and 1 means the same as the preceding entry in the record.
 */
type EntryRecord = 0 | 1 | [number, string, number, string | null, number, number, number, string?]
type ItemRecord = [
  id: number,
  version: number,
  /** The inode number, rounded if it is large. See `exactInode`. */
  inode: number,
  diskMtimeMs: number,
  ctimeMs: number,
  /** Version at which the folder was last listed, or -1 if the item is not a folder. */
  listedVersion: number,
  base: EntryRecord,
  local: EntryRecord,
  remote: EntryRecord,
  earlier: readonly EarlierState[] | null,
  formerVersion: number | null,
  asked?: AskedLoss | null,
  /** The exact inode number in decimal, if `inode` is rounded. */
  exactInode?: string,
]
const KINDS = ['file', 'symlink', 'folder'] as const

/**
 * The sync tree and metadata of one pair. They are loaded from its database and saved
 * incrementally.
 */
export class PairState {
  readonly tree: SyncTree
  readonly facts: PairFacts
  #generation = ''
  /** Sum of the items' checksums, as a 32-bit integer. */
  #itemsChecksum = 0

  constructor(facts: PairFacts) {
    this.facts = facts
    const { foldsCase, foldsUnicode } = facts.traits
    this.tree = foldsCase || foldsUnicode ? new SyncTree(localKeyOf(facts.traits)) : new SyncTree()
  }

  /**
   * Loads and validates the state. Returns undefined if the database is empty or corrupt.
   * @throws FAILED_PRECONDITION if the database has an unsupported format
   */
  static async load(store: RecordStore): Promise<PairState | undefined> {
    try {
      const record = await factsIn(store)
      if (!record || !Number.isSafeInteger(record.format)) return undefined
      if (record.format !== FORMAT) {
        const hint =
          'remove the folder from sync with: dps-node sync rm FOLDER; then add it again, which merges both sides'
        throw unsupportedFormatError(
          'the sync database for this folder',
          { format: record.format },
          hint,
        )
      }
      const { format: _, generation, items, nextKey, ...facts } = record
      const state = new PairState(facts)
      const { tree } = state
      state.#itemsChecksum = await readItems(tree, store)
      const [id = '', checksum] = generation.split('#')
      if (checksum && state.#checksummed({ ...record, generation: id }) !== generation)
        return undefined
      tree.nextKey = nextKey
      tree.unsaved.clear()
      state.#generation = generation
      return tree.size === items && isConnected(tree) ? state : undefined
    } catch (error) {
      const isCorruption = [SyntaxError, TypeError, AssertionError].some(
        (type) => error instanceof type,
      )
      if (isCorruption) return undefined
      throw error
    }
  }

  /**
   * Deletes the state, so that the next `load` returns undefined. The metadata record is deleted
   * first, so a crash cannot leave a partial state that appears valid.
   */
  static async erase(store: RecordStore): Promise<void> {
    await store.write([[FACTS_KEY, undefined]])
    await store.clear()
  }

  /**
   * Checks that no other process has written to the database since this state was loaded or saved.
   */
  async isCurrent(store: RecordStore): Promise<boolean> {
    const text = await store.get(FACTS_KEY)
    return this.#generation !== '' && text?.includes(JSON.stringify(this.#generation)) === true
  }

  /**
   * Atomically writes the pair's metadata and all unsaved items.
   *
   * @param generation a unique id for this write, which lets {@link isCurrent} detect writes by
   *   other processes
   */
  async save(
    store: RecordStore,
    generation: string,
    revision = this.facts.revision,
  ): Promise<void> {
    const { tree } = this
    const facts: FactsRecord = {
      ...this.facts,
      revision,
      format: FORMAT,
      generation,
      items: tree.size,
      nextKey: tree.nextKey,
    }
    await store.write(this.#records(facts))
    tree.unsaved.clear()
    this.facts.revision = revision
    this.#generation = facts.generation
  }

  /**
   * Yields the records for one write, and adds the checksum to `facts`. If the write fails, its
   * items remain unsaved, so the checksums are consistent again after the next write.
   */
  *#records(facts: FactsRecord): Generator<[string, string | undefined]> {
    const { tree } = this
    for (const item of tree.unsaved) {
      const isKept = item === tree.root || isKnown(item)
      const key = String(item.key)
      const text = isKept ? JSON.stringify(recordOf(item, tree.asked.get(item))) : undefined
      const checksum = text === undefined ? 0 : checksumOf(key, text)
      this.#itemsChecksum = (this.#itemsChecksum - item.checksum + checksum) | 0
      item.checksum = checksum
      yield [key, text]
    }
    facts.generation = this.#checksummed(facts)
    yield [FACTS_KEY, JSON.stringify(facts)]
  }

  /**
   * Returns the generation with the checksum of the facts and all items appended. LevelDB's own
   * checksums are not enough, because compaction gives a corrupt value a valid checksum, and they
   * do not reveal a missing or stale record.
   */
  #checksummed(facts: FactsRecord): string {
    const checksum = (this.#itemsChecksum + checksumOf(FACTS_KEY, JSON.stringify(facts))) >>> 0
    return `${facts.generation}#${checksum}`
  }
}

/**
 * Returns the CRC-32 of a record as a signed 32-bit integer, which V8 stores without an allocation.
 * It uses zlib's implementation, which accepts strings, unlike ours.
 */
function checksumOf(key: string, text: string): number {
  return crc32(text, crc32(key)) | 0
}

async function factsIn(store: RecordStore): Promise<FactsRecord | undefined> {
  const text = await store.get(FACTS_KEY)
  return text === undefined ? undefined : JSON.parse(text)
}

function recordOf(item: SyncItem, asked: AskedLoss | undefined): ItemRecord {
  const { base, local, remote } = item
  const listedVersion = item.folder?.listedVersion ?? -1
  const entries = [entryRecord(base), entryRecord(local, base), entryRecord(remote, local)] as const
  const record: ItemRecord = [
    item.id,
    item.version,
    Number(item.inode),
    item.diskMtimeMs,
    item.ctimeMs,
    listedVersion,
    ...entries,
    item.earlier ?? null,
    item.formerVersion ?? null,
  ]
  if (typeof item.inode === 'bigint') record.push(asked ?? null, String(item.inode))
  else if (asked) record.push(asked)
  return record
}

function entryRecord(entry: SyncEntry | undefined, before?: SyncEntry): EntryRecord {
  if (entry === undefined) return 0
  if (entry === before) return 1
  const { parent, name, kind, content = null, sizeBytes, mode, mtimeMs, cid } = entry
  const record: EntryRecord = [
    parent.key,
    name,
    KINDS.indexOf(kind),
    content,
    sizeBytes,
    mode,
    mtimeMs,
  ]
  if (cid !== undefined) record[7] = cid
  return record
}

/** Loads all item records into the tree, and returns the sum of their checksums. */
async function readItems(tree: SyncTree, store: RecordStore): Promise<number> {
  let sum = 0
  const folders = new Map([[0, tree.root]])
  const folderAt = (key: number) => {
    if (!folders.has(key)) folders.set(key, new SyncItem(key, true))
    return folders.get(key)!
  }
  const entryOf = (record: EntryRecord, before?: SyncEntry): SyncEntry | undefined => {
    if (typeof record === 'number') return record === 0 ? undefined : before
    return newEntry({
      parent: folderAt(record[0]),
      name: record[1],
      kind: KINDS[record[2]]!,
      content: record[3] ?? undefined,
      cid: record[7],
      sizeBytes: record[4],
      mode: record[5],
      mtimeMs: record[6],
    })
  }
  for await (const page of store.records()) {
    for (const [key, text] of page) {
      if (key === FACTS_KEY) continue
      const record: ItemRecord = JSON.parse(text)
      const item = record[5] < 0 ? new SyncItem(Number(key), false) : folderAt(Number(key))
      item.checksum = checksumOf(key, text)
      sum = (sum + item.checksum) | 0
      item.inode = record[12] === undefined ? record[2] : BigInt(record[12])
      item.diskMtimeMs = record[3]
      item.ctimeMs = record[4]
      item.earlier = record[9] ?? undefined
      if (record[10] !== null) item.formerVersion = record[10]
      if (item.folder) item.folder.listedVersion = record[5]
      const base = entryOf(record[6])
      const local = entryOf(record[7], base)
      if (item !== tree.root) tree.restore(item, base, local, entryOf(record[8], local))
      if (record[11]) tree.setAsked(item, record[11])
      if (record[0] >= 0) tree.setVersion(item, record[0], record[1])
    }
    tree.unsaved.clear()
  }
  return sum
}

/**
 * Checks that every item is reachable from the root on both sides. This is the only integrity check
 * for a database that has no checksum yet.
 */
function isConnected(tree: SyncTree): boolean {
  return SIDES.every((side) => {
    const absent = [...tree.unsettled].filter((item) => item[side] === undefined).length
    return tree.subtree(tree.root, side).length - 1 === tree.size - absent
  })
}
