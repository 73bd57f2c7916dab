/**
 * Puts small objects of S3 together: those that arrive while others are being put share an upload, a write, a
 * message to each holder, and a command. For a single small file, these cost far more than its bytes.
 *
 * All objects of a transaction are one change for `undo`. So files that people put are not put in this way.
 */
import { isDeepStrictEqual } from 'node:util'
import {
  type Clock,
  Gathering,
  nowNs,
  type RunningOperations,
  raceSignal,
} from '../../base/index.js'
import type { HashPool } from '../../content/index.js'
import { smallTree } from '../../ingest/index.js'
import {
  DEFAULT_POLICY,
  type MetadataClient,
  type PutFile,
  type PutItem,
  placeOf,
  policyOfNew,
} from '../../metadata/index.js'
import type { CallOptions } from '../../read/index.js'
import {
  type Committed,
  copiesOfPut,
  type WantedCopies,
  type Write,
  type Writes,
} from '../../write/index.js'
import { NEW_FILE_MODE } from './put-run.js'
import { checkRoom, roomAt } from './quotas.js'
import type { ExpectedVersion } from './types.js'

/** Larger files are put alone. */
const SMALL_BYTES_MAX = 64 * 1024

const OBJECTS_MAX = 256
/** Under load, this many batches share a write, because beginning one costs a command and a write on each holder. */
const BATCHES_PER_WRITE = 16

export interface SmallPutsComponents {
  writes: Pick<Writes, 'begin'>
  metadata: Pick<MetadataClient, 'read'>
  /** The cluster's time, for the times of new files. @default this machine's */
  clock?: Pick<Clock, 'now'>
  hashes: HashPool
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
  })

  /** The write that the last batch has left open for the objects that waited. */
  #open: { write: Write; batches: number } | undefined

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
    const { metadata, running } = this.#components
    const view = await metadata.read({ stale: true, ...(signal && { signal }) })
    const place = placeOf(path)
    checkRoom(roomAt(view, place), bytes.length)
    const wanted = copiesOfPut(view, policyOfNew(view, place))
    const mtimeNs = nowNs(this.#components.clock)
    const attributes = { mode: NEW_FILE_MODE, uid: 0, gid: 0, mtimeNs }
    const itemOf: Waiting['itemOf'] = (file) => ({
      place,
      attributes,
      parents,
      content: { kind: 'file', ...file, policy: DEFAULT_POLICY, details },
      ...(version !== undefined && { expected: version }),
    })
    const committing = new Promise<Committed>((done, failed) => {
      this.#gathering.add({ path, bytes, itemOf, wanted, done, failed })
    })
    const ended = () => {}
    running.add(committing.then(ended, ended))
    return (await raceSignal(committing, signal)).version
  }

  async #putTogether(batch: readonly Waiting[]): Promise<void> {
    const { write, batches } = await this.#takeWrite(batch[0]!.wanted)
    try {
      const { hashes } = this.#components
      const trees = await Promise.all(batch.map(({ bytes }) => smallTree(bytes, hashes)))
      const entries = (await write.addSmall(trees)).map((file, i) => {
        const { sizeBytes, digest: sha256 } = trees[i]!
        return { item: batch[i]!.itemOf({ fileId: file.cid.bytes, sizeBytes, sha256 }), file }
      })
      const staysOpen = this.#gathering.hasWaiting && batches + 1 < BATCHES_PER_WRITE
      const outcomes = await (staysOpen ? committed(write, entries) : write.finish(entries))
      for (const [i, { done, failed }] of batch.entries()) outcomes[i]!.then(done, failed)
      if (staysOpen) this.#open = { write, batches: batches + 1 }
    } finally {
      if (this.#open === undefined) write.close()
    }
  }

  async #takeWrite(wanted: WantedCopies): Promise<{ write: Write; batches: number }> {
    const { writes, running } = this.#components
    const open = this.#open
    this.#open = undefined
    if (open !== undefined && isDeepStrictEqual(open.write.wanted, wanted)) return open
    open?.write.close()
    return { write: await writes.begin({ wanted, signal: running.signal }), batches: 0 }
  }
}

/** Like `Write.finish`, but the write stays open. */
async function committed(write: Write, entries: Parameters<Write['finish']>[0] = []) {
  const added = await Promise.all(entries.map(({ item, file }) => write.add(item, file)))
  await write.drain()
  return added.map(({ outcome }) => outcome)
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
