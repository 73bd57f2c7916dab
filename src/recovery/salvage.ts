/**
 * Reads a cluster's files from the disks of nodes that are not running, without writing to those
 * disks.
 */

import { mkdir, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import type { CID } from 'multiformats/cid'
import { DpsError, otherDisks, toDpsError } from '../base/index.js'
import { digestOf, formatCid } from '../content/index.js'
import {
  coldParts,
  type FileId,
  holdersOf,
  memberTitles,
  readSavedMetadata,
  type SavedMetadata,
  type SavedState,
  type View,
} from '../metadata/index.js'
import {
  type ContentSession,
  ExtentSession,
  type FilesNetwork,
  OpenExtents,
} from '../read/index.js'
import { HistoryKeys } from '../signed-history/index.js'
import { DataDir, diskIdOf, MEMBER_FOLDER, openSavedDisk } from '../store/index.js'
import { Scratch } from '../vault/index.js'
import type { SourceData } from './combined-reader.js'
import type { SavedBlocks } from './saved-blocks.js'
import { SavedChunks } from './saved-chunks.js'
import { namesIn, SavedFiles } from './saved-files.js'

export interface SalvageInit {
  /** The nodes' data directories, or the folders of individual disks, protected or not. */
  directories: readonly string[]
  /**
   * An empty folder for the temporary files of the databases. The caller removes it after
   * {@link Salvage.close}.
   */
  scratch: string
}

interface Opened {
  /** Functions that close the opened resources. They are called in reverse order. */
  closers: (() => Promise<void>)[]
  disks: Awaited<ReturnType<typeof openSavedDisk>>[]
  metadata: (SavedMetadata & { directory: string })[]
  /** Error messages for the parts of the directories that could not be read. */
  problems: string[]
  /** The other disks that the nodes used, with the paths at which they were mounted. */
  others: { id: string; path: string }[]
}

/** The saved state that provides the file names, and the directory that it was read from. */
type Names = SavedState & { source: string }

/**
 * Gives read access to a cluster's files on the disks of nodes that are not running. The caller
 * must close it.
 */
export class Salvage {
  /** Error messages for the parts of the directories that could not be read. */
  readonly problems: readonly string[]
  /**
   * Reasons why some files may be missing from {@link files} altogether. Empty if all file names
   * are known.
   */
  readonly losses: readonly string[]
  /** The directory from which the metadata was read. */
  readonly source: string
  readonly files: SavedFiles
  readonly #view: View
  readonly #chunks: SavedChunks
  readonly #openExtents: OpenExtents
  /** The peer ids of the nodes whose directories were passed in. */
  readonly #given: ReadonlySet<string>
  readonly #opened: Opened

  private constructor({ view, losses, source }: Names, opened: Opened, scratch: Scratch) {
    this.losses = losses.map((loss) => `${source}: ${loss}`)
    this.#view = view
    this.source = source
    this.problems = opened.problems
    this.#chunks = new SavedChunks(opened.disks)
    this.#openExtents = new OpenExtents({ store: this.#chunks, network: NO_PEERS })
    this.#given = new Set(opened.metadata.map(({ peerId }) => peerId))
    this.#opened = opened
    this.files = new SavedFiles(namesIn(view), {
      scratch,
      open: (cid) => this.#open(cid, view),
      explain: (fileId) => {
        const vault = coldParts(view, fileId)[0]?.vault
        return {
          nodes: this.#otherHolders(fileId),
          ...(vault && { reason: `it is in the vault ${vault}` }),
        }
      },
    })
  }

  /**
   * Opens all disks, and the newest readable metadata.
   *
   * @throws FAILED_PRECONDITION if a directory is in use or has a different format, or if no
   *   directory contains metadata
   * @throws INVALID_ARGUMENT if a directory is neither a data directory nor a disk
   */
  static async open({ directories, scratch }: SalvageInit): Promise<Salvage> {
    const opened = nothingOpened()
    try {
      for (const [i, directory] of directories.entries()) {
        await openDirectory(directory, join(scratch, `${i}`), opened)
      }
      const { problems, others } = opened
      const given = new Set(await Promise.all(directories.map(diskIdOf)))
      for (const { id, path } of others) {
        if (!given.has(id))
          problems.push(`a node also used the disk ${path}; add that folder to the command`)
      }
      const names = await openNames(opened)
      if (names !== undefined) {
        const plans = await Scratch.open(join(scratch, 'plans'))
        opened.closers.push(() => plans.close())
        return new Salvage(names, opened, plans)
      }
      const why = problems.length > 0 ? `: ${problems.join('; ')}` : ''
      throw new DpsError(
        'FAILED_PRECONDITION',
        `none of the directories contains the file names${why}`,
        { hint: 'add the data directory of any node of the cluster' },
      )
    } catch (error) {
      await closeAll(opened.closers)
      throw error
    }
  }

  #open(cid: CID, view: View): ReturnType<SavedBlocks['open']> {
    const session = this.#sessionOf(cid, view)
    return {
      load: async (block, where) =>
        (await this.#chunks.get(digestOf(block)))?.bytes ??
        (await session.fetch({ cid: block, offset: where?.offset })),
      close: () => session.close(),
    }
  }

  /**
   * Returns the names of the nodes that stored the file, other than those whose directories were
   * passed in.
   */
  #otherHolders(fileId: FileId): string[] {
    const others = holdersOf(this.#view, fileId).filter((peerId) => !this.#given.has(peerId))
    return memberTitles(this.#view, others)
  }

  /**
   * Opens a fetch session that reconstructs the lost chunks of erasure-coded files from the
   * remaining shards.
   */
  #sessionOf(cid: CID, view: View): ContentSession {
    const metadata = { read: async () => view }
    const sources = { store: this.#chunks, network: NO_PEERS, openExtents: this.#openExtents }
    return new ExtentSession({ metadata, ...sources, isConnected: () => false }, cid, NO_SESSION)
  }

  /** Closes all disks and databases. The scratch folder can be removed afterwards. */
  async close(): Promise<void> {
    await closeAll(this.#opened.closers)
  }
}

/**
 * Opens the chunks and the states in a folder, as far as they are readable, without modifying it.
 *
 * @param scratch a new folder, which the caller removes after `close`
 */
export async function openSavedFolder(
  location: string,
  scratch: string,
): Promise<SourceData & { close(): Promise<void> }> {
  const opened = nothingOpened()
  // `inspectSources` reports why a folder can't be read.
  await openDirectory(location, scratch, opened).catch(() => {})
  const views: View[] = []
  for (const { directory, open } of opened.metadata) {
    const state = await open(keysIn(directory)).catch(() => undefined)
    if (state !== undefined) views.push(state.view)
  }
  return { location, stores: opened.disks, views, close: () => closeAll(opened.closers) }
}

function nothingOpened(): Opened {
  return { closers: [], disks: [], metadata: [], problems: [], others: [] }
}

/**
 * Opens the newest complete copy of the metadata. If no copy is complete, returns the newest one
 * that is partly readable.
 */
async function openNames({ metadata, problems }: Opened): Promise<Names | undefined> {
  metadata.sort((a, b) => b.last.term - a.last.term || b.last.index - a.last.index)
  let partial: Names | undefined
  for (const { directory, last, open } of metadata) {
    const state = await open(keysIn(directory)).catch((error) => {
      problems.push(`${directory}: ${toDpsError(error).message}`)
    })
    if (!state) continue
    partial ??= { ...state, source: directory }
    if (state.losses.length > 0) continue
    const isOlder = last.index < metadata[0]!.last.index
    const losses = isOlder
      ? [`the latest changes are missing: only ${metadata[0]!.directory} had them`]
      : []
    return { view: state.view, losses, source: directory }
  }
  return partial
}

function keysIn(directory: string): () => HistoryKeys {
  return () => new HistoryKeys(DataDir.pathsOf(directory).historyKeys)
}

const NO_SESSION: ContentSession = {
  fetch: async ({ cid }) => {
    throw new DpsError('NOT_FOUND', `${formatCid(cid)} is not on any of the disks`)
  },
  peers: () => [],
  close: () => {},
}

/** The network of a machine that is not running. */
export const NO_PEERS: Pick<FilesNetwork, 'openSession' | 'membersWith'> = {
  openSession: () => NO_SESSION,
  membersWith: async (cids) => cids.map(() => []),
}

async function openDirectory(path: string, scratch: string, opened: Opened): Promise<void> {
  const names = await readdir(path)
  if (names.includes(MEMBER_FOLDER)) {
    await openDirectory(join(path, MEMBER_FOLDER), join(scratch, MEMBER_FOLDER), opened)
    // A disk that was added with `disk add` keeps its chunks until it has been converted.
    if (!names.includes('chunks')) return
  }
  await DataDir.checkFormat(path)
  const user = await DataDir.processUsing(path)
  if (user !== undefined) {
    throw new DpsError('FAILED_PRECONDITION', `${path} is in use by process ${user}`, {
      hint: 'to get the files from a running node, run: dps-node get / -o OUT',
      exitCode: 11,
    })
  }
  const { disk, raft } = DataDir.pathsOf(path)
  const problem = (error: unknown) => {
    opened.problems.push(`${path}: ${toDpsError(error).message}`)
  }
  if (!names.includes('disk') && !names.includes('raft') && !names.includes('chunks')) {
    throw new DpsError('INVALID_ARGUMENT', `${path} is not a data directory`, { exitCode: 1 })
  }
  const diskPath = names.includes('chunks') ? path : disk
  await mkdir(scratch, { recursive: true })
  // A node may keep all of its chunks on other disks.
  if (diskPath === path || names.includes('disk')) {
    const store = await openSavedDisk(diskPath, join(scratch, 'disk')).catch(problem)
    if (store !== undefined) {
      opened.disks.push(store)
      opened.closers.push(() => store.stop())
    }
  }
  if (!names.includes('raft')) return
  const others = await otherDisks(path).catch(() => [])
  // A pin store holds none of the drive's copies.
  opened.others.push(...others.filter(({ pinsOf }) => !pinsOf))
  const metadata = await readSavedMetadata(raft, join(scratch, 'raft')).catch(problem)
  if (metadata === undefined) return
  let state: Promise<SavedState> | undefined
  const open: SavedMetadata['open'] = (keys) => {
    state ??= metadata.open(keys)
    return state
  }
  opened.closers.push(async () => (await state)?.view.close())
  opened.metadata.push({ ...metadata, open, directory: path })
}

async function closeAll(closers: Opened['closers']): Promise<void> {
  for (let close = closers.pop(); close !== undefined; close = closers.pop()) {
    // Errors can be ignored, because only the temporary copies in the scratch folder are open for
    // writing.
    await close().catch(() => {})
  }
}
