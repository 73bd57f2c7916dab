/**
 * Implements the sync engine's `SyncRemote` port on top of a node's API.
 *
 * The engine uses paths relative to the pair's remote folder, and this adapter converts them to
 * paths in the drive. Requests for existing entries carry the id and version that the engine last
 * saw, so they fail if the entry has changed since. Changes also carry the last seen log position,
 * so they are not applied to a cluster that has been rolled back.
 *
 * Small files are sent and read in batches. Large files use delta transfer. An upload skips the
 * chunks that are in the replaced version or in the draft of an earlier attempt. A download reuses
 * the verified prefix of a partial download and the matching chunks of the old local file. Chunking
 * and hashing run on the device, because one node serves many devices.
 *
 * A delta upload is only an optimisation. If the cluster cannot list or read the replaced version,
 * the whole file is sent, because this device may hold the last good copy.
 *
 * The pair's bandwidth limit applies to file content, separately in each direction.
 */

import type {
  ApplyChangesResponse,
  LogPosition,
  PathEntry,
  UploadPart,
} from '../../api-protocol/index.js'
import {
  type AbortOptions,
  BandwidthLimit,
  Deadline,
  DpsError,
  handOver,
  timeoutError,
  toDpsError,
} from '../../base/index.js'
import { type ApiClient, errorOfFailure, keptChunks } from '../../client/index.js'
import { cutPieces, DIGEST_BYTES, fastCdcChunking, MIN_CHUNK_BYTES } from '../../content/index.js'
import {
  type ChangeOptions,
  type ClusterPosition,
  concurrentChangeError,
  type DiskFile,
  type DownloadSources,
  type LostFile,
  type MassChangeDecision,
  type Pieces,
  piecesOf,
  type RemoteChange,
  type RemoteEntry,
  type RemoteOutcomes,
  type RemoteVersion,
  type SyncRemote,
} from '../engine/index.js'
import { digestOfBytes, findChunks, type ListedChunk } from './delta.js'

/**
 * Maximum total size, in bytes, of the files in one batch. A request is limited to 4 MiB, including
 * its paths.
 */
const BATCH_BYTES = 2 * 1024 * 1024
/**
 * Idle timeout, in milliseconds, for listing the chunks of the file version that an upload
 * replaces. If it expires, the whole file is sent.
 */
const REPLACED_SILENCE_MS = 30_000
const NS_PER_MS = 1_000_000n
/**
 * Largest timestamp, in milliseconds, that the cluster can store. Its 64-bit nanosecond times cover
 * the years 1677 to 2262.
 */
const TIME_MS_MAX = 9_223_372_036_854

export type SyncClient = Pick<
  ApiClient,
  'sync' | 'namespace' | 'devices' | 'uploadChange' | 'downloadPath'
>

/** Accesses the remote folder of a sync pair through a node's API. */
export class ApiRemote implements SyncRemote {
  readonly batchBytes: number
  readonly #client: SyncClient
  readonly #folder: string
  readonly #pairId: string
  readonly #sent: BandwidthLimit
  readonly #received: BandwidthLimit
  /**
   * Ids of files whose current version the cluster could not read, so that their next upload must
   * send the whole file.
   */
  readonly #unreadable = new Set<number>()

  /**
   * Creates an adapter for `folder`, an absolute path in the drive.
   *
   * @param limitBytesPerSecond bandwidth limit for file content in each direction, or 0 for no
   *   limit
   * @param pairId used as the name of this pair's upload drafts
   */
  constructor(client: SyncClient, folder: string, limitBytesPerSecond = 0, pairId = '') {
    this.#pairId = pairId
    this.#client = client
    this.#folder = folder
    this.batchBytes = Math.min(BATCH_BYTES, limitBytesPerSecond || BATCH_BYTES)
    this.#sent = new BandwidthLimit(limitBytesPerSecond)
    this.#received = new BandwidthLimit(limitBytesPerSecond)
  }

