/**
 * Puts small objects of S3 together: those that arrive while others are being put share a write, a
 * message to each holder, and a command. For a single small file, these cost far more than its bytes.
 *
 * All objects of a transaction are one change for `undo`. So files that people put are not put in this way.
 */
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
  type Caller,
  callerKey,
  DEFAULT_POLICY,
  type MetadataClient,
  type PutFile,
  type PutItem,
  placeOf,
  policyOfNew,
  unsetAttributes,
} from '../../metadata/index.js'
import type { CallOptions } from '../../read/index.js'
import { type Committed, copiesOfPut, type WantedCopies, type Writes } from '../../write/index.js'
import { checkRoom, type Intake, roomAt } from './quotas.js'
import type { ExpectedVersion } from './types.js'

/** Larger files are put alone. */
const SMALL_BYTES_MAX = 64 * 1024

const OBJECTS_MAX = 256

export interface SmallPutsComponents {
  writes: Pick<Writes, 'begin'>
  metadata: Pick<MetadataClient, 'read'>
  /** The cluster's time, for the times of new files. @default this machine's */
  clock?: Pick<Clock, 'now'>
  hashes: HashPool
  running: RunningOperations
  intake: Intake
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
  caller: Caller | undefined
  done(committed: Committed): void
  failed(error: unknown): void
}

export class SmallPuts {
  readonly #components: SmallPutsComponents
  readonly #gathering = new Gathering<Waiting>({
    choose: likeTheFirst,
    handle: (batch) => this.#putTogether(batch),
  })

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
    { details, parents, version, caller, signal }: SmallObjectOptions,
  ): Promise<number> {
    const { metadata, running, intake } = this.#components
    const view = await metadata.read({ stale: true, ...(signal && { signal }) })
    const place = placeOf(path)
    const room = roomAt(view, place, { caller })
    checkRoom(room, bytes.length)
    intake.takeWrite(room, bytes.length)
    const wanted = copiesOfPut(view, policyOfNew(view, place))
    const mtimeNs = nowNs(this.#components.clock)
    const attributes = unsetAttributes('file', mtimeNs)
    const itemOf: Waiting['itemOf'] = (file) => ({
      place,
      attributes,
      parents,
      content: { kind: 'file', ...file, policy: DEFAULT_POLICY, details },
      ...(version !== undefined && { expected: version }),
    })
    const committing = new Promise<Committed>((done, failed) => {
      this.#gathering.add({ path, bytes, itemOf, wanted, caller, done, failed })
    })
    const ended = () => {}
    running.add(committing.then(ended, ended))
    return (await raceSignal(committing, signal)).version
  }

  async #putTogether(batch: readonly Waiting[]): Promise<void> {
    const { writes, hashes, running } = this.#components
    const { wanted, caller } = batch[0]!
    const write = await writes.begin({ wanted, caller, signal: running.signal })
    try {
      const trees = await Promise.all(batch.map(({ bytes }) => smallTree(bytes, hashes)))
      const entries = (await write.addSmall(trees)).map((file, i) => {
        const { sizeBytes, digest: sha256 } = trees[i]!
        return { item: batch[i]!.itemOf({ fileId: file.cid.bytes, sizeBytes, sha256 }), file }
      })
      const outcomes = await write.finish(entries)
      for (const [i, { done, failed }] of batch.entries()) outcomes[i]!.then(done, failed)
    } finally {
      write.close()
    }
  }
}

/** Objects of one kind can share a write. */
function kindOf({ wanted, caller }: Pick<Waiting, 'wanted' | 'caller'>): string {
  return JSON.stringify(wanted) + callerKey(caller)
}

/** Objects that have the same caller and get the same copies as the first one. */
function likeTheFirst(waiting: readonly Waiting[]): Waiting[] {
  const first = kindOf(waiting[0]!)
  const batch = new Map<string, Waiting>()
  for (const each of waiting) {
    // Two objects with the same path would get the same version, which is the log index of their command.
    if (batch.has(each.path) || kindOf(each) !== first) continue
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
