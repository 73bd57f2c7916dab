/**
 * Reads, verifies and restores the files of a checkpoint, which are stored in `raft/checkpoint/`:
 *
 * | name | content |
 * |---|---|
 * | `snapshot-<index>-<term>` | the state at that log entry: the pieces of a snapshot, each prefixed with its u32 length |
 * | `log-<first>-<last>-<term of the last>` | a segment: that range of log entries, with a checksum |
 *
 * Both kinds of file are written under a temporary name, synced and renamed, and are immutable
 * afterwards.
 */
import { open, readdir, readFile, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { DpsError, systemTimers } from '../../base/index.js'
import { silentLog } from '../../observability/index.js'
import {
  type Configuration,
  decodeLogSegment,
  type Entry,
  type LogContents,
} from '../../raft/index.js'
import { handlerOf } from '../commands/index.js'
import {
  decodePiece,
  decodeSnapshotHead,
  LevelStateStore,
  MetadataMachine,
  PIECE_BYTES_MAX,
} from '../state-machine/index.js'

/** Name of the checkpoint folder, which is stored next to the replica's state. */
export const CHECKPOINT_DIRECTORY = 'checkpoint'
const LENGTH_BYTES = 4

export interface LogPoint {
  index: number
  term: number
}

/** A snapshot or segment file. `index` and `term` identify the last log entry that it covers. */
export interface CheckpointFile extends LogPoint {
  name: string
  bytes: number
}

export interface Segment extends CheckpointFile {
  first: number
}

/** The newest snapshot, and the segments that follow it without a gap. */
export interface Chain {
  /** The snapshot, or undefined if the chain starts from the empty state. */
  snapshot: CheckpointFile | undefined
  segments: Segment[]
  /** The last log entry that the chain covers. */
  end: LogPoint
}

/** The parts of a Raft log that determine whether it continues a checkpoint chain. */
export type LogTail = Pick<LogContents, 'snapshot'> & { entries: readonly Entry[] }

/** Returns the file name for a snapshot of the state at the given log entry. */
export function snapshotName({ index, term }: LogPoint): string {
  return `snapshot-${index}-${term}`
}

/**
 * Returns the file name for a segment that contains the given log entries. `entries` must not be
 * empty.
 */
export function segmentName(entries: readonly Entry[]): string {
  const { index, term } = entries.at(-1)!
  return `log-${entries[0]!.index}-${index}-${term}`
}

/**
 * Determines the checkpoint chain from the file names in a folder, without reading the files. The
 * folder doesn't have to exist.
 */
export async function readChain(folder: string): Promise<Chain> {
  const snapshots: CheckpointFile[] = []
  const all: Segment[] = []
  for (const name of await namesIn(folder)) {
    const match = /^(?:snapshot|log-(\d{1,15}))-(\d{1,15})-(\d{1,15})$/.exec(name)
    if (match === null) continue
    const { size } = await stat(join(folder, name))
    const file = { name, bytes: size, index: Number(match[2]), term: Number(match[3]) }
    if (match[1] === undefined) snapshots.push(file)
    else all.push({ ...file, first: Number(match[1]) })
  }
  const snapshot = snapshots.sort((a, b) => a.index - b.index).at(-1)
  const chain: Chain = { snapshot, segments: [], end: snapshot ?? { index: 0, term: 0 } }
  for (const segment of all.sort((a, b) => a.first - b.first)) {
    if (segment.first > chain.end.index + 1 || segment.index <= chain.end.index) continue
    chain.segments.push(segment)
    chain.end = segment
  }
  return chain
}

/** Returns the names of all files in a folder, or an empty array if the folder doesn't exist. */
export function namesIn(folder: string): Promise<string[]> {
  return readdir(folder).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ENOENT') throw error
    return []
  })
}

/**
 * Determines whether a log continues from the end of a checkpoint chain.
 *
 * @returns `continues` if it does, `gap` if entries are missing between the two, or `foreign` if
 *   the log doesn't contain the chain's last entry, for example because the directory was restored
 *   from a backup over newer files
 */
export function fitOf(
  end: LogPoint,
  { snapshot, entries }: LogTail,
): 'continues' | 'gap' | 'foreign' {
  const first = entries[0]?.index ?? snapshot.index + 1
  if (end.index < first - 1) return 'gap'
  // The log doesn't know the term of the entry before its first one, unless the snapshot ends
  // there.
  if (end.index === first - 1 && end.index !== snapshot.index) return 'continues'
  const known = end.index === snapshot.index ? snapshot : entries[end.index - first]
  return known?.term === end.term ? 'continues' : 'foreign'
}

/**
 * Prefixes each piece of a snapshot with its length.
 *
 * @param pace awaited after each piece
 */
export async function* framed(
  pieces: AsyncIterable<Uint8Array>,
  pace: () => Promise<void>,
): AsyncGenerator<Uint8Array> {
  for await (const piece of pieces) {
    const length = Buffer.alloc(LENGTH_BYTES)
    length.writeUInt32BE(piece.length)
    yield length
    yield piece
    await pace()
  }
}

/**
 * Reads and verifies the pieces of a snapshot file.
 *
 * @throws DATA_LOSS if the file is missing or corrupt. Other file system errors pass through
 */
