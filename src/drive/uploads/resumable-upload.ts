/** One upload while this node works on it. */
import { createHash, type Hash } from 'node:crypto'
import type { CID } from 'multiformats/cid'
import { childController, DpsError, raceSignal, SerialQueue, toDpsError } from '../../base/index.js'
import {
  AUTO_CHUNKING,
  ComposedTreeBuilder,
  composeFile,
  type Digest,
  type FilePart,
  type HashPool,
  type SlabPool,
} from '../../content/index.js'
import { type ChunkSink, Ingest, StreamReader } from '../../ingest/index.js'
import {
  type Caller,
  type CallerOptions,
  callerKey,
  type MetadataClient,
  policyOfNew,
} from '../../metadata/index.js'
import { composeStoreOf } from '../../read/index.js'
import type { ChunkStore, Lease } from '../../store/index.js'
import { copiesOfPut, type FileWriter, type Write, type Writes } from '../../write/index.js'
import { type ContentHasher, knownHash } from '../namespace/content-hasher.js'
import { InterruptibleBody } from './interruptible-body.js'
import type { SavedUpload } from './record.js'

/** After a crash, at most this much must be sent again. */
const SAVE_BYTES = 64 * 1024 * 1024
/** If the cluster doesn't answer within this time, the bytes are only stored here until the end. */
export const CLUSTER_WAIT_MS = 3000

export interface UploadChecksum {
  algorithm: 'sha1' | 'sha256'
  digest: Uint8Array
}

/** A file that is sent to its holders while it arrives. */
interface Ahead {
  write: Write
  file: FileWriter
  /** Never rejects, because the bytes are stored on this node too. */
  sink: ChunkSink
  /** Resolves when the holders have got the part that was stored before. */
  earlier: Promise<void> | undefined
  hasFailed: boolean
}

export interface ResumableUploadComponents {
  writes: Pick<Writes, 'begin'>
  metadata: Pick<MetadataClient, 'read'>
  store: Pick<ChunkStore, 'put' | 'get' | 'barrier'>
  hasher: Pick<ContentHasher, 'add'>
  hashes: HashPool
  slabs: SlabPool
}

export interface ResumableUploadInit {
  record: SavedUpload
  /** Protects the stored chunks until the upload has ended. */
  lease: Lease
  /** Aborts when the node stops. */
  signal: AbortSignal
  save(record: SavedUpload): Promise<SavedUpload>
}

export class ResumableUpload {
  record: SavedUpload
  readonly #components: ResumableUploadComponents
  readonly #init: ResumableUploadInit
  readonly #requests = new SerialQueue()
  readonly #saves = new SerialQueue()
  /** Ends the request whose bytes are being stored. */
  #interrupt: AbortController | undefined
  #waiting = 0
  #ahead: Ahead | undefined
  /** True while bytes arrive whose checksum is not known yet. Their number is not written to disk. */
  #isTentative = false
  /** Who has sent the request that runs now. */
  #caller: Caller | undefined

  constructor(components: ResumableUploadComponents, init: ResumableUploadInit) {
    this.#components = components
    this.#init = init
    this.record = init.record
  }

  get lease(): Lease {
    return this.#init.lease
  }

  /** True while a request works with this upload. */
  get isBusy(): boolean {
    return this.#waiting > 0
  }

  /**
   * Runs one request at a time. A new request ends the one before: its client has lost that
   * connection, perhaps without this node having noticed it.
   */
  async run<T>(work: () => Promise<T>, { caller }: CallerOptions = {}): Promise<T> {
    this.#waiting++
    this.#interrupt?.abort(continuedElsewhere())
    try {
      return await this.#requests.run(() => {
        // A write commits with the rights of the caller who has begun it.
        if (callerKey(caller) !== callerKey(this.#caller)) this.abandon()
        this.#caller = caller
        return work()
      })
    } finally {
      this.#waiting--
    }
  }

