/**
 * The files of a checkpoint, in `raft/checkpoint/`:
 *
 * | name | content |
 * |---|---|
 * | `snapshot-<index>-<term>` | the state at that log entry: the pieces of a snapshot, each after its u32 length |
 * | `log-<first>-<last>-<term of the last>` | a segment: these entries of the log, with a checksum |
 *
 * Both kinds are written under another name, synced and renamed, and never change afterwards.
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
} from '../machine/index.js'

/** The name of the folder. It is beside the state of the replica. */
export const CHECKPOINT_DIRECTORY = 'checkpoint'
const LENGTH_BYTES = 4

export interface LogPoint {
  index: number
  term: number
}

/** `index` and `term` are those of the last entry that the file covers. */
export interface CheckpointFile extends LogPoint {
  name: string
  bytes: number
}

export interface Segment extends CheckpointFile {
  first: number
}

/** The newest snapshot, and the segments that follow it without a gap. */
export interface Chain {
  /** Undefined if the chain begins with the empty state. */
  snapshot: CheckpointFile | undefined
  segments: Segment[]
  /** The last entry that it covers. */
  end: LogPoint
}

/** The part of a log that decides whether it continues a chain. */
export type LogTail = Pick<LogContents, 'snapshot'> & { entries: readonly Entry[] }

export function snapshotName({ index, term }: LogPoint): string {
  return `snapshot-${index}-${term}`
}

export function segmentName(entries: readonly Entry[]): string {
  const { index, term } = entries.at(-1)!
  return `log-${entries[0]!.index}-${index}-${term}`
}

/** Lists the chain in a folder, which need not exist. Reads no file. */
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

/** The names of all files in a folder, which need not exist. */
export function namesIn(folder: string): Promise<string[]> {
  return readdir(folder).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ENOENT') throw error
    return []
  })
}

/**
 * How a log relates to the end of a chain.
 *
 * @returns `gap` if entries between the two are missing, and `foreign` if the log doesn't have the chain's last entry, for
 * example because the directory was restored from a backup over newer files
 */
export function fitOf(
  end: LogPoint,
  { snapshot, entries }: LogTail,
): 'continues' | 'gap' | 'foreign' {
  const first = entries[0]?.index ?? snapshot.index + 1
  if (end.index < first - 1) return 'gap'
  // The log doesn't know the term of the entry before its first one, unless the snapshot ends there.
  if (end.index === first - 1 && end.index !== snapshot.index) return 'continues'
  const known = end.index === snapshot.index ? snapshot : entries[end.index - first]
  return known?.term === end.term ? 'continues' : 'foreign'
}

/** Adds the length before each piece of a snapshot. @param pace awaited after each piece */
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

/** Reads the pieces of a snapshot, and verifies each one. @throws DATA_LOSS, and the errors of the file system */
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

/** Reads the entries of a segment, and verifies them. @throws DATA_LOSS, and the errors of the file system */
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
 * Reads all files of a chain.
 *
 * @param pace awaited after each piece and each segment
 * @throws DATA_LOSS, and the errors of the file system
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

/** A checkpoint is only a copy, so a file that is missing or can't be read counts as corrupt. Other errors pass through. */
function corrupt(path: string, cause: unknown): never {
  const { code = '', message } = cause as NodeJS.ErrnoException
  if (!['DATA_LOSS', 'ENOENT', 'EIO'].includes(code)) throw cause
  throw new DpsError('DATA_LOSS', `${path} is corrupt: ${message}`, { cause })
}

export interface RestoreInit {
  /** The folder of the checkpoint, which is only read. */
  from: string
  /** A folder that is replaced. It gets the state in a folder of its own. */
  to: string
  /** The configuration at index 0. */
  boot: Configuration
  log: Pick<LogContents, 'snapshot' | 'entries' | 'damaged'>
  /** An index up to which the entries of the log are known to be committed. @default that of its snapshot */
  committed?: number
}

/**
 * Builds a state from a checkpoint. It is durable, and new enough for the log to bring it up to date. A checkpoint that the
 * log doesn't continue is refused, because an older state would undo purges and revocations.
 *
 * @returns the generation of the new state in `to`
 * @throws DATA_LOSS if the checkpoint is corrupt, or entries are missing between it and the log. RESOURCE_EXHAUSTED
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
  // A damaged log may have lost the end of the chain. The replica then knows that it is missing entries.
  if (fit === 'gap' || (fit === 'foreign' && !log.damaged))
    throw new DpsError('DATA_LOSS', `${from} has no copy of the state that the log continues`)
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
