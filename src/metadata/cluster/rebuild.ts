/**
 * Rebuilds a cluster from its history after the logs of all members have been lost.
 *
 * The new state contains the paths, S3 object versions, policies and users of the last sealed
 * state, with the same file ids and versions. The history contains no passwords, so users need new
 * ones. Public files become private, because their public access may have ended since that state.
 * The history doesn't record where file contents are stored, so they start without holders, and each
 * node then claims the contents that it has on disk (`claimContents`). The next block continues the
 * chain from the last block of the history.
 */

import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import type { AbortOptions } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { type Configuration, configurationOf, LevelLogStore, nodeIdOf } from '../../raft/index.js'
import {
  type Block,
  parseBlock,
  parseNote,
  rowsOf,
  TreeCursor,
  type TreeRow,
} from '../../signed-history/index.js'
import {
  type FileId,
  isNamed,
  isPastPolicy,
  isPublicPolicy,
  joinedPages,
  LedgerTransaction,
  pastPolicy,
  privateCounterpart,
  refer,
  referCopy,
  SEGMENTS,
  type Segment,
  type SizedContent,
  segmentPolicy,
  segmentsKey,
  unrefer,
} from '../contents/index.js'
import type { SavedHistory } from '../history/index.js'
import {
  CLUSTER_KEY,
  CLUSTER_RECORD,
  NODE_RECORDS,
  newNode,
  nodeKey,
  withFormer,
} from '../members/index.js'
import {
  DEFAULT_POLICY,
  DETACHED,
  DIRECTORIES,
  detachedKey,
  ENTRIES,
  entryDirectoryOf,
  entryNameOf,
  expiryKey,
  isKeptVersion,
  type NamespaceEntry,
  numberOfKey,
  PAST_VERSIONS,
  type PastVersion,
  POSITIONS,
  pastIdKey,
  pastNameKey,
  pastVersionKey,
  pathAt,
  positionKey,
  readDirectory,
  readTotals,
  TOTALS,
  TOTALS_KEY,
  UsageTransaction,
  versioningOf,
} from '../namespace/index.js'
import { HISTORY_KEY_KEY, SEAL_KEY, SEALS, SECRET_BYTES } from '../seals/index.js'
import {
  bytesOfKey,
  encodeMark,
  type Getter,
  keyAfter,
  keyOf,
  LevelStateStore,
  MARK_KEY,
  PREFIX,
  programLevel,
  putRollback,
  RecordTransaction,
  rangeOf,
  StateBuilder,
  type StateTransaction,
  textOfKey,
} from '../state-machine/index.js'
import { ACCESS_TOTALS, ACCESS_TOTALS_KEY } from '../users/index.js'
import { type Membership, newClusterId } from './member-dir.js'

export interface RebuildInit {
  /** Path of an empty directory, in which the log and the state are created. */
  to: string
  peerId: string
  name: string
  zone: string
  mode: string
}

/** Number of rows per write batch. The records of one batch must fit in memory. */
const ROWS = 1000
const GENERATION = 1
const NOTHING = new Uint8Array(0)

/**
 * Creates the log and the state of a single-node cluster from a saved history, and returns its
 * membership.
 *
 * @param sealed the history block whose state is restored
 */