  /**
   * Returns the remote folder, the cluster's current log position, and whether `seen` is part of
   * the cluster's history.
   */
  async check(seen: ClusterPosition | undefined, options: AbortOptions) {
    const request = { path: this.#folder, ...(seen && { seen }) }
    const answer = await this.#client.sync.checkFolder(request, callOf(options))
    const { position, isInPast, isForgotten, sharedIndex, folder } = answer
    return {
      position: positionOf(position!),
      isInPast,
      isForgotten,
      sharedIndex,
      folder: folder && entryOf(folder),
    }
  }

  /**
   * Returns true if the cluster knows of no unreadable data at all, even outside this folder or in
   * earlier versions.
   */
  async isIntact(options: AbortOptions): Promise<boolean> {
    const request = { path: this.#folder, withHealth: true }
    return (await this.#client.sync.checkFolder(request, callOf(options))).isIntact
  }

  /**
   * Fetches the user's decisions about mass changes that concern this folder, with paths made
   * relative to it. Decisions with a `known` id may be omitted.
   */
  async decisions(known: readonly string[], options: AbortOptions): Promise<MassChangeDecision[]> {
    const request = { path: this.#folder, knownIds: known }
    const found: MassChangeDecision[] = []
    for await (const answer of this.#client.devices.readAnswers(request, callOf(options))) {
      const { changesId: id, choice, fingerprints } = answer
      const places = answer.places.map(({ path, isFolder, removed, replaced }) => {
        return {
          path: path.slice(this.#folder.length).replace(/^\//, ''),
          isFolder,
          removed,
          replaced,
        }
      })
      if (choice !== '') found.push({ id, choice, places, fingerprints })
    }
    return found
  }

  /** Creates the pair's remote folder and any missing parents. */
  async createFolder(options: AbortOptions): Promise<void> {
    await this.#client.namespace.mkdir({ path: this.#folder, parents: true }, callOf(options))
  }

  /** Lists the entries of a remote folder whose version is greater than `changedSince`. */
  async list({ path, id }: RemoteVersion, changedSince: number, options: AbortOptions) {
    const request = { path: this.#at(path), id, changedSince }
    const all: RemoteEntry[] = []
    for await (const { entries } of this.#client.namespace.listPath(request, callOf(options)))
      for (const entry of entries) all.push(entryOf(entry))
    return all
  }

  /**
   * Applies a batch of changes in one request, and returns an outcome for each change in the same
   * order.
   */
  async apply(given: readonly RemoteChange[], options: ChangeOptions): Promise<RemoteOutcomes> {
    const { pass, seen } = options
    const changes = given.map((change) => this.#changeOf(change))
    const sizeBytes = given.reduce((sum, { data }) => sum + (data?.length ?? 0), 0)
    await this.#sent.take(sizeBytes, options)
    return outcomesOf(
      await this.#client.sync.applyChanges({ pass, seen, changes }, callOf(options)),
    )
  }

  /**
   * Uploads a large file, skipping the chunks that the cluster already has in the replaced version
   * or in the draft of an earlier attempt.
   */
  async upload(
    change: RemoteChange,
    { pieces, sizeBytes, replaced }: Parameters<SyncRemote['upload']>[1],
    options: ChangeOptions,
  ): Promise<RemoteOutcomes> {
    const { pass, seen } = options
    const isWhole = replaced === undefined || this.#unreadable.delete(replaced.id)
    const draft = this.#pairId
    const [known, kept] = await Promise.all([
      isWhole ? [] : this.#replacedChunks(replaced, options),
      keptChunks(this.#client, { path: this.#at(change.path), name: draft }, callOf(options)),
    ])
    const request = {
      pass,
      seen,
      sizeBytes,
      draft,
      kept: kept.token,
      change: this.#changeOf(change),
    }
    const parts = this.#partsOf(pieces, known, kept.indexes, options)
    const answer = outcomesOf(await this.#client.uploadChange(request, parts, callOf(options)))
    const [outcome] = answer.outcomes
    if (known.length > 0 && outcome instanceof DpsError && outcome.code === 'FAILED_PRECONDITION') {
      this.#unreadable.add(change.id)
      // ABORTED makes the engine retry immediately.
      answer.outcomes = [new DpsError('ABORTED', outcome.message)]
    }
    return answer
  }

  /**
   * Lists the chunks of the version that an upload replaces. Returns an empty list if they cannot
   * be listed, so that the upload proceeds: this device may hold the last good copy.
   */
  async #replacedChunks(file: RemoteVersion, options: AbortOptions): Promise<ListedChunk[]> {
    const errorOf = () => timeoutError('the list of chunks', REPLACED_SILENCE_MS)
    const silence = new Deadline(REPLACED_SILENCE_MS, { signal: options.signal, errorOf })
    try {
      const { signal } = silence
      return (await this.#chunksOf(file, { signal }, () => silence.restart())).chunks
    } catch (thrown) {
      const { code, reason } = toDpsError(thrown)
      const isOfFile = ['NOT_FOUND', 'UNAVAILABLE', 'DEADLINE_EXCEEDED', 'DATA_LOSS'].includes(code)
      if (isOfFile && reason === undefined) return []
      throw thrown
    } finally {
      silence.clear()
    }
  }

  async *#partsOf(
    pieces: Pieces,
    known: readonly ListedChunk[],
    kept: ReadonlyMap<string, number>,
    options: AbortOptions,
  ): AsyncGenerator<UploadPart> {
    if (known.length === 0 && kept.size === 0) {
      for await (const bytes of cutPieces(pieces, fastCdcChunking()))
        yield* this.#newChunk(bytes, options)
      return
    }
    for await (const { bytes, chunk, digest } of findChunks(pieces, known)) {
      const index = chunk || kept.size === 0 ? undefined : kept.get(digest ?? digestOfBytes(bytes))
      if (chunk) yield { offset: chunk.offset, length: chunk.sizeBytes }
      else if (index !== undefined) yield { kept: index }
      else yield* this.#newChunk(bytes, options)
    }
  }

  /**
   * Yields the upload parts for one new chunk. The device chooses the chunk boundaries, because one
   * node serves many devices.
   */
  async *#newChunk(bytes: Uint8Array, options: AbortOptions): AsyncGenerator<UploadPart> {
    // The node ignores the boundary of a shorter chunk.
    if (bytes.length >= MIN_CHUNK_BYTES) yield { chunkBytes: bytes.length }
    yield* this.#sent.slices(bytes, options)
  }

  /**
   * Reads several small files in one request. Returns the content or the error for each file, in
   * the order given.
   */
  async read(versions: readonly RemoteVersion[], options: AbortOptions) {
    const files = versions.map((file) => this.#fileOf(file))
    const { outcomes } = await this.#client.sync.readFiles({ files }, callOf(options))
    const sizeBytes = outcomes.reduce((sum, { data }) => sum + data.length, 0)
    await this.#received.take(sizeBytes, options)
    return outcomes.map(({ failure, data }) => (failure ? errorOfFailure(failure) : data))
  }

  /**
   * Verifies the prefix left by an earlier partial download, and returns a stream of the remaining
   * bytes. Chunks that the old local file contains are read from that file.
   */
  async download(file: RemoteVersion, sources: DownloadSources, options: AbortOptions) {
    const { old, part, onKept } = sources
    const { cid, chunks } = await this.#chunksOf(file, options)
    let keptBytes = 0
    for await (const bytes of part ? matchingChunks(part, chunks, options) : []) {
      onKept(bytes)
      keptBytes += bytes.length
    }
    return this.#rest(file, { cid, chunks, keptBytes, old }, options)
  }

  async *#rest(
    file: RemoteVersion,
    from: { cid: string; chunks: ListedChunk[]; keptBytes: number; old: DiskFile | undefined },
    options: AbortOptions,
  ): AsyncGenerator<Uint8Array> {
    const { cid, chunks, keptBytes, old } = from
    /** Offsets of the reusable chunks in `old`, keyed by digest. */
    const here = new Map<string, number>()
    let oldOffset = 0
    for await (const { bytes, chunk } of findChunks(old ? piecesOf(old) : [], chunks)) {
      options.signal?.throwIfAborted()
      if (chunk) here.set(chunk.digest, oldOffset)
      oldOffset += bytes.length
    }
    let done = keptBytes
    for (const { digest, offset, sizeBytes } of chunks) {
      if (offset < keptBytes || !here.has(digest)) continue
      yield* this.#range(file, { cid, offset: done, length: offset - done }, options)
      options.signal?.throwIfAborted()
      const bytes = await old!.read(here.get(digest)!, sizeBytes)
      if (digestOfBytes(bytes) !== digest) throw concurrentChangeError()
      yield bytes
      done = offset + sizeBytes
    }
    yield* this.#range(file, { cid, offset: done, length: sizeOf(chunks) - done }, options)
  }

  async *#range(
    { path }: RemoteVersion,
    range: { cid: string; offset: number; length: number },
    options: AbortOptions,
  ): AsyncGenerator<Uint8Array> {
    if (range.length === 0) return
    const { body } = await this.#client
      .downloadPath(this.#at(path), { ...range, ...callOf(options) })
      .catch((thrown) => {
        throw toDpsError(thrown).code === 'FAILED_PRECONDITION' ? concurrentChangeError() : thrown
      })
    for await (const piece of body) {
      handOver(piece)
      yield* this.#received.slices(piece, options)
    }
  }

  /**
   * Checks whether a local file has the same content as a remote file by comparing chunk digests,
   * without downloading it.
   */
  async isEqual(file: RemoteVersion, local: DiskFile, options: AbortOptions): Promise<boolean> {
    const { chunks } = await this.#chunksOf(file, options)
    if (sizeOf(chunks) !== local.stat().sizeBytes) return false
    let matching = 0
    for await (const _ of matchingChunks(local, chunks, options)) matching++
    return matching === chunks.length
  }

  /**
   * Asks the cluster to hash the first `sizeBytes` of a file, and returns the SHA-256 in base64.
   */
  async hash(file: RemoteVersion, sizeBytes: number, options: AbortOptions): Promise<string> {
    const request = { ...this.#fileOf(file), sizeBytes }
    let hash = ''
    for await (const { sha256 } of this.#client.sync.hashFile(request, callOf(options)))
      hash = Buffer.from(sha256).toString('base64')
    return hash
  }

  /**
   * Lists the files and earlier versions in this folder whose content the cluster is known to have
   * lost.
   */
  async lost(options: AbortOptions): Promise<LostFile[]> {
    const all: LostFile[] = []
    const pages = this.#client.sync.listLostFiles({ path: this.#folder }, callOf(options))
    for await (const { files } of pages) {
      for (const { id, version, sizeBytes, sha256 } of files) {
        const content = Buffer.from(sha256).toString('base64') || undefined
        all.push({ id, version, sizeBytes, content })
      }
    }
    return all
  }

  async #chunksOf(
    file: RemoteVersion,
    options: AbortOptions,
    onPage?: () => void,
  ): Promise<{ cid: string; chunks: ListedChunk[] }> {
    const chunks: ListedChunk[] = []
    let cid = ''
    for await (const page of this.#client.sync.listChunks(this.#fileOf(file), callOf(options))) {
      onPage?.()
      cid ||= page.cid
      const digests = Buffer.from(page.digests)
      for (const [at, sizeBytes] of page.sizes.entries()) {
        const digest = digests.toString('base64', at * DIGEST_BYTES, (at + 1) * DIGEST_BYTES)
        chunks.push({ digest, offset: sizeOf(chunks), sizeBytes })
      }
    }
    return { cid, chunks }
  }

  #at(path: string): string {
    if (path === '') return this.#folder
    return this.#folder === '/' ? `/${path}` : `${this.#folder}/${path}`
  }

  #fileOf({ path, id, version }: RemoteVersion): RemoteVersion {
    return { path: this.#at(path), id, version }
  }

  #changeOf({ path, id, to, mtimeMs, ...change }: RemoteChange) {
    return {
      path: this.#at(path),
      ...change,
      ...(change.version > 0 && { id }),
      ...(to !== undefined && { to: this.#at(to) }),
      ...(mtimeMs !== undefined && { mtimeNs: nanosecondsOf(mtimeMs) }),
    }
  }
}

/** Yields the leading chunks of a local file for as long as they match the digests in `chunks`. */
async function* matchingChunks(
  file: DiskFile,
  chunks: readonly ListedChunk[],
  { signal }: AbortOptions,
): AsyncGenerator<Uint8Array> {
  for (const { digest, offset, sizeBytes } of chunks) {
    signal?.throwIfAborted()
    const bytes = await file.read(offset, sizeBytes)
    if (digestOfBytes(bytes) !== digest) return
    yield bytes
  }
}

function callOf({ signal }: AbortOptions): AbortOptions {
  return signal ? { signal } : {}
}

function nanosecondsOf(timeMs: number): bigint {
  return BigInt(Math.max(-TIME_MS_MAX, Math.min(timeMs, TIME_MS_MAX))) * NS_PER_MS
}

function sizeOf(chunks: readonly ListedChunk[]): number {
  const last = chunks.at(-1)
  return last ? last.offset + last.sizeBytes : 0
}

function positionOf({ clusterId, index, epoch }: LogPosition): ClusterPosition {
  return { clusterId, index, epoch }
}

function entryOf(entry: PathEntry): RemoteEntry {
  const { id, version, name, cid, sizeBytes, mode, entries, sha256, mtimeNs } = entry
  const kind = entry.kind === 'directory' ? 'folder' : (entry.kind as 'file' | 'symlink')
  const hash = sha256 === '' ? undefined : Buffer.from(sha256, 'hex').toString('base64')
  const content = kind === 'file' ? hash : entry.target
  const mtimeMs = Number(mtimeNs / NS_PER_MS)
  return { id, version, name, kind, content, cid, sizeBytes, mode, mtimeMs, entries }
}

function outcomesOf({ outcomes, position }: ApplyChangesResponse): RemoteOutcomes {
  return {
    outcomes: outcomes.map(({ failure, id, version, cid }) =>
      failure ? errorOfFailure(failure) : { id, version, cid },
    ),
    position: positionOf(position!),
  }
}