async function* piecesOf(path: string): AsyncGenerator<Uint8Array> {
  const file = await open(path).catch((error) => corrupt(path, error))
  const read = async (length: number) => {
    const { buffer, bytesRead } = await file.read(Buffer.allocUnsafeSlow(length), 0, length)
    if (bytesRead < length) throw new DpsError('DATA_LOSS', 'it is truncated')
    return buffer
  }
  try {
    for (let expected = 0, isLast = false; !isLast; expected++) {
      const length = (await read(LENGTH_BYTES)).readUInt32BE()
      const piece = await read(Math.min(length, PIECE_BYTES_MAX))
      const { kind, number } = decodePiece(piece)
      if (number !== expected) throw new DpsError('DATA_LOSS', `piece ${expected} is missing`)
      isLast = kind === 'tail'
      yield piece
    }
  } catch (error) {
    corrupt(path, error)
  } finally {
    await file.close()
  }
}

/**
 * Reads and verifies the log entries in a segment file.
 *
 * @throws DATA_LOSS if the file is missing or corrupt. Other file system errors pass through
 */
export async function entriesOf(
  folder: string,
  { name, first }: Pick<Segment, 'name' | 'first'>,
): Promise<Entry[]> {
  const path = join(folder, name)
  try {
    return decodeLogSegment(first, await readFile(path))
  } catch (error) {
    return corrupt(path, error)
  }
}

/**
 * Reads and verifies all files of a checkpoint chain.
 *
 * @param pace awaited after each piece and each segment
 * @throws DATA_LOSS if a file is missing or corrupt. Other file system errors pass through
 */
export async function verifyChain(
  folder: string,
  {
    snapshot,
    segments,
  }: { snapshot: Pick<CheckpointFile, 'name'> | undefined; segments: readonly Segment[] },
  pace = async () => {},
): Promise<void> {
  if (snapshot !== undefined)
    for await (const _ of piecesOf(join(folder, snapshot.name))) await pace()
  for (const segment of segments) {
    await entriesOf(folder, segment)
    await pace()
  }
}

/**
 * Rethrows an error as DATA_LOSS if it means that the file is corrupt, missing or unreadable. All
 * three count as corruption, because a checkpoint is only a copy. Other errors are rethrown
 * unchanged.
 */
function corrupt(path: string, cause: unknown): never {
  const { code = '', message } = cause as NodeJS.ErrnoException
  if (!['DATA_LOSS', 'ENOENT', 'EIO'].includes(code)) throw cause
  throw new DpsError('DATA_LOSS', `${path} is corrupt: ${message}`, { cause })
}

export interface RestoreInit {
  /** The checkpoint folder, which is not modified. */
  from: string
  /** The destination folder, whose contents are replaced. The state is written to a subfolder. */
  to: string
  /** The Raft configuration at log index 0. */
  boot: Configuration
  log: Pick<LogContents, 'snapshot' | 'entries' | 'corrupt'>
  /**
   * The index up to which the log's entries are known to be committed.
   *
   * @default the index of the log's snapshot
   */
  committed?: number
}

/**
 * Rebuilds a state from a checkpoint. The result is durable, and recent enough for the log to bring
 * it up to date. The checkpoint is rejected unless the log continues from its end, because an older
 * state would undo purges and revocations.
 *
 * @returns the generation of the new state in `to`
 * @throws DATA_LOSS if the checkpoint is corrupt, or entries are missing between it and the log
 * @throws RESOURCE_EXHAUSTED if the disk is full
 */
export async function restoreState({
  from,
  to,
  boot,
  log,
  committed = 0,
}: RestoreInit): Promise<number> {
  const { snapshot, segments, end } = await readChain(from)
  const fit = fitOf(end, log)
  // A corrupt log may have lost the chain's last entry. In that case the replica knows that it is
  // missing entries.
  if (fit === 'gap' || (fit === 'foreign' && !log.corrupt))
    throw new DpsError('DATA_LOSS', `${from} has no copy of the state that matches the log`)
  await rm(to, { recursive: true, force: true })
  const store = new LevelStateStore(to)
  const components = { store, handlerOf, timers: systemTimers, log: silentLog }
  const machine = new MetadataMachine(components, { boot })
  const apply = (entries: readonly Entry[], through: number) =>
    machine.apply(entries.filter(({ index }) => index > machine.appliedIndex && index <= through))
  await machine.open(0)
  try {
    if (snapshot !== undefined) await installSnapshot(machine, join(from, snapshot.name))
    for (const segment of segments) await apply(await entriesOf(from, segment), segment.index)
    await apply(log.entries, Math.max(log.snapshot.index, committed))
  } finally {
    await machine.close()
  }
  if (machine.failure !== undefined) throw machine.failure
  return (await store.generations()).at(-1)!
}

async function installSnapshot(machine: MetadataMachine, path: string): Promise<void> {
  let install: Awaited<ReturnType<MetadataMachine['install']>> | undefined
  for await (const piece of piecesOf(path)) {
    install ??= await machine.install(decodeSnapshotHead(decodePiece(piece).payload))
    await install.write(piece)
  }
  await install!.finish()
  await machine.adopt(install!)
}