  /**
   * Stores the next bytes. If the source fails or the signal aborts, the bytes that have arrived stay, and
   * the error is thrown.
   *
   * @param checksum hash of all bytes of the source. With it, they are only kept if all of them have arrived unchanged
   * @throws DATA_LOSS if they have another hash
   */
  async append(
    source: AsyncIterable<Uint8Array>,
    { signal, checksum }: { signal: AbortSignal; checksum?: UploadChecksum | undefined },
  ): Promise<void> {
    if (checksum === undefined) return this.#append(source, signal)
    const before = this.record
    const hash = createHash(checksum.algorithm)
    this.#isTentative = true
    try {
      await this.#append(hashed(source, hash), signal)
      if (!hash.digest().equals(checksum.digest)) {
        throw new DpsError('DATA_LOSS', 'the bytes have another checksum than Upload-Checksum')
      }
      this.record = await this.#init.save(this.record)
    } catch (error) {
      this.record = before
      throw error
    } finally {
      this.#isTentative = false
    }
  }

  async #append(source: AsyncIterable<Uint8Array>, signal: AbortSignal): Promise<void> {
    const { sizeBytes, storedBytes, stored } = this.record
    const interrupt = childController(this.#init.signal)
    this.#interrupt = interrupt
    // Another request has come while this one waited.
    if (this.#waiting > 1) interrupt.abort(continuedElsewhere())
    const either = AbortSignal.any([signal, interrupt.signal])
    try {
      await this.#sendAhead(either)
      const body = new InterruptibleBody(source, sizeBytes - storedBytes, either)
      if (stored === undefined) await this.#first(body)
      else await this.#next(stored, body)
      if (body.failure !== undefined) throw body.failure.error
    } finally {
      this.#interrupt = undefined
      interrupt.dispose()
    }
  }

  /**
   * Sends large files to their holders while they arrive, so that little is left to do after the last byte. Small
   * ones are sent at the end.
   */
  async #sendAhead(signal: AbortSignal): Promise<void> {
    if (this.#ahead !== undefined || this.record.sizeBytes <= SAVE_BYTES) return
    const beginning = this.#beginAhead()
    try {
      const either = AbortSignal.any([signal, AbortSignal.timeout(CLUSTER_WAIT_MS)])
      this.#ahead = await raceSignal(beginning, either)
    } catch {
      beginning.then(({ write }) => write.close()).catch(() => {})
    }
  }

  async #beginAhead(): Promise<Ahead> {
    const write = await this.#beginWrite()
    const file = write.beginFile()
    const fail = () => {
      ahead.hasFailed = true
      write.close()
    }
    const sink: ChunkSink = {
      add: async (blocks) => (ahead.hasFailed ? undefined : file.add(blocks).catch(fail)),
    }
    const earlier = this.record.stored && file.addPart(this.record.stored).catch(fail)
    const ahead: Ahead = { write, file, sink, earlier, hasFailed: false }
    return ahead
  }

  async #beginWrite(): Promise<Write> {
    const { metadata, writes } = this.#components
    const { signal } = this.#init
    const { place, policy } = this.record
    const view = await metadata.read({ stale: true, signal })
    const wanted = copiesOfPut(view, policyOfNew(view, place, policy))
    return writes.begin({ wanted, caller: this.#caller, signal })
  }

  /** Call it before the upload is removed from memory. */
  abandon(): void {
    this.#ahead?.write.close()
    this.#ahead = undefined
  }

  /** Stores the beginning of the file. If it is the whole file, it gets the file_id of a put. */
  async #first(body: InterruptibleBody): Promise<void> {
    let chunks: { digest: Digest; sizeBytes: number }[] = []
    let bytes = 0
    const onStored = (digests: readonly Digest[], sizesBytes: readonly number[]) => {
      for (const [i, digest] of digests.entries()) {
        chunks.push({ digest, sizeBytes: sizesBytes[i]! })
        bytes += sizesBytes[i]!
      }
      if (bytes < SAVE_BYTES) return
      const finished = chunks
      chunks = []
      bytes = 0
      // An error has no effect here, because the end of the request saves everything again.
      this.#saves.run(() => this.#saveChunks(finished)).catch(() => {})
    }
    const { lease } = this.#init
    const init = { chunking: AUTO_CHUNKING, onlyHash: false, lease, onRead: () => {}, onStored }
    const ingest = new Ingest(this.#components, init)
    try {
      const ahead = this.#ahead
      const { cid, sizeBytes } = await ingest.stream(
        new StreamReader(body),
        ahead && { sink: ahead.sink },
      )
      await this.#saves.settled()
      if (sizeBytes > 0 || this.record.sizeBytes === 0) await this.#save(cid, sizeBytes)
    } finally {
      await this.#saves.settled()
    }
  }

  async #saveChunks(chunks: readonly { digest: Digest; sizeBytes: number }[]): Promise<void> {
    const store = this.#store
    const tree = new ComposedTreeBuilder(store.load, store.emit)
    for (const chunk of chunks) await tree.add({ ...chunk, level: -1, chunks: 1 })
    const { cid } = await tree.finish()
    const { stored } = this.record
    const parts = [...(stored === undefined ? [] : [{ cid: stored }]), { cid }]
    const composed = await composeFile(parts, store)
    await this.#save(composed.cid, composed.sizeBytes)
  }

