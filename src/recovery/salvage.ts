/** Reads the files of a cluster from the disks of nodes that don't run, without writing to these disks. */
import { createHash } from 'node:crypto'
import { type FileHandle, mkdir, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError, toDpsError, writeSparse } from '../base/index.js'
import {
  cidOf,
  cidOfBytes,
  type Digest,
  digestKey,
  digestOf,
  type FileChunk,
  fileChunks,
  formatCid,
  openRoot,
  sha256,
} from '../content/index.js'
import {
  contentOf,
  type DirectoryId,
  type EntryInfo,
  type FileId,
  holdersOf,
  listEntries,
  type NamespaceTotals,
  namespaceTotals,
  readNode,
  readSavedMetadata,
  type SavedMetadata,
  type View,
} from '../metadata/index.js'
import {
  type BlockRef,
  type ContentSession,
  ExtentSession,
  type FilesNetwork,
  OpenExtents,
} from '../read/index.js'
import { DataDir, diskIdOf, openSavedDisk, otherDisks } from '../store/index.js'
import { SavedChunks } from './saved-chunks.js'

export interface SalvageInit {
  /** Data directories, or single disks of nodes. */
  directories: readonly string[]
  /** An empty folder for what the databases write. The caller removes it after {@link Salvage.close}. */
  scratch: string
}

/** A file, folder or symlink, as the metadata lists it. */
export type SavedEntry = EntryInfo

/** The size of the unreadable parts of a file, and the nodes that may still have them. */
export interface MissingParts {
  missingBytes: number
  /** Names of other nodes that have copies of the file, or had them. */
  nodes: string[]
}

interface Opened {
  /** Closes what was opened, in reverse order. */
  closers: (() => Promise<void>)[]
  disks: Awaited<ReturnType<typeof openSavedDisk>>[]
  metadata: (SavedMetadata & { directory: string })[]
  /** Parts of the directories that can't be read, and why. */
  problems: string[]
  /** Other disks of the nodes, as they were mounted. */
  others: { id: string; path: string }[]
}

export class Salvage {
  /** Parts of the directories that can't be read, and why. */
  readonly problems: readonly string[]
  /** The directory with the metadata that is used. */
  readonly source: string
  readonly #view: View
  readonly #chunks: SavedChunks
  readonly #openExtents: OpenExtents
  /** The nodes whose directories were given. */
  readonly #given: ReadonlySet<string>
  readonly #closers: Opened['closers']

  private constructor(view: View, source: string, opened: Opened) {
    this.#view = view
    this.source = source
    this.problems = opened.problems
    this.#chunks = new SavedChunks(opened.disks)
    this.#openExtents = new OpenExtents({ store: this.#chunks, network: NO_PEERS })
    this.#given = new Set(opened.metadata.map(({ peerId }) => peerId))
    this.#closers = opened.closers
  }

  /**
   * Opens all disks, and the newest metadata that can be read.
   *
   * @throws FAILED_PRECONDITION if a node uses one of the directories, or if none of them has metadata
   */
  static async open({ directories, scratch }: SalvageInit): Promise<Salvage> {
    const opened: Opened = { closers: [], disks: [], metadata: [], problems: [], others: [] }
    try {
      for (const [i, directory] of directories.entries()) {
        await openDirectory(directory, join(scratch, `${i}`), opened)
      }
      const { metadata, problems, others } = opened
      const given = new Set(await Promise.all(directories.map(diskIdOf)))
      for (const { id, path } of others) {
        if (!given.has(id)) problems.push(`a node also had the disk ${path}: add its folder`)
      }
      metadata.sort((a, b) => b.last.term - a.last.term || b.last.index - a.last.index)
      for (const each of metadata) {
        const view = await each.open().catch((error) => {
          problems.push(`${each.directory}: ${toDpsError(error).message}`)
        })
        if (view === undefined) continue
        opened.closers.push(() => view.close())
        return new Salvage(view, each.directory, opened)
      }
      const why = problems.length > 0 ? `: ${problems.join('; ')}` : ''
      throw new DpsError(
        'FAILED_PRECONDITION',
        `none of the directories has the names of the files${why}`,
        { hint: 'add the data directory of any node of the cluster' },
      )
    } catch (error) {
      await closeAll(opened.closers)
      throw error
    }
  }

