/**
 * Finds corrupt and missing chunks in the local store, reports the affected files, and optionally
 * repairs the chunks from peers.
 *
 * A full run has three phases. First it reads every stored chunk, which checks the CRC of its
 * record and the digest of its bytes, and quarantines the chunks that fail. Next it walks the
 * manifests of all kept (pinned or placed) roots, because a missing chunk is not in the store's
 * index and can only be found from the files that need it. Finally it repairs and reports each bad
 * chunk once. A quick run reads only manifests and the chunks that are already known to be corrupt.
 *
 * The verifier maintains these invariants:
 *
 * - A chunk counts as repaired only after it has been made durable and has been read back intact.
 * - The CIDs of private files are requested only from members of the cluster.
 * - A missing chunk is reported only if its root is still kept, because garbage collection runs
 *   concurrently. It is also looked up a second time, because it may have arrived since.
 * - A chunk that only an unfinished copy needs is counted as pending, and not as damaged. The
 *   cluster doesn't rely on that copy, and this node is already fetching it.
 * - If a repair fails, the affected placed roots are passed to `onLost`, so that the cluster stops
 *   counting those copies.
 *
 * A repair needs the root of a chunk, because usually only roots are announced, but there is no
 * index from chunks to roots. To avoid reading every manifest, {@link Verifier.repairCorrupt} first
 * tries the roots that are stored near the chunk in the chunk log.
 */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, batches, readAhead } from '../../base/index.js'
import {
  type ChunkKind,
  cidOf,
  type Digest,
  decodeManifest,
  digestKey,
  digestOf,
  formatCid,
  kindOf,
  manifestChildren,
} from '../../content/index.js'
import type { ChunkInfo, ChunkStore, KeptRoot, References } from '../../store/index.js'
import { readChunk } from './read-chunk.js'

/**
 * An event emitted during verification. In `progress` events, `checked` and `total` are numbers of
 * chunks, and `bytes` is the total size of the chunks checked so far.
 */
export type VerifyEvent =
  | { type: 'progress'; checked: number; total: number; bytes: number }
  | { type: 'damaged'; cid: string; reason: string; repaired: boolean; files: string[] }
  | ({ type: 'summary' } & VerifySummary)

export interface VerifySummary {
  checked: number
  damaged: number
  repaired: number
  /** Number of chunks that this node has yet to fetch for unfinished copies. Absent if none. */
  pending?: number
}

export interface RefetchOptions extends AbortOptions {
  /**
   * Root that the chunk belongs to. The chunk is requested from the providers of this root, because
   * usually only roots are announced.
   */
  root: CID
  /**
   * Restricts the fetch to cluster members. True for private files, whose CIDs must not be revealed
   * to other peers.
   */
  membersOnly: boolean
}

export interface VerifierComponents {
  store: Pick<
    ChunkStore,
    'get' | 'has' | 'list' | 'listStored' | 'stats' | 'corruptChunks' | 'quarantine' | 'barrier'
  >
  /** The part of `store` that must have the chunks of placed roots. It leaves out the pin stores. */
  copies?: Pick<ChunkStore, 'has' | 'put'>
  references: Pick<References, 'keptRoots' | 'keptAmong' | 'areReferenced' | 'settle' | 'arePublic'>
  /** Fetches one chunk or manifest from peers and stores it. Rejects when no peer has it. */
  refetch?(cid: CID, options: RefetchOptions): Promise<void>
  /**
   * Checks whether this node knows that a placed root is incomplete, and the cluster doesn't count
   * it as a copy.
   */
  isPending?(root: CID, options: AbortOptions): Promise<boolean>
  /** Called with the roots placed on this node that are still missing chunks after a repair. */
  onLost?(roots: readonly CID[], options: AbortOptions): Promise<void>
  /**
   * Returns the paths in the cluster's namespace that refer to the given CIDs, keyed by formatted
   * CID.
   */
  pathsOf?(cids: readonly CID[], options: AbortOptions): Promise<ReadonlyMap<string, string[]>>
  /**
   * Verifies the on-disk files of the metadata store.
   * @throws DATA_LOSS if they are corrupt
   */
  checkMetadata?(options: AbortOptions): Promise<void>
  /** Wraps each verification that reads all stored chunks. */
  duringFullRead?(events: AsyncIterable<VerifyEvent>): AsyncIterable<VerifyEvent>
  /** Throws if the object with this CID was deliberately purged. */
  checkPurged?(cid: CID, options: AbortOptions): Promise<void>
  /**
   * Returns the segments and slices of a file that is spread over the machine's protected disks.
   * Each member then verifies only those that it keeps. Returns undefined if the whole file should
   * be here.
   */
  spreadParts?(cid: CID, options: AbortOptions): Promise<CID[] | undefined>
}