export async function buildFromHistory(
  history: SavedHistory,
  sealed: Block,
  { to, peerId, name, zone, mode }: RebuildInit,
  parts: { log: Log },
  options: AbortOptions = {},
): Promise<Membership> {
  const nodeId = nodeIdOf(peerId, 1)
  const clusterId = newClusterId()
  const boot = configurationOf([nodeId])
  const last = parseBlock(parseNote(history.notes.at(-1)!).text)
  const { index, term, timeMs } = last
  const store = await new LevelStateStore(to).open(GENERATION)
  try {
    const state = new StateBuilder(store)
    const sealedState = new TreeCursor(history.pages, sealed.root)
    // Copy the policies before the entries, because each policy counts the entries that use it.
    await state.write((tx) => {
      for (const [key, value] of rowsOf(sealedState, rangeOf(PREFIX.policies))) {
        tx.put(textOfKey(key), value)
      }
    })
    // Use a separate cursor for segment lookups, so that its pages stay cached from one file to the
    // next.
    const segmented = new TreeCursor(history.pages, sealed.root)
    await copyRows(state, rowsOf(sealedState), {
      segmentsOf: (fileId) => sealedSegments(segmented, fileId),
      index,
      peerId,
      options,
    })
    await copyBlocks(state, history.notes)
    await state.write((tx) => {
      const formerIds = lineageOfNotes(history.notes)
      const cluster = { clusterId, mode, createdAtMs: timeMs, formerIds, nextIncarnation: 2 }
      tx.put(CLUSTER_KEY, CLUSTER_RECORD.encode(cluster))
      putRollback(tx, { generation: 1, id: clusterId, index })
      const node = newNode({ peerId, incarnation: 1, name, zone, addrs: [] }, timeMs)
      tx.put(nodeKey(peerId), NODE_RECORDS.encode(node))
      const { signatures } = parseNote(history.notes.at(-1)!)
      const seal = {
        secret: new Uint8Array(randomBytes(SECRET_BYTES)),
        block: last,
        signatures: signatures.map((each) => ({ ...each, root: last.root })),
      }
      tx.putRecord(SEAL_KEY, seal, SEALS)
      if (history.keyId !== undefined) {
        tx.put(HISTORY_KEY_KEY, new Uint8Array(Buffer.from(history.keyId, 'hex')))
      }
      const mark = { level: programLevel(), index, term, timeMs, configuration: boot }
      tx.put(textOfKey(MARK_KEY), encodeMark(mark))
    })
  } finally {
    await store.close()
  }
  await createLog(to, boot, { index, term, generation: GENERATION }, parts, options)
  return { clusterId, nodeId, boot, mode, members: [], removed: false, started: true }
}

/** Creates an empty Raft log for a cluster that starts from an existing state. */
export async function createLog(
  to: string,
  boot: Configuration,
  start: { index: number; term: number; generation: number; configuration?: Configuration },
  parts: { log: Log },
  options: AbortOptions = {},
): Promise<void> {
  const { index, term, generation, configuration = boot } = start
  const log = new LevelLogStore({ log: parts.log }, { path: join(to, 'log') })
  try {
    await log.open(boot, options)
    await log.save({
      hardState: { term, vote: undefined, commit: index },
      snapshot: { meta: { index, term, configuration }, generation },
      entries: [],
      sync: true,
    })
  } finally {
    await log.close()
  }
}

/**
 * Returns the segments of a file in the sealed state, or undefined if the file was not segmented.
 */
function sealedSegments(state: TreeCursor, fileId: FileId): readonly Segment[] | undefined {
  return joinedPages((page) => {
    const key = bytesOfKey(segmentsKey(fileId, page))
    const [row] = rowsOf(state, { gte: key, lt: keyAfter(key) })
    return row && SEGMENTS.decode(row[1])
  })
}

interface CopyRowsInit {
  segmentsOf(fileId: FileId): readonly Segment[] | undefined
  index: number
  peerId: string
  options: AbortOptions
}

/**
 * Copies the sealed namespace rows into the new state, and creates the content records for its
 * files.
 */
