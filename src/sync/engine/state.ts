/** What a pair keeps in its database: the tree, with one record for each item, and a few facts about the whole. */
import { crc32 } from 'node:zlib'
import { AssertionError, FORMAT, otherFormat } from '../../base/index.js'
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

/** The layout at the last scan, with what the pair has learned about it. See `LayoutWatch`. */
export interface KnownLayout extends DiskLayout {
  /** Set once the size has changed by less than a disk. */
  fluctuates?: boolean
  /** Set from the loss of a part until a full scan misses no file. */
  isSuspect?: boolean
  /** Set from any change until a full scan finds no file that is older than the synced one. See `findRestoredFiles`. */
  isNew?: boolean
}

export interface PairFacts {
  /** The marker of the local folder that the tree describes. */
  marker: string
  /** See `FolderRevision`. 0 in a dry run before the first pass. */
  revision: number
  traits: DiskTraits
  /** Missing until the first scan, and if only version 0.2.0 has synced the pair. */
  layout?: KnownLayout
  /** As in `PlanRules`, from the last merge. */
  sharedIndex?: number
  /** The patterns of this computer at the last pass. */
  ignore?: readonly string[]
  /** The text of `.dpsignore` at the last scan, in case its disk drops out. */
  patterns?: string
  /** The last single file that went back to an earlier state. */
  fetchedBack?: { key: number; atMs: number }
  /** The latest position that the tree may depend on. */
  seen?: ClusterPosition
  /** When a pass last saved the state, by the clock of this computer. */
  savedAtMs?: number
  /** Begins the ids of the open question about a mass change. Each new question has another one. */
  asking?: string
  /** For the latest decisions, by id: how many changes each has covered here. See `DecidedChanges.shows`. */
  decided?: [id: string, used: number[]][]
  recentLosses: RecentLoss[]
  /** The id of the last answer of the user that was carried out. */
  answered?: string
}

interface FactsRecord extends PairFacts {
  format: number
  /**
   * Differs after each write. It ends with `#` and the checksum of all records, unless version 0.2.0 has written it. That
   * version would keep a separate field without updating it.
   */
  generation: string
  items: number
  nextKey: number
}

/** An entry: parent's key, name, kind, content, size, mode, time and CID. 0: none. 1: the one before it in the record. */
type EntryRecord = 0 | 1 | [number, string, number, string | null, number, number, number, string?]
type ItemRecord = [
  id: number,
  version: number,
  /** Rounded if it is large, as version 0.2.0 expects it. */
  inode: number,
  diskMtimeMs: number,
  ctimeMs: number,
  /** -1 unless it is a folder. */
  listedVersion: number,
  base: EntryRecord,
  local: EntryRecord,
  remote: EntryRecord,
  earlier: readonly EarlierState[] | null,
  formerVersion: number | null,
  asked?: AskedLoss | null,
  /** In decimal, if `inode` is rounded. */
  exactInode?: string,
]
const KINDS = ['file', 'symlink', 'folder'] as const

export class PairState {
  readonly tree: SyncTree
  readonly facts: PairFacts
  #generation = ''
  /** The sum of the items' checksums, as a 32-bit integer. */
  #itemsChecksum = 0

  constructor(facts: PairFacts) {
    this.facts = facts
    const { foldsCase, foldsUnicode } = facts.traits
    this.tree = foldsCase || foldsUnicode ? new SyncTree(localKeyOf(facts.traits)) : new SyncTree()
  }

  /** Undefined if the database is empty, or can't be trusted. @throws FAILED_PRECONDITION if it has another format */
  static async load(store: RecordStore): Promise<PairState | undefined> {
    try {
      const record = await factsIn(store)
      if (!record || !Number.isSafeInteger(record.format)) return undefined
      if (record.format !== FORMAT) {
        const hint = 'add the folder again, which merges both sides, after: dps-node sync rm FOLDER'
        throw otherFormat('the database of this pair', { format: record.format }, hint)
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
      const isDamage = [SyntaxError, TypeError, AssertionError].some(
        (type) => error instanceof type,
      )
      if (isDamage) return undefined
      throw error
    }
  }

  /** Makes the next `load` return nothing. A crash can't leave a part that looks whole. */
  static async erase(store: RecordStore): Promise<void> {
    await store.write([[FACTS_KEY, undefined]])
    await store.clear()
  }

  /** False if another process has written to the database since this state was loaded or saved. */
  async isCurrent(store: RecordStore): Promise<boolean> {
    const text = await store.get(FACTS_KEY)
    return this.#generation !== '' && text?.includes(JSON.stringify(this.#generation)) === true
  }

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
   * Yields the records of one write, and adds the checksum to `facts`. If the write fails, its items stay unsaved, so the
   * checksums are right again after the next one.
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
   * Appends the checksum of the facts and all items to the generation. LevelDB's own checksums are not enough, because a
   * compaction gives a corrupt value a valid one, and they don't reveal a record that is missing or outdated.
   */
  #checksummed(facts: FactsRecord): string {
    const checksum = (this.#itemsChecksum + checksumOf(FACTS_KEY, JSON.stringify(facts))) >>> 0
    return `${facts.generation}#${checksum}`
  }
}

/** Returns a signed 32-bit integer, which V8 stores without an allocation. Unlike ours, zlib's CRC-32 takes strings. */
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

/** @returns the sum of the items' checksums */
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

/** Whether the folder of each item exists. This is the only check for a database that has no checksum yet. */
function isConnected(tree: SyncTree): boolean {
  return SIDES.every((side) => {
    const absent = [...tree.unsettled].filter((item) => item[side] === undefined).length
    return tree.subtree(tree.root, side).length - 1 === tree.size - absent
  })
}
