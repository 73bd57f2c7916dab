/**
 * Reads and checks stored data: the CRC of each record, and the digest of its bytes. Then it
 * follows all kept roots to find missing chunks, and the files that need damaged ones.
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

/** `checked` and `total` count chunks. `bytes` is the size of those that were checked. */
export type VerifyEvent =
  | { type: 'progress'; checked: number; total: number; bytes: number }
  | { type: 'damaged'; cid: string; reason: string; repaired: boolean; files: string[] }
  | ({ type: 'summary' } & VerifySummary)

export interface VerifySummary {
  checked: number
  damaged: number
  repaired: number
}

export interface RefetchOptions extends AbortOptions {
  /**
   * The root that the chunk belongs to. Mostly only roots are announced, so its providers are
   * asked.
   */
  root: CID
  /** True for private content: peers outside of the cluster must not learn its CIDs. */
  membersOnly: boolean
}

export interface VerifierComponents {
  store: Pick<
    ChunkStore,
    'get' | 'has' | 'list' | 'listStored' | 'stats' | 'damaged' | 'quarantine' | 'barrier'
  >
  references: Pick<References, 'keptRoots' | 'keptAmong' | 'areReferenced' | 'settle' | 'arePublic'>
  /** Fetches one chunk or manifest from peers and stores it. Rejects when no peer has it. */
  refetch?(cid: CID, options: RefetchOptions): Promise<void>
  /** Called with roots that the cluster has placed here, and that still lack chunks after a repair. */
  onLost?(roots: readonly CID[], options: AbortOptions): Promise<void>
  /** Returns the paths of these contents in the cluster's namespace, by the text of their CIDs. */
  pathsOf?(cids: readonly CID[], options: AbortOptions): Promise<ReadonlyMap<string, string[]>>
  /** Verifies the files of the metadata. @throws DATA_LOSS */
  checkMetadata?(options: AbortOptions): Promise<void>
  /** Throws if the content was destroyed on purpose. */
  checkPurged?(cid: CID, options: AbortOptions): Promise<void>
}

export interface VerifyOptions extends AbortOptions {
  /**
   * Checks only what this CID leads to. Without it: everything stored, and everything that must
   * be here.
   */
  cid?: CID
  /** Also verifies the files of the metadata. */
  checksMetadata?: boolean
  /** Fetches damaged chunks from peers. */
  repair?: boolean
  /** Reads only manifests: finds chunks that are missing, and damage that earlier reads have found. */
  quick?: boolean
}

/** Number of chunks that are read and hashed at the same time. */
const READ_AHEAD = 4
/** Number of chunks that are fetched at the same time, so that their timeouts don't add up. */
const REPAIRS_AT_ONCE = 32
const LOOKUP_CHUNKS = 512
const PROGRESS_EVERY_MS = 100
/** Largest number of file names reported with one damaged chunk. */
const FILES_MAX = 10
/**
 * Largest number of roots whose providers are asked for a damaged chunk; each attempt may take
 * until its timeout.
 */
const ROOTS_MAX = 3
/** The first block of a file is usually stored within this distance from its chunks: the size of an extent. */
const NEAR_BYTES = 64 * 1024 * 1024
const MISSING = 'it is not stored here'

interface Ref {
  digest: Digest
  kind: ChunkKind
}

interface Damage {
  ref: Ref
  reason: string
  /** Roots that need the chunk; at most {@link FILES_MAX}. */
  roots: KeptRoot[]
  repaired: boolean
  /** Attempts that have failed, so that the run doesn't wait for them again. */
  failed?: string[] | undefined
}

/** Where a check of the kept roots goes on. */
export type RootPosition = Pick<KeptRoot, 'cid' | 'reason'>

type Roots = AsyncIterable<KeptRoot> | Iterable<KeptRoot>

/** Looks for missing chunks below all roots without reading the others, and repairs what it finds. */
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

export class Verifier {
  readonly #components: VerifierComponents
  /** The roots that need each damaged chunk, by its digest. */
  #needing = new Map<string, CID[]>()