async function copyRows(
  state: StateBuilder,
  rows: Iterable<TreeRow>,
  { segmentsOf, index, peerId, options }: CopyRowsInit,
): Promise<void> {
  let contents = 0
  let sizeBytes = 0
  let users = 0
  const copy = (tx: StateTransaction, batch: readonly TreeRow[]) => {
    const records = new RecordTransaction(tx)
    const ledger = new LedgerTransaction(records, { view: tx, index })
    const usage = new UsageTransaction(records, { directory: (id) => readDirectory(tx, id) })
    const add = (file: SizedContent, policy: string, segments?: readonly Segment[]) => {
      const written = segments === undefined ? { holders: [] } : { segments }
      refer(ledger, file.fileId, { ...file, policy, written, putter: peerId, copies: 0 })
    }
    const addFile = (file: SizedContent & { policy: string }) => {
      if (!isNamed(ledger.content(file.fileId))) {
        contents++
        sizeBytes += file.sizeBytes
      }
      if (ledger.content(file.fileId) !== undefined)
        return referCopy(ledger, file.fileId, file.policy)
      const segments = segmentsOf(file.fileId)
      // The segments must exist before their file can refer to them.
      const kept = (at: number) => segmentPolicy(file.policy, { isIndex: at === 0 })
      for (const [at, each] of segments?.entries() ?? []) add(each, kept(at))
      add(file, file.policy, segments)
      for (const [at, each] of segments?.entries() ?? []) unrefer(ledger, each.fileId, kept(at))
    }
    const addPast = (number: number, past: PastVersion) => {
      const { entry, directoryId, name, heirId } = past
      const path = pathAt(tx, { directoryId, names: [name] })
      const isKept = path !== undefined && isKeptVersion(versioningOf(tx, directoryId), past)
      // The versions that are skipped here were in the trash.
      if (!isKept || entry.kind === 'directory') return
      tx.putRecord(pastVersionKey(number), { ...past, path: past.path || path }, PAST_VERSIONS)
      tx.put(pastNameKey(directoryId, name, number), NOTHING)
      tx.put(pastIdKey(heirId ?? entry.id, number), NOTHING)
      usage.pastChanged(undefined, past)
      if (entry.kind === 'file') addFile({ ...entry, policy: pastPolicy(entry.policy) })
    }
    for (const [bytes, value] of batch) {
      const key = textOfKey(bytes)
      // `addFile` recreates the segment records for the files that are restored.
      if (key.startsWith(PREFIX.segments)) continue
      if (key.startsWith(PREFIX.pastVersions)) {
        addPast(numberOfKey(bytes), PAST_VERSIONS.decode(value))
        continue
      }
      tx.put(key, value)
      if (key.startsWith(PREFIX.entries)) {
        const sealed = ENTRIES.decode(value)
        const entry = asPrivate(tx, sealed)
        if (entry !== sealed) tx.putRecord(key, entry, ENTRIES)
        const { expiresAtMs } = entry
        if (expiresAtMs !== undefined) {
          tx.put(expiryKey(expiresAtMs, entryDirectoryOf(bytes), entryNameOf(bytes)), NOTHING)
        }
        if (entry.kind !== 'directory' && entry.hasMoved) {
          const position = { directoryId: entryDirectoryOf(bytes), name: entryNameOf(bytes) }
          tx.putRecord(positionKey(entry.id), position, POSITIONS)
        }
        if (entry.kind === 'file') addFile(entry)
        // All directories have been copied by the time the first entry is.
        usage.entryChanged(entryDirectoryOf(bytes), undefined, entry)
        if (entry.kind === 'directory') {
          const id = entry.directoryId
          usage.attributesChanged(id, undefined, readDirectory(tx, id))
        }
      } else if (key.startsWith(PREFIX.directories) && key !== TOTALS_KEY) {
        // The trash is not restored, so removed folders are no longer needed.
        const isRemoved = DIRECTORIES.decode(value).parentId === DETACHED
        if (isRemoved) tx.put(detachedKey(numberOfKey(bytes)), NOTHING)
      } else if (key.startsWith(PREFIX.users)) {
        users++
      }
    }
    records.save()
  }
  for (const batch of batchesOf(rows)) {
    options.signal?.throwIfAborted()
    await state.write((tx) => copy(tx, batch))
  }
  const totals = readTotals(state)
  await state.write((tx) => {
    tx.putRecord(TOTALS_KEY, { ...totals, contents, sizeBytes }, TOTALS)
    if (users > 0) tx.put(ACCESS_TOTALS_KEY, ACCESS_TOTALS.encode({ users, tokens: 0, shares: 0 }))
  })
}

/** Returns an entry without a public policy, and without the one of a withdrawn file. */
function asPrivate(state: Getter, entry: NamespaceEntry): NamespaceEntry {
  if (entry.kind !== 'file') return entry
  const { isInherited: _, ...file } = entry
  if (isPastPolicy(file.policy)) return { ...file, policy: DEFAULT_POLICY }
  if (!isPublicPolicy(state, file.policy)) return entry
  return { ...file, policy: privateCounterpart(state, file.policy) }
}

async function copyBlocks(state: StateBuilder, notes: readonly string[]): Promise<void> {
  let height = 1
  for (const batch of batchesOf(notes)) {
    await state.write((tx) => {
      for (const note of batch) tx.put(keyOf(PREFIX.blocks, height++), Buffer.from(note))
    })
  }
}

/** Returns the ids of all clusters that created the history's blocks, oldest first. */
export function lineageOfNotes(notes: readonly string[]): string[] {
  const ids = new Set<string>()
  for (const note of notes) ids.add(/^cluster (.*)$/m.exec(note)![1]!)
  return [...ids].reduce(withFormer, [] as string[])
}

function* batchesOf<T>(items: Iterable<T>): Generator<T[]> {
  let batch: T[] = []
  for (const item of items) {
    if (batch.push(item) < ROWS) continue
    yield batch
    batch = []
  }
  if (batch.length > 0) yield batch
}