export interface VerifyOptions extends AbortOptions {
  /**
   * Restricts the check to the blocks reachable from this CID. By default, the check covers
   * everything that is stored on this node or should be.
   */
  cid?: CID
  /** Also verifies the on-disk files of the metadata store. */
  checksMetadata?: boolean
  /** Repairs corrupt and missing chunks by fetching them from peers. */
  repair?: boolean
  /**
   * Skips reading the data. A quick check reads manifests to find missing chunks, and reports
   * corruption that earlier reads have detected.
   */
  quick?: boolean
}

/** Number of chunks that are read and hashed concurrently. */
const READ_AHEAD = 4
/** Number of chunks that are fetched concurrently, so that their timeouts don't add up. */
const REPAIRS_AT_ONCE = 32
const LOOKUP_CHUNKS = 512
const PROGRESS_EVERY_MS = 100
/** Maximum number of file names reported for one corrupt chunk. */
const FILES_MAX = 10
/**
 * Maximum number of roots whose providers are asked for a corrupt chunk. The number is small
 * because each attempt may run until it times out.
 */
const ROOTS_MAX = 3
/**
 * Typical maximum distance, in bytes, between a file's chunks and its root manifest in the chunk
 * log. It equals the size of an extent.
 */
const NEAR_BYTES = 64 * 1024 * 1024
const MISSING = 'it is not stored here'

interface Ref {
  digest: Digest
  kind: ChunkKind
}

interface Corruption {
  ref: Ref
  reason: string
  /** Roots that reference the chunk, limited to {@link FILES_MAX}. */
  roots: KeptRoot[]
  repaired: boolean
  /**
   * Whether only unfinished copies need this missing chunk. Undefined until a kept root is known to
   * need it, and for a corrupt chunk.
   */
  isPending?: boolean
  /**
   * Fetch attempts that have already failed, recorded so that this verification does not repeat
   * them.
   */
  failed?: string[] | undefined
}

/** Cursor from which an incremental check of the kept roots resumes. */
export type RootPosition = Pick<KeptRoot, 'cid' | 'reason'>

type Roots = AsyncIterable<KeptRoot> | Iterable<KeptRoot>

/**
 * Finds and repairs missing chunks under all kept roots, without reading the data chunks that are
 * present.
 */
export function repairMissing(
  verifier: Pick<Verifier, 'verify'>,
  options: AbortOptions,
): Promise<VerifySummary> {
  return summaryOf(verifier.verify({ ...options, quick: true, repair: true }))
}

async function summaryOf(events: AsyncIterable<VerifyEvent>): Promise<VerifySummary> {
  let found: VerifySummary = { checked: 0, damaged: 0, repaired: 0 }
  for await (const event of events) if (event.type === 'summary') found = event
  return found
}

/** Verifies the chunks in the local store and repairs those that are corrupt or missing. */
export class Verifier {
  readonly #components: VerifierComponents
  /** Cache of the roots that reference each corrupt chunk, keyed by the chunk's digest. */
  #needing = new Map<string, CID[]>()

  constructor(components: VerifierComponents) {
    this.#components = components
  }