  constructor(components: VerifierComponents) {
    this.#components = components
  }

  /** Reports each damaged chunk once, at the end, together with the files that need it. */
  async *verify(options: VerifyOptions = {}): AsyncGenerator<VerifyEvent> {
    for await (const event of new VerifyRun(this.#components, options).run()) {
      // Last, so that its error doesn't keep the chunks from being repaired.
      if (event.type === 'summary' && options.checksMetadata)
        await this.#components.checkMetadata?.(options)
      yield event
    }
  }

  /**
   * The roots that need a chunk which an earlier read has found damaged. Reads all manifests only if there is new
   * damage to a referenced chunk.
   */
  async damagedRoots(options: AbortOptions = {}): Promise<CID[]> {
    const keys = (await this.#neededDamage(options)).map(({ digest }) => digestKey(digest))
    if (keys.some((key) => !this.#needing.has(key)))
      this.#needing = await new VerifyRun(this.#components, { ...options, quick: true }).findRoots()
    return keys.flatMap((key) => this.#needing.get(key) ?? [])
  }

  async #neededDamage(options: AbortOptions): Promise<ChunkInfo[]> {
    const { store, references } = this.#components
    const damaged: ChunkInfo[] = []
    for await (const chunk of store.damaged(options)) damaged.push(chunk)
    if (damaged.length === 0) return []
    // Without complete counts, each chunk may be needed.
    const isCounted = await references.settle(options).then(
      (unreadable) => unreadable.length === 0,
      () => false,
    )
    const isReferenced = await references.areReferenced(damaged.map(({ digest }) => digest))
    return damaged.filter((_, i) => !isCounted || isReferenced[i])
  }

  /**
   * Repairs the chunks that earlier reads have found damaged. It looks for their files among those that were stored at
   * about the same time, and among all files only if the repair fails.
   */
  async repairDamaged(options: AbortOptions = {}): Promise<VerifySummary> {
    const { references } = this.#components
    const repair = (roots: Roots) => summaryOf(this.#quickRepair(options).run(roots))
    const likely = await this.#likelyRoots(options)
    const first = await repair(likely)
    if (first.damaged === first.repaired) return first
    const tried = new Set(likely.map(({ cid }) => formatCid(cid)))
    const needing = await this.damagedRoots(options)
    if (needing.every((cid) => tried.has(formatCid(cid)))) return first
    const second = await repair(await references.keptAmong(needing))
    return {
      checked: first.checked + second.checked,
      damaged: first.repaired + second.damaged,
      repaired: first.repaired + second.repaired,
    }
  }

  /** The roots that are known to need damaged chunks, and those that are near the other damaged chunks in the log. */
  async #likelyRoots(options: AbortOptions): Promise<KeptRoot[]> {
    const { store, references } = this.#components
    const known = new Map<string, CID>()
    const steps = new Set<number>()
    for (const { digest, kind, sequence } of await this.#neededDamage(options)) {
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
   * Like {@link repairMissing} for the next roots, until they have `chunksMax` chunks together.
   *
   * @returns `last`: the value of `after` for the next call. Undefined after the last root. `followed`: the chunks of
   * these roots. One that they share counts for each of them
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
    const summary = await summaryOf(run.run(next(), { withKnownDamage: false }))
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
  /** The CID to verify; undefined for everything. */
  readonly #asked: CID | undefined
  readonly #damages = new Map<string, Damage>()
  /** The number of blocks that were found below the roots so far. */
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

  /** @param roots those to follow. @default all */
  async *run(roots?: Roots, { withKnownDamage = true } = {}): AsyncGenerator<VerifyEvent> {
    if (this.#asked !== undefined) yield* this.#checkTree(this.#asked)
    else if (withKnownDamage) yield* this.#checkStored()
    // A content that is missing completely is not in the index. Only following the kept roots
    // finds it.
    if (this.#asked === undefined || this.#damages.size > 0) await this.#followKept(roots)
    const names = await this.#namesOfRoots()
    let repaired = 0
    const repair = async (damage: Damage) => {
      if (this.#repair) await this.#refetch(damage, damage.roots)
      // A lost disk has millions of them.
      damage.failed = undefined
      return damage
    }
    for await (const damage of readAhead(this.#damages.values(), repair, REPAIRS_AT_ONCE)) {
      const { ref, reason, roots } = damage
      if (damage.repaired) repaired++
      const cid = formatCid(cidOf(ref.kind, ref.digest))
      const files = [...new Set(roots.flatMap((root) => names(root)))].slice(0, FILES_MAX)
      yield { type: 'damaged', cid, reason, repaired: damage.repaired, files }
    }
    if (this.#repair) await this.#reportLost()
    // A repaired manifest leads to chunks that could not be counted before.
    if (repaired > 0) await this.#components.references.settle(this.#options)
    yield { type: 'summary', checked: this.#checked, damaged: this.#damages.size, repaired }
  }

  /** The roots that need each damaged or missing chunk, by its digest. */
  async findRoots(): Promise<Map<string, CID[]>> {
    await this.#addKnownDamage()
    await this.#followKept()
    return new Map([...this.#damages].map(([key, { roots }]) => [key, roots.map(({ cid }) => cid)]))
  }

  /** Damage that earlier reads found. Another read may succeed. */
  async #addKnownDamage(): Promise<void> {
    const known = this.#components.store.damaged(this.#options)
    for await (const { digest, kind, reason } of known) {
      if ((await this.#check({ digest, kind })) !== undefined)
        this.#addDamage({ digest, kind }, reason)
    }
  }

  /** The cluster must not count these copies, and this node tries again to complete them. */
  async #reportLost(): Promise<void> {
    const lost = [...this.#damages.values()].filter(({ repaired }) => !repaired)
    const roots = lost.flatMap(({ roots }) => roots.filter(({ reason }) => reason === 'placed'))
    const cids = new Map(roots.map(({ cid }) => [formatCid(cid), cid]))
    if (cids.size > 0) await this.#components.onLost?.([...cids.values()], this.#options)
  }

  async *#checkStored(): AsyncGenerator<VerifyEvent> {
    const { store } = this.#components
    const total = (await store.stats(this.#options)).chunks
    await this.#addKnownDamage()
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
    yield* this.#checkEach(counted(this.#walk(await this.#rootOf(cid))), () => found)
  }

  /**
   * A content that is not kept here counts as public, as for a get: the caller has decided to ask
   * for it.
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
      if (found !== undefined) this.#addDamage(ref, found)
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

  #addDamage(ref: Ref, reason: string): Damage {
    const key = digestKey(ref.digest)
    const damage = this.#damages.get(key) ?? { ref, reason, roots: [], repaired: false }
    this.#damages.set(key, damage)
    return damage
  }

  /** Finds chunks that are missing below the kept roots, and the roots that need damaged chunks. */
  async #followKept(roots?: Roots): Promise<void> {
    let batch: { ref: Ref; root: KeptRoot }[] = []
    const look = async () => {
      const digests = batch.map(({ ref }) => ref.digest)
      const here = await this.#components.store.has(digests, this.#options)
      if (this.#isQuick) this.#checked += batch.length
      for (const [i, { ref, root }] of batch.entries()) {
        let damage = this.#damages.get(digestKey(ref.digest))
        const isMissing = !here[i] && damage === undefined && this.#asked === undefined
        if (isMissing && (await this.#isStillKept(root))) damage = this.#addDamage(ref, MISSING)
        if (damage !== undefined && damage.roots.length < FILES_MAX) damage.roots.push(root)
      }
      batch = []
    }
    for await (const root of roots ?? this.#allRoots()) {
      for await (const ref of this.#walk(root)) {
        this.followed++
        batch.push({ ref, root })
        if (batch.length >= LOOKUP_CHUNKS) await look()
      }
    }
    await look()
  }

  /** A repair fetches the missing manifests of the next roots meanwhile: the walk would wait for one after the other. */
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
   * Yields everything below a root, each digest once. Skips the children of an unreadable
   * manifest.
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

  /** A root may be released and freed after it was listed. Then nothing is missing. */
  async #isStillKept({ cid }: KeptRoot): Promise<boolean> {
    return (await this.#components.references.keptAmong([cid])).length > 0
  }

  async #children(ref: Ref, root: KeptRoot): Promise<Ref[]> {
    let bytes = await this.#readable(ref.digest)
    if (!(bytes instanceof Uint8Array) && this.#repair) {
      if (bytes === MISSING && this.#asked === undefined && !(await this.#isStillKept(root)))
        return []
      // The manifest is repaired at once, so that its children can be checked too.
      const damage = this.#addDamage(ref, bytes)
      await this.#refetch(damage, [root])
      if (damage.repaired) bytes = await this.#readable(ref.digest)
    }
    if (!(bytes instanceof Uint8Array)) return []
    try {
      // Reversed, because the stack returns the last child first. So the chunks come in the order
      // of the content.
      return [...manifestChildren(decodeManifest(bytes))].reverse()
    } catch {
      return []
    }
  }

  /** Returns why a chunk is damaged or missing, or `undefined` when it is intact. */
  async #check({ digest }: Ref): Promise<string | undefined> {
    const bytes = await this.#readable(digest)
    return bytes instanceof Uint8Array ? undefined : bytes
  }

  /** Returns the bytes, or the reason why there are none. Damaged chunks are quarantined. */
  async #readable(digest: Digest): Promise<Uint8Array | string> {
    const read = await readChunk(this.#components.store, digest, this.#options)
    if (read instanceof Uint8Array) this.#bytes += read.length
    return read ?? MISSING
  }

  /**
   * Returns the names that users know a root by: the pin's name, else its paths in the cluster,
   * else its CID.
   */
  async #namesOfRoots(): Promise<(root: KeptRoot) => string[]> {
    const { pathsOf } = this.#components
    const placed = new Map<string, CID>()
    for (const { roots } of this.#damages.values()) {
      for (const { reason, cid } of roots) if (reason === 'placed') placed.set(formatCid(cid), cid)
    }
    const paths =
      placed.size === 0 ? undefined : await pathsOf?.([...placed.values()], this.#options)
    return ({ cid, name }) => {
      const text = formatCid(cid)
      return name === '' ? (paths?.get(text) ?? [text]) : [name]
    }
  }

  /** Sets `damage.repaired` if it succeeds. */
  async #refetch(damage: Damage, roots: readonly KeptRoot[]): Promise<void> {
    const { ref } = damage
    const { refetch, store } = this.#components
    if (refetch === undefined || damage.repaired) return
    const cid = cidOf(ref.kind, ref.digest)
    const membersOnly = !(await this.#isPublic(ref, roots))
    const given = this.#asked === undefined ? [] : [this.#asked]
    const parts = [...given, ...roots.map((root) => root.cid)]
    for (const root of parts.length === 0 ? [cid] : parts.slice(0, ROOTS_MAX)) {
      const attempt = `${formatCid(root)} ${membersOnly}`
      if (damage.failed?.includes(attempt)) continue
      try {
        await refetch(cid, { ...this.#options, root, membersOnly })
        await store.barrier(this.#options)
        if ((await this.#check(ref)) === undefined) damage.repaired = true
      } catch {
        this.#options.signal?.throwIfAborted()
      }
      if (damage.repaired) return
      damage.failed = [...(damage.failed ?? []).slice(0, FILES_MAX), attempt]
    }
  }

  /** Whether peers outside of the cluster may learn the chunk's CID. */
  async #isPublic({ digest }: Ref, roots: readonly KeptRoot[]): Promise<boolean> {
    if (roots.length > 0) return roots.some((root) => root.isPublic)
    // A user asked for a content that is not kept here. A get would search for it publicly too.
    if (this.#asked !== undefined) return true
    const [isPublic = false] = await this.#components.references.arePublic([digest], {
      ...this.#options,
      waitMs: 0,
    })
    return isPublic
  }
}
