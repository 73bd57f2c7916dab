/**
 * Puts small objects of S3 together: those that arrive while others are being put share an upload, a write, a
 * message to each holder, and a command. For a single small file, these cost far more than its bytes.
 *
 * All objects of an upload are one change for `undo`. So files that people put are not put in this way.
 */
import { nowNs, raceSignal } from '../../base/index.js'
import type { HashPool } from '../../content/index.js'
import { DEFAULT_POLICY, type PutFile, type PutItem } from '../../metadata/index.js'
import type { ChunkStore } from '../../store/index.js'
import type { RunningOperations } from '../events.js'
import { Gathering } from '../gathering.js'
import { blocksOf, smallTree } from '../ingest.js'
import type { CallOptions } from '../types.js'
import { Commits, type CommitsComponents, type Committed } from './commits.js'
import { Copies, type CopiesComponents } from './copies.js'
import { placeOf } from './paths.js'
import { copiesOfPut, policyOfNew, type WantedCopies } from './policies.js'
import { NEW_FILE_MODE } from './put-run.js'
import { checkRoom, roomAt } from './quotas.js'
import type { ExpectedVersion } from './types.js'
import { leaseNameOf, Upload, type UploadComponents } from './upload.js'

/** Larger files are put alone. */
const SMALL_BYTES_MAX = 64 * 1024

/** With 64 clients, one batch of 64 takes a quarter less processor time than three of 21. */
const LINGER_MS = 10
const OBJECTS_MAX = 256
/** Under load, this many batches share an upload, because opening one costs a command and a write on each holder. */
const BATCHES_PER_UPLOAD = 16
/** An upload that was left open is closed after this time without a batch. */
const UPLOAD_IDLE_MS = 200

export interface SmallPutsComponents extends CopiesComponents {
  authority: CommitsComponents['authority'] & UploadComponents['authority']
  placementSync: CommitsComponents['placementSync'] & UploadComponents['placementSync']
  references: UploadComponents['references']
  store: Pick<ChunkStore, 'get' | 'put' | 'barrier'>
  hashes: HashPool
  peerId: string
  running: RunningOperations
}

export interface SmallObjectOptions extends CallOptions, ExpectedVersion {
  /** The metadata, tags, checksum and lock of the object: an encoded `ObjectDetails`. */
  details: Uint8Array
  /** Creates missing folders. */
  parents: boolean
}

interface Waiting {
  path: string
  bytes: Uint8Array
  /** Returns the entry of the object. */
  itemOf(content: Pick<PutFile, 'fileId' | 'sizeBytes' | 'sha256'>): PutItem
  wanted: WantedCopies
  done(committed: Committed): void
  failed(error: unknown): void
}