  /**
   * Runs a verification and yields its progress. Each corrupt or missing chunk is reported once, at
   * the end, along with the files that it affects.
   */
  async *verify(options: VerifyOptions = {}): AsyncGenerator<VerifyEvent> {
    const events = this.#verify(options)
    const isFull = options.cid === undefined && !options.quick
    yield* (isFull && this.#components.duringFullRead?.(events)) || events
  }

  async *#verify(options: VerifyOptions): AsyncGenerator<VerifyEvent> {
    for await (const event of new VerifyRun(this.#components, options).run()) {
      // The metadata is checked last, so that an error there does not prevent the repair of chunks.
      if (event.type === 'summary' && options.checksMetadata)
        await this.#components.checkMetadata?.(options)
      yield event
    }
  }

  /**
   * Returns the roots that reference chunks known to be corrupt. The result is cached, so the
   * manifests are scanned again only when another referenced chunk becomes corrupt.
   */
  async corruptRoots(options: AbortOptions = {}): Promise<CID[]> {
    const keys = (await this.#neededCorruption(options)).map(({ digest }) => digestKey(digest))
    if (keys.some((key) => !this.#needing.has(key)))
      this.#needing = await new VerifyRun(this.#components, { ...options, quick: true }).findRoots()
    return keys.flatMap((key) => this.#needing.get(key) ?? [])
  }

  async #neededCorruption(options: AbortOptions): Promise<ChunkInfo[]> {
    const { store, references } = this.#components
    const corrupt: ChunkInfo[] = []
    for await (const chunk of store.corruptChunks(options)) corrupt.push(chunk)
    if (corrupt.length === 0) return []
    // If the reference counts are incomplete, any chunk might be needed.
    const isCounted = await references.settle(options).then(
      (unreadable) => unreadable.length === 0,
      () => false,
    )
    const isReferenced = await references.areReferenced(corrupt.map(({ digest }) => digest))
    return corrupt.filter((_, i) => !isCounted || isReferenced[i])
  }

  /**
   * Repairs the chunks that earlier reads found to be corrupt. To find the affected files, it first
   * searches the files that were stored at about the same time, and scans all files only if that
   * repair fails.
   */
  async repairCorrupt(options: AbortOptions = {}): Promise<VerifySummary> {
    const { references } = this.#components
    const repair = (roots: Roots) => summaryOf(this.#quickRepair(options).run(roots))
    const likely = await this.#likelyRoots(options)
    const first = await repair(likely)
    if (first.damaged === first.repaired) return first
    const tried = new Set(likely.map(({ cid }) => formatCid(cid)))
    const needing = await this.corruptRoots(options)
    if (needing.every((cid) => tried.has(formatCid(cid)))) return first
    const second = await repair(await references.keptAmong(needing))
    return {
      checked: first.checked + second.checked,
      damaged: first.repaired + second.damaged,
      repaired: first.repaired + second.repaired,
    }
  }

  /**
   * Returns the roots that are known to reference corrupt chunks. For corrupt chunks with no known
   * root, it adds the roots stored near them in the chunk log.
   */
  async #likelyRoots(options: AbortOptions): Promise<KeptRoot[]> {
    const { store, references } = this.#components
    const known = new Map<string, CID>()
    const steps = new Set<number>()
    for (const { digest, kind, sequence } of await this.#neededCorruption(options)) {
      const needing = this.#needing.get(digestKey(digest))
      const step = Math.floor(sequence / NEAR_BYTES)
      if (needing === undefined)
        for (const near of [Math.max(0, step - 1), step, step + 1]) steps.add(near)
      for (const cid of needing ?? [cidOf(kind, digest)]) known.set(formatCid(cid), cid)
    }
    const roots = await references.keptAmong([...known.values()])
    for (const step of steps) {
      const near = store.listStored({
        ...options,
        from: step * NEAR_BYTES,
        to: (step + 1) * NEAR_BYTES,
      })
      for await (const chunks of batches(near, LOOKUP_CHUNKS)) {
        const manifests = chunks.filter(({ kind }) => kind === 'manifest')
        roots.push(
          ...(await references.keptAmong(manifests.map(({ kind, digest }) => cidOf(kind, digest)))),
        )
      }
    }
    return roots
  }

  /**
   * Performs one increment of {@link repairMissing}: checks the roots that follow `after` until
   * they add up to `chunksMax` chunks.
   *
   * @returns the summary, plus `last` and `followed`. `last` is the `after` value for the next
   *   call, or undefined once all roots are done. `followed` is the number of chunks visited, where
   *   a shared chunk counts once per root.
   */
  async repairNext({
    after,
    chunksMax,
    ...options
  }: AbortOptions & { after: RootPosition | undefined; chunksMax: number }) {
    const { references } = this.#components
    const run = this.#quickRepair(options)
    let last: RootPosition | undefined
    async function* next() {
      for await (const root of references.keptRoots({ ...options, after })) {
        yield root
        if (run.followed < chunksMax) continue
        last = root
        return
      }
    }
    const summary = await summaryOf(run.run(next(), { withKnownCorruption: false }))
    return { ...summary, last, followed: run.followed }
  }

  #quickRepair(options: AbortOptions): VerifyRun {
    return new VerifyRun(this.#components, { ...options, quick: true, repair: true })
  }
}

class VerifyRun {
  readonly #components: VerifierComponents
  readonly #repair: boolean
  readonly #isQuick: boolean
  readonly #options: AbortOptions
  /** The CID to verify, or undefined to verify everything. */
  readonly #asked: CID | undefined
  /** Whether only the kept parts of that CID are verified. */
  #isSpread = false
  readonly #corruptions = new Map<string, Corruption>()
  /** Number of blocks visited under the roots so far. */
  followed = 0
  #checked = 0
  #bytes = 0
  #reportedAtMs = performance.now()

  constructor(components: VerifierComponents, { cid, repair, quick, signal }: VerifyOptions) {
    this.#components = components
    this.#asked = cid
    this.#repair = repair ?? false
    this.#isQuick = quick ?? false
    this.#options = signal === undefined ? {} : { signal }
  }

  /**
   * Performs the verification and yields its events, ending with a summary.
   * @param roots the roots to walk. Defaults to all kept roots.
   */
  async *run(roots?: Roots, { withKnownCorruption = true } = {}): AsyncGenerator<VerifyEvent> {
    if (this.#asked !== undefined) yield* this.#checkTree(this.#asked)
    else if (withKnownCorruption) yield* this.#checkStored()
    // An object that is missing entirely does not appear in the index, so it can only be found by
    // walking the kept roots.
    if (this.#asked === undefined || this.#corruptions.size > 0) await this.#followKept(roots)
    const names = await this.#namesOfRoots()
    const found = { damaged: 0, repaired: 0 }
    let [pending, isFetched] = [0, false]
    const repair = async (corruption: Corruption) => {
      if (this.#repair) await this.#refetch(corruption, corruption.roots)
      // Frees memory, because a lost disk produces millions of these records.
      corruption.failed = undefined
      return corruption
    }
    for await (const corruption of readAhead(this.#corruptions.values(), repair, REPAIRS_AT_ONCE)) {
      const { ref, reason, roots } = corruption
      isFetched ||= corruption.repaired
      if (corruption.isPending) {
        if (!corruption.repaired) pending++
        continue
      }
      found.damaged++
      if (corruption.repaired) found.repaired++
      const cid = formatCid(cidOf(ref.kind, ref.digest))
      const files = [...new Set(roots.flatMap((root) => names(root)))].slice(0, FILES_MAX)
      yield { type: 'damaged', cid, reason, repaired: corruption.repaired, files }
    }
    if (this.#repair) await this.#reportLost()
    // A repaired manifest may reference chunks that could not be counted before.
    if (isFetched) await this.#components.references.settle(this.#options)
    yield { type: 'summary', checked: this.#checked, ...found, ...(pending > 0 && { pending }) }
  }

  /**
   * Returns the roots that reference each corrupt or missing chunk, keyed by the chunk's digest.
   */
  async findRoots(): Promise<Map<string, CID[]>> {
    await this.#addKnownCorruption()
    await this.#followKept()
    return new Map(
      [...this.#corruptions].map(([key, { roots }]) => [key, roots.map(({ cid }) => cid)]),
    )
  }

  /**
   * Records the chunks that earlier reads found to be corrupt. Each one is read again first,
   * because a retry may succeed.
   */
  async #addKnownCorruption(): Promise<void> {
    const known = this.#components.store.corruptChunks(this.#options)
    for await (const { digest, kind, reason } of known) {
      if ((await this.#check({ digest, kind })) !== undefined)
        this.#addCorruption({ digest, kind }, reason)
    }
  }

  /**
   * Reports the placed roots that could not be repaired, so that the cluster stops counting these
   * copies and this node keeps trying to complete them.
   */
  async #reportLost(): Promise<void> {
    const lost = [...this.#corruptions.values()].filter((each) => !each.repaired && !each.isPending)
    const roots = lost.flatMap(({ roots }) => roots.filter(({ reason }) => reason === 'placed'))
    const cids = new Map(roots.map(({ cid }) => [formatCid(cid), cid]))
    if (cids.size > 0) await this.#components.onLost?.([...cids.values()], this.#options)
  }

  async *#checkStored(): AsyncGenerator<VerifyEvent> {
    const { store } = this.#components
    const total = (await store.stats(this.#options)).chunks
    await this.#addKnownCorruption()
    if (!this.#isQuick) yield* this.#checkEach(store.list(this.#options), () => total)
  }

  async *#checkTree(cid: CID): AsyncGenerator<VerifyEvent> {
    await this.#components.checkPurged?.(cid, this.#options)
    let found = 0
    const counted = async function* (refs: AsyncIterable<Ref>): AsyncGenerator<Ref> {
      for await (const ref of refs) {
        found++
        yield ref
      }
    }
    const parts = await this.#components.spreadParts?.(cid, this.#options)
    this.#isSpread = parts !== undefined
    const roots = parts
      ? await this.#components.references.keptAmong([cid, ...parts])
      : [await this.#rootOf(cid)]
    for (const root of roots) yield* this.#checkEach(counted(this.#walk(root)), () => found)
  }

  /**
   * Returns the root record for a requested CID. A CID that is not kept on this node is treated as
   * public, as it is by `get`, because the caller has explicitly asked for it.
   */
  async #rootOf(cid: CID): Promise<KeptRoot> {
    const kept = await this.#components.references.keptAmong([cid])
    const other: KeptRoot = { cid, reason: 'pinned', name: '', isPublic: kept.length === 0 }
    return kept.find(({ isPublic }) => isPublic) ?? other
  }

  async *#checkEach(refs: AsyncIterable<Ref>, total: () => number): AsyncGenerator<VerifyEvent> {
    const running: { ref: Ref; reason: Promise<string | undefined> }[] = []
    const finish = async () => {
      const { ref, reason } = running.shift()!
      const found = await reason
      this.#checked++
      if (found !== undefined) this.#addCorruption(ref, found)
    }
    const progress = (): VerifyEvent => {
      this.#reportedAtMs = performance.now()
      return { type: 'progress', checked: this.#checked, total: total(), bytes: this.#bytes }
    }
    try {
      for await (const ref of refs) {
        const reason = this.#check(ref)
        reason.catch(() => {})
        running.push({ ref, reason })
        if (running.length >= READ_AHEAD) await finish()
        if (performance.now() - this.#reportedAtMs >= PROGRESS_EVERY_MS) yield progress()
      }
      while (running.length > 0) await finish()
    } finally {
      await Promise.allSettled(running.map(({ reason }) => reason))
    }
    yield progress()
  }

  #addCorruption(ref: Ref, reason: string): Corruption {
    const key = digestKey(ref.digest)
    const corruption = this.#corruptions.get(key) ?? { ref, reason, roots: [], repaired: false }
    this.#corruptions.set(key, corruption)
    return corruption
  }

  /**
   * Walks the kept roots to find missing chunks, and records which roots reference each corrupt or
   * missing chunk.
   */
  async #followKept(roots?: Roots): Promise<void> {
    let batch: { ref: Ref; root: KeptRoot }[] = []
    const checkBatch = async () => {
      const digests = batch.map(({ ref }) => ref.digest)
      const { store, copies = store } = this.#components
      const hasPlaced = batch.some(({ root }) => root.reason === 'placed')
      const isCopy = await (hasPlaced ? copies : store).has(digests, this.#options)
      const isStored =
        hasPlaced && isCopy.includes(false) ? await store.has(digests, this.#options) : isCopy
      const here = batch.map(({ root }, i) => (root.reason === 'placed' ? isCopy : isStored)[i])
      if (this.#isQuick) this.#checked += batch.length
      for (const [i, { ref, root }] of batch.entries()) {
        let corruption = this.#corruptions.get(digestKey(ref.digest))
        const isMissing = corruption
          ? corruption.reason === MISSING && !corruption.repaired
          : !here[i] && this.#asked === undefined
        if (isMissing) corruption = await this.#noteMissing(ref, root)
        if (corruption !== undefined && corruption.roots.length < FILES_MAX)
          corruption.roots.push(root)
      }
      batch = []
    }
    for await (const root of roots ?? this.#allRoots()) {
      for await (const ref of this.#walk(root)) {
        this.followed++
        batch.push({ ref, root })
        if (batch.length >= LOOKUP_CHUNKS) await checkBatch()
      }
    }
    await checkBatch()
    if (this.#asked !== undefined) return
    // A chunk that was freed after it was listed is not missing, because no root needs it.
    for (const [key, { reason, roots }] of this.#corruptions)
      if (reason === MISSING && roots.length === 0) this.#corruptions.delete(key)
  }

  /**
   * Records that a root needs a chunk that was not found. Returns undefined if the root has been
   * released since, or if the chunk has arrived.
   */
  async #noteMissing(ref: Ref, root: KeptRoot): Promise<Corruption | undefined> {
    const key = digestKey(ref.digest)
    const known = this.#corruptions.get(key)
    if (known?.isPending === false) return known
    const isPending =
      root.reason === 'placed' && (await this.#components.isPending?.(root.cid, this.#options))
    // This lookup must follow the check above, because the copy may be completed in between.
    const reason = isPending ? MISSING : await this.#checkFor(ref, [root])
    if (reason === undefined) this.#corruptions.delete(key)
    if (reason === undefined || !(await this.#isStillKept(root))) return undefined
    return Object.assign(this.#addCorruption(ref, reason), { isPending: isPending === true })
  }

  /**
   * Lists all kept roots. During a repair it prefetches the missing manifests of upcoming roots
   * concurrently, because the walk would otherwise fetch them one at a time.
   */
  #allRoots(): Roots {
    const { store, references } = this.#components
    const roots = references.keptRoots(this.#options)
    if (!this.#repair) return roots
    const prepare = async (root: KeptRoot) => {
      const ref = { digest: digestOf(root.cid), kind: kindOf(root.cid) }
      if (ref.kind !== 'manifest') return root
      const [isHere] = await store.has([ref.digest], this.#options)
      if (!isHere) await this.#children(ref, root)
      return root
    }
    return readAhead(roots, prepare, REPAIRS_AT_ONCE)
  }

  /**
   * Yields every block of the tree under a root, each digest only once. The children of an
   * unreadable manifest are skipped.
   */
  async *#walk(root: KeptRoot): AsyncGenerator<Ref> {
    const seen = new Set<string>()
    const stack: Ref[] = [{ digest: digestOf(root.cid), kind: kindOf(root.cid) }]
    for (let ref = stack.pop(); ref !== undefined; ref = stack.pop()) {
      this.#options.signal?.throwIfAborted()
      const key = digestKey(ref.digest)
      if (seen.has(key)) continue
      seen.add(key)
      if (ref.kind === 'manifest') stack.push(...(await this.#children(ref, root)))
      yield ref
    }
  }

  /**
   * Checks whether a root is still kept. A root may be released and garbage-collected after it was
   * listed, in which case its chunks do not count as missing.
   */
  async #isStillKept({ cid }: KeptRoot): Promise<boolean> {
    return (await this.#components.references.keptAmong([cid])).length > 0
  }

  async #children(ref: Ref, root: KeptRoot): Promise<Ref[]> {
    let bytes = await this.#readable(ref.digest)
    if (!(bytes instanceof Uint8Array) && this.#repair) {
      const corruption =
        bytes === MISSING && (this.#asked === undefined || this.#isSpread)
          ? await this.#noteMissing(ref, root)
          : this.#addCorruption(ref, bytes)
      // The manifest is repaired immediately, so that its children can be checked too.
      if (corruption !== undefined) await this.#refetch(corruption, [root])
      if (corruption?.repaired !== false) bytes = await this.#readable(ref.digest)
    }
    if (!(bytes instanceof Uint8Array)) return []
    try {
      // The children are pushed onto a stack, so reversing them makes the chunks come out in file
      // order.
      return [...manifestChildren(decodeManifest(bytes))].reverse()
    } catch {
      return []
    }
  }

  /** Returns the reason why a chunk is corrupt or missing, or `undefined` if it is intact. */
  async #check({ digest }: Ref): Promise<string | undefined> {
    const bytes = await this.#readable(digest)
    return bytes instanceof Uint8Array ? undefined : bytes
  }

  /** Like `#check`, but a chunk of a placed root is missing if only a pin store has it. */
  async #checkFor(ref: Ref, roots: readonly KeptRoot[]): Promise<string | undefined> {
    const { copies } = this.#components
    const reason = await this.#check(ref)
    if (reason !== undefined || !copies || roots.every((root) => root.reason !== 'placed'))
      return reason
    return (await copies.has([ref.digest], this.#options))[0] ? undefined : MISSING
  }

  /**
   * Returns the bytes of a chunk, or the reason why it cannot be read. A corrupt chunk is
   * quarantined.
   */
  async #readable(digest: Digest): Promise<Uint8Array | string> {
    const read = await readChunk(this.#components.store, digest, this.#options)
    if (read instanceof Uint8Array) this.#bytes += read.length
    return read ?? MISSING
  }

  /**
   * Returns a function that maps a root to the names that users know it by: the name of its pin if
   * it has one, otherwise its paths in the cluster, and otherwise its CID.
   */
  async #namesOfRoots(): Promise<(root: KeptRoot) => string[]> {
    const { pathsOf } = this.#components
    const placed = new Map<string, CID>()
    for (const { roots } of this.#corruptions.values()) {
      for (const { reason, cid } of roots) if (reason === 'placed') placed.set(formatCid(cid), cid)
    }
    const paths =
      placed.size === 0 ? undefined : await pathsOf?.([...placed.values()], this.#options)
    return ({ cid, name }) => {
      const text = formatCid(cid)
      return name === '' ? (paths?.get(text) ?? [text]) : [name]
    }
  }

  /** Tries to fetch an intact copy of a chunk, and sets `corruption.repaired` on success. */
  async #refetch(corruption: Corruption, roots: readonly KeptRoot[]): Promise<void> {
    const { ref } = corruption
    const { refetch, store, copies } = this.#components
    if (refetch === undefined || corruption.repaired) return
    const cid = cidOf(ref.kind, ref.digest)
    const membersOnly = !(await this.#isPublic(ref, roots))
    const given = this.#asked === undefined || this.#isSpread ? [] : [this.#asked]
    const parts = [...given, ...roots.map((root) => root.cid)]
    for (const root of parts.length === 0 ? [cid] : parts.slice(0, ROOTS_MAX)) {
      const attempt = `${formatCid(root)} ${membersOnly}`
      if (corruption.failed?.includes(attempt)) continue
      try {
        const isPlaced = copies && roots.some(({ reason }) => reason === 'placed')
        // A pin store may have the chunk.
        const bytes = isPlaced && (await readChunk(store, ref.digest, this.#options))
        if (bytes instanceof Uint8Array) await copies?.put([{ ...ref, bytes }], this.#options)
        else await refetch(cid, { ...this.#options, root, membersOnly })
        await store.barrier(this.#options)
        if ((await this.#checkFor(ref, roots)) === undefined) corruption.repaired = true
      } catch {
        this.#options.signal?.throwIfAborted()
      }
      if (corruption.repaired) return
      corruption.failed = [...(corruption.failed ?? []).slice(0, FILES_MAX), attempt]
    }
  }

  /** Checks whether the chunk's CID may be revealed to peers outside the cluster. */
  async #isPublic({ digest }: Ref, roots: readonly KeptRoot[]): Promise<boolean> {
    if (roots.length > 0) return roots.some((root) => root.isPublic)
    // The user asked for a CID that is not kept on this node. A `get` would also search for it
    // publicly.
    if (this.#asked !== undefined && !this.#isSpread) return true
    const [isPublic = false] = await this.#components.references.arePublic([digest], {
      ...this.#options,
      waitMs: 0,
    })
    return isPublic
  }
}