  async #next(stored: CID, body: InterruptibleBody): Promise<void> {
    const pieces = body[Symbol.asyncIterator]()
    let before = stored
    let isEnd = false
    while (!isEnd) {
      const parts = async function* (): AsyncGenerator<FilePart> {
        yield { cid: before }
        for (let bytes = 0; bytes < SAVE_BYTES; ) {
          const { done, value } = await pieces.next()
          if (done) {
            isEnd = true
            return
          }
          bytes += value.length
          yield { bytes: value }
        }
      }
      const ahead = this.#ahead
      const store = composeStoreOf(this.#components, { lease: this.#init.lease, sink: ahead?.sink })
      const { cid, sizeBytes } = await composeFile(parts(), store)
      await this.#save(cid, sizeBytes)
      before = cid
    }
  }

  /** Makes the stored bytes durable, then writes their number to the record. */
  async #save(stored: CID, storedBytes: number): Promise<void> {
    await this.#components.store.barrier()
    await this.#init.lease.flush()
    const changed = { ...this.record, stored, storedBytes }
    this.record = this.#isTentative ? changed : await this.#init.save(changed)
  }

  /** Sends what the holders lack, and puts the file at its path. */
  async finish(): Promise<void> {
    const begun = this.#ahead
    this.#ahead = undefined
    await begun?.earlier
    const ahead = begun?.hasFailed ? undefined : begun
    try {
      await this.#commit(ahead)
    } catch (error) {
      const { code, reason } = toDpsError(error)
      // While this node had no connection to the cluster, that may have closed the upload.
      const isOver = ahead !== undefined && code === 'FAILED_PRECONDITION'
      if (!isOver && reason !== 'CONTENT_GONE') throw error
      await this.#commit()
    }
    await this.#init.lease.release()
  }

  async #commit(ahead?: Ahead): Promise<void> {
    const {
      stored,
      storedBytes: sizeBytes,
      place,
      path,
      policy,
      attributes,
      expected,
    } = this.record
    const cid = stored!
    const write = ahead?.write ?? (await this.#beginWrite())
    try {
      const hash = await knownHash(this.#components.hasher, cid, this.#store.load)
      if (ahead !== undefined) write.shortenTimeout()
      const written = await write.addStored(cid, sizeBytes, { file: ahead?.file })
      const content = { kind: 'file' as const, fileId: cid.bytes, sizeBytes, policy, ...hash }
      const item = { place, content, attributes, ...(expected !== undefined && { expected }) }
      const committed = await write.commit(item, written)
      const put = { path: committed.path ?? path, version: committed.version }
      this.record = await this.#init.save({ ...this.record, put })
    } finally {
      write.close()
    }
  }

  get #store() {
    return composeStoreOf(this.#components, { lease: this.#init.lease })
  }
}

async function* hashed(source: AsyncIterable<Uint8Array>, hash: Hash): AsyncGenerator<Uint8Array> {
  for await (const bytes of source) {
    hash.update(bytes)
    yield bytes
  }
}

function continuedElsewhere(): DpsError {
  return new DpsError('ABORTED', 'the upload continues on another connection')
}