export class SmallPuts {
  readonly #components: SmallPutsComponents
  readonly #gathering = new Gathering<Waiting>({
    choose: likeTheFirst,
    handle: (batch) => this.#putTogether(batch),
    lingerMs: LINGER_MS,
  })

  /** The upload that the last batch has left open. */
  #open: { upload: Upload; batches: number; timer: NodeJS.Timeout } | undefined

  constructor(components: SmallPutsComponents) {
    this.#components = components
  }

  /** Whether many callers put objects at the same time. */
  get isBusy(): boolean {
    return this.#gathering.isBusy
  }

  /** @returns the version of the object. If the caller aborts, the object may be put all the same. */
  async put(
    bytes: Uint8Array,
    path: string,
    { details, parents, version, signal }: SmallObjectOptions,
  ): Promise<number> {
    const { authority, running } = this.#components
    const view = await authority.read({ stale: true, ...(signal && { signal }) })
    const place = placeOf(path)
    checkRoom(roomAt(view, place), bytes.length)
    const wanted = copiesOfPut(view, policyOfNew(view, place))
    const mtimeNs = nowNs(this.#components.clock)
    const attributes = { mode: NEW_FILE_MODE, uid: 0, gid: 0, mtimeNs }
    const itemOf: Waiting['itemOf'] = (file) => ({
      ...{ place, attributes, parents },
      content: { kind: 'file', ...file, policy: DEFAULT_POLICY, details },
      ...(version !== undefined && { expected: version }),
    })
    const committed = new Promise<Committed>((done, failed) => {
      this.#gathering.add({ path, bytes, itemOf, wanted, done, failed })
    })
    const ended = () => {}
    running.add(committed.then(ended, ended))
    return (await raceSignal(committed, signal)).version
  }

  async #putTogether(batch: readonly Waiting[]): Promise<void> {
    const { hashes, store, peerId } = this.#components
    const { wanted } = batch[0]!
    const { signal } = this.#components.running
    const { upload, batches } = await this.#takeUpload(signal)
    const { name, lease } = upload
    const copies = new Copies(this.#components, {
      ...{ peerId, wanted, signal },
      lease: leaseNameOf(name),
    })
    try {
      const trees = await Promise.all(batch.map(({ bytes }) => smallTree(bytes, hashes)))
      const chunks = blocksOf(trees)
      // All objects of a batch go to the same nodes.
      const group = copies.begin()
      await Promise.all([store.put(chunks, { lease, signal }), group.add(chunks)])
      const entries = batch.map(({ itemOf, done, failed }, i) => {
        const { cid, sizeBytes, digest } = trees[i]!
        return {
          item: itemOf({ fileId: cid.bytes, sizeBytes, sha256: digest }),
          file: { cid, copies: group },
          done,
          failed,
        }
      })
      const commits = new Commits(this.#components, { upload: name, lease, wanted, signal })
      const closes = !this.isBusy || batches + 1 === BATCHES_PER_UPLOAD
      await commits.together(entries, { closes })
      if (closes) await upload.end()
      else this.#leaveOpen(upload, batches + 1)
    } catch (error) {
      upload.abandon()
      throw error
    } finally {
      copies.close()
    }
  }

  async #takeUpload(signal: AbortSignal): Promise<{ upload: Upload; batches: number }> {
    const open = this.#open
    this.#open = undefined
    clearTimeout(open?.timer)
    return open ?? { upload: await Upload.open(this.#components, signal), batches: 0 }
  }

  #leaveOpen(upload: Upload, batches: number): void {
    const close = () => {
      this.#open = undefined
      upload.abandon()
    }
    this.#open = { upload, batches, timer: setTimeout(close, UPLOAD_IDLE_MS).unref() }
  }
}

/** Objects that get the same copies as the first one. */
function likeTheFirst(waiting: readonly Waiting[]): Waiting[] {
  const first = JSON.stringify(waiting[0]!.wanted)
  const batch = new Map<string, Waiting>()
  for (const each of waiting) {
    // Two objects with the same path would get the same version, which is the log index of their command.
    if (batch.has(each.path) || JSON.stringify(each.wanted) !== first) continue
    if (batch.set(each.path, each).size === OBJECTS_MAX) break
  }
  return [...batch.values()]
}

/**
 * Reads a stream to its end if it is small.
 *
 * @returns the bytes, or a stream with everything if there are more
 */
export async function readSmall(
  source: AsyncIterable<Uint8Array>,
): Promise<Uint8Array | AsyncIterable<Uint8Array>> {
  const iterator = source[Symbol.asyncIterator]()
  const pieces: Uint8Array[] = []
  for (let bytes = 0; bytes <= SMALL_BYTES_MAX; ) {
    const { done, value } = await iterator.next()
    if (done) return pieces.length === 1 ? pieces[0]! : Buffer.concat(pieces)
    pieces.push(value)
    bytes += value.length
  }
  return (async function* () {
    try {
      yield* pieces
      for (let next = await iterator.next(); !next.done; next = await iterator.next()) {
        yield next.value
      }
    } finally {
      await iterator.return?.()
    }
  })()
}