  totals(): NamespaceTotals {
    return namespaceTotals(this.#view)
  }

  entries(directoryId: DirectoryId, options: AbortOptions = {}): AsyncIterable<SavedEntry[]> {
    return listEntries(this.#view, directoryId, options)
  }

  /**
   * Writes a file to an open one, and checks every chunk and the hash of the whole. Chunks that are there already,
   * from an interrupted attempt, are not written again. Chunks that no disk has are left out.
   *
   * @returns what is missing, or undefined if the file is complete
   */
  async copy(
    { fileId, sizeBytes }: { fileId: FileId; sizeBytes: number },
    to: FileHandle,
    options: AbortOptions & { onBytes(bytes: number): void },
  ): Promise<MissingParts | undefined> {
    const { signal, onBytes } = options
    const cid = cidOfBytes(fileId)
    const session = this.#sessionOf(cid)
    const load = async (block: CID, ref: Omit<BlockRef, 'cid'> = {}) => {
      const here = await this.#chunks.get(digestOf(block))
      return here?.bytes ?? (await session.fetch({ cid: block, ...ref }))
    }
    const whole = createHash('sha256')
    let missingBytes = sizeBytes
    try {
      const { size: writtenBytes } = await to.stat()
      for await (const chunk of fileChunks(cid, (block) => load(block))) {
        signal?.throwIfAborted()
        const end = chunk.offset + chunk.sizeBytes
        let bytes = end <= writtenBytes ? await readWritten(to, chunk) : undefined
        if (bytes === undefined) {
          const { offset } = chunk
          bytes = await load(cidOf('chunk', chunk.digest), { offset }).catch(unlessLost)
          // Wrong bytes of an earlier attempt must be overwritten, also with zeros.
          if (bytes !== undefined && offset < writtenBytes) await writeAt(to, bytes, offset)
          else if (bytes !== undefined) await writeSparse(to, [bytes], offset)
        }
        onBytes(chunk.sizeBytes)
        if (bytes === undefined) continue
        missingBytes -= bytes.length
        whole.update(bytes)
      }
      await to.truncate(sizeBytes)
      if (missingBytes > 0) return this.#missing(fileId, missingBytes)
      const expected = await this.#hashOf(fileId, load)
      if (expected === undefined || Buffer.compare(whole.digest(), expected) === 0) return undefined
      throw new DpsError('DATA_LOSS', `${formatCid(cid)}: the file does not match its sha256`)
    } catch (error) {
      // A list of chunks is missing.
      unlessLost(error)
      return this.#missing(fileId, missingBytes)
    } finally {
      session.close()
    }
  }

  async #hashOf(
    fileId: FileId,
    load: (cid: CID) => Promise<Uint8Array>,
  ): Promise<Digest | undefined> {
    const root = await openRoot(cidOfBytes(fileId), (block) => load(block))
    const content = contentOf(this.#view, fileId)
    if (root.kind === 'file' && root.sha256 !== undefined) return root.sha256
    return content?.sha256
  }

  #missing(fileId: FileId, missingBytes: number): MissingParts {
    const others = holdersOf(this.#view, fileId).filter((peerId) => !this.#given.has(peerId))
    const nodes = others.map((peerId) => readNode(this.#view, peerId)?.name || peerId)
    return { missingBytes, nodes: [...new Set(nodes)] }
  }

  /** Calculates the lost chunks of erasure coded files. */
  #sessionOf(cid: CID): ContentSession {
    const metadata = { read: async () => this.#view }
    const sources = { store: this.#chunks, network: NO_PEERS, openExtents: this.#openExtents }
    return new ExtentSession({ metadata, ...sources, isConnected: () => false }, cid, NO_SESSION)
  }

  async close(): Promise<void> {
    await closeAll(this.#closers)
  }
}

const NO_SESSION: ContentSession = {
  fetch: async ({ cid }) => {
    throw new DpsError('NOT_FOUND', `${formatCid(cid)} is on none of the disks`)
  },
  peers: () => [],
  close: () => {},
}

const NO_PEERS: Pick<FilesNetwork, 'openSession' | 'membersWith'> = {
  openSession: () => NO_SESSION,
  membersWith: async (cids) => cids.map(() => []),
}

async function openDirectory(path: string, scratch: string, opened: Opened): Promise<void> {
  const names = await readdir(path)
  await DataDir.checkFormat(path)
  const user = await DataDir.processUsing(path)
  if (user !== undefined) {
    throw new DpsError('FAILED_PRECONDITION', `${path} is in use by process ${user}`, {
      hint: 'a running node gives its files with: dps-node get / -o OUT',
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
  // A node may have its chunks only on other disks.
  if (diskPath === path || names.includes('disk')) {
    const store = await openSavedDisk(diskPath, join(scratch, 'disk')).catch(problem)
    if (store !== undefined) {
      opened.disks.push(store)
      opened.closers.push(() => store.stop())
    }
  }
  if (!names.includes('raft')) return
  opened.others.push(...(await otherDisks(path).catch(() => [])))
  const metadata = await readSavedMetadata(raft, join(scratch, 'raft')).catch(problem)
  if (metadata !== undefined) opened.metadata.push({ ...metadata, directory: path })
}

async function closeAll(closers: Opened['closers']): Promise<void> {
  for (let close = closers.pop(); close !== undefined; close = closers.pop()) {
    // Only the copies in the scratch folder are open for writing, and nobody needs them any more.
    await close().catch(() => {})
  }
}

/** A single write may stop early, for example when the disk is nearly full. */
async function writeAt(file: FileHandle, bytes: Uint8Array, position: number): Promise<void> {
  for (let done = 0; done < bytes.length; ) {
    const { bytesWritten } = await file.write(bytes, done, bytes.length - done, position + done)
    done += bytesWritten
  }
}

/** Returns undefined unless the file already has the right bytes at this place. */
async function readWritten(file: FileHandle, chunk: FileChunk): Promise<Uint8Array | undefined> {
  const bytes = new Uint8Array(chunk.sizeBytes)
  const { bytesRead } = await file.read(bytes, 0, bytes.length, chunk.offset)
  if (bytesRead < bytes.length) return undefined
  return digestKey(sha256(bytes)) === digestKey(chunk.digest) ? bytes : undefined
}

function unlessLost(error: unknown): undefined {
  const { code } = toDpsError(error)
  if (code !== 'NOT_FOUND' && code !== 'DATA_LOSS') throw error
}
