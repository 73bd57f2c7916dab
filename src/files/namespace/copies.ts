/**
 * Sends the chunks of a put to the other nodes that will hold them, while the put reads on.
 *
 * A holder that fails, or that is much slower than the others, is left behind. The put sends it no more
 * chunks of the current files, and commits them with this holder as pending. The holder then fetches the rest
 * by itself. So no holder can fail a put, and only holders that are needed for `copiesMin` can slow it. If fewer than
 * `copiesMin` nodes have a file at its end, other nodes get it before the commit.
 */
import type { CID } from 'multiformats/cid'
import { type Clock, copyOf, freeMemory, Limit, raceSignal } from '../../base/index.js'
import type { Unsynced } from '../../exchange/index.js'
import { EXTENT_BYTES, type PlacedHolder } from '../../metadata/index.js'
import type { Log } from '../../observability/index.js'
import type { ChunkStore, NewChunk } from '../../store/index.js'
import { Backlog } from '../backlog.js'
import type { ByteWindow } from '../byte-window.js'
import type { ChunkSink } from '../ingest.js'
import type { FilesNetwork } from '../network.js'
import type { ChosenHolder, HolderChoice, HolderGroup } from './holder-choice.js'
import { HolderLink } from './holder-link.js'
import type { WantedCopies } from './policies.js'
import { sendStored } from './stored-copies.js'

/**
 * Slow holders may delay a put by this time, and by a tenth of its duration, before they are left
 * behind.
 */
const PATIENCE_MS = 250
const PATIENCE_SHARE = 0.1
/** The same for a put that has filled the window. A holder may pause for this long while its disk takes earlier files. */
const LARGE_PATIENCE_MS = 1000
/** Interval at which the put checks whether a slow holder delays it. */
const TICK_MS = 50
/** Beyond this part of a file, holders sync their disks once at its end instead of after each message. */
const SYNCED_BYTES_MAX = 4 * 1024 * 1024
/** Files that are sent to a spare node at the same time. Each one keeps up to 4 MiB in memory. */
const REPEATED_AT_ONCE = 8

export interface CopiesComponents {
  /** The cluster's time, for the times of new files. @default this machine's */
  clock?: Pick<Clock, 'now'>
  holderChoice: Pick<
    HolderChoice,
    'next' | 'spare' | 'avoid' | 'isGood' | 'isOnline' | 'onlineCounter'
  >
  network: Pick<FilesNetwork, 'store' | 'sync' | 'membersWith'>
  store: Pick<ChunkStore, 'get'>
  /** Limits the memory for chunks that all puts together are sending to holders. */
  window: ByteWindow
  log: Log
}

export interface CopiesInit {
  /** Peer id of this node, which also stores every file. */
  peerId: string
  /** The name of the upload's lease on the holders. */
  lease: string
  /** The copy on this node counts, unless it is a part-time node or a witness. */
  wanted: WantedCopies
  signal: AbortSignal
}

interface FileCopiesInit extends Pick<HolderGroup, 'isSelfCounted' | 'copiesOfLarge'> {
  onBytes(bytes: number): void
}

interface SpareCopy {
  link: HolderLink
  isComplete: boolean
}

/** The copies of one put. Call `close` at its end. */
export class Copies {
  readonly #components: CopiesComponents
  readonly #init: CopiesInit
  readonly #links = new Map<string, HolderLink>()
  /** Files whose copies the put is waiting for. */
  readonly #ending = new Set<FileCopies>()
  readonly #repeated = new Limit(REPEATED_AT_ONCE)
  /** Number of callers that wait for room in the window. */
  #waitingForRoom = 0
  #isLarge = false
  readonly #startedMs = performance.now()
  #timer: NodeJS.Timeout | undefined
  #hurriedAtMs: number | undefined

  constructor(components: CopiesComponents, init: CopiesInit) {
    this.#components = components
    this.#init = init
  }

  /**
   * Begins a file.
   *
   * @param having peer ids of nodes that have most of its chunks already. They are preferred if they may get new files
   * @param options.isPatch a patch is never erasure coded, so it gets all copies however large it is
   */
  begin(having: readonly string[] = [], { isPatch = false } = {}): FileCopies {
    const { holderChoice } = this.#components
    const group = holderChoice.next(this.#init.wanted)
    const near = having.filter((peerId) => holderChoice.isGood(peerId))
    const { isSelfCounted, add } = group
    const copiesOfLarge = isPatch ? this.#init.wanted.copies : group.copiesOfLarge
    const others = group.holders.filter(({ peerId }) => !near.includes(peerId))
    const preferred = near.map((peerId) => ({ peerId, isUsed: true }))
    const holders = [...preferred, ...others].slice(0, group.holders.length)
    return this.#copiesAt(holders, { isSelfCounted, copiesOfLarge, onBytes: add })
  }

  /** Begins a file of which this node has only a part. It gets these holders, and no others. */
  beginElsewhere(peerIds: readonly string[]): FileCopies {
    const { holderChoice } = this.#components
    const holders = peerIds
      .map((peerId) => ({ peerId, isUsed: holderChoice.isOnline(peerId) }))
      .sort((a, b) => Number(b.isUsed) - Number(a.isUsed))
      .slice(0, this.#init.wanted.copies)
    return this.#copiesAt(holders, {
      isSelfCounted: false,
      copiesOfLarge: holders.length,
      onBytes: () => {},
    })
  }

  #copiesAt(holders: readonly ChosenHolder[], init: FileCopiesInit): FileCopies {
    const links = holders.map((holder) => this.#linkTo(holder))
    if (links.length > 0) this.#timer ??= setInterval(() => this.#tick(), TICK_MS).unref()
    return new FileCopies(this, links, { ...this.#init, ...init })
  }

  #linkTo({ peerId, isUsed }: ChosenHolder): HolderLink {
    const known = this.#links.get(peerId)
    if (isUsed && known?.isBehind === false) return known
    const link = new HolderLink(this.#components, this.#init, peerId)
    if (isUsed) this.#links.set(peerId, link)
    else link.leaveBehind()
    return link
  }

  /**
   * Sends stored files to one more node.
   *
   * @param except peer ids of nodes that have them or were tried
   * @returns undefined if no other node can take them
   */
  sendToSpare(cids: readonly CID[], except: readonly string[]): Promise<SpareCopy | undefined> {
    return this.#repeated.run(async () => {
      const { signal } = this.#init
      const failed = [...this.#links.values()].filter(({ failure }) => failure !== undefined)
      const peerId = this.#components.holderChoice.spare([
        ...except,
        ...failed.map((link) => link.peerId),
      ])
      if (peerId === undefined) return undefined
      const link = this.#linkTo({ peerId, isUsed: true })
      const init = { isSelfCounted: false, copiesOfLarge: 1, onBytes: () => {} }
      const copy = new FileCopies(this, [link], { ...this.#init, ...init })
      // The members aren't asked what they have, because the one that has failed may not answer.
      const network = { membersWith: async (blocks: readonly CID[]) => blocks.map(() => []) }
      for (const cid of cids)
        await sendStored(cid, { ...this.#components, network }, copy, { signal })
      await copy.end()
      return { link, isComplete: copy.copies === 1 }
    })
  }

  /** Waits until the window has room for these bytes. Returns undefined if the put was cancelled. */
  async room(bytes: number): Promise<(() => void) | undefined> {
    const { signal } = this.#init
    this.#waitingForRoom++
    try {
      return await this.#components.window.acquire(bytes, { signal })
    } catch {
      return undefined
    } finally {
      this.#waitingForRoom--
    }
  }

  /** Resolves when the work is done, and counts the time for which `file` waits for slow holders. */
  async ending(file: FileCopies, work: Promise<unknown>): Promise<void> {
    this.#ending.add(file)
    await work
    this.#ending.delete(file)
  }

  close(): void {
    clearInterval(this.#timer)
    for (const link of this.#links.values()) link.leaveBehind()
  }

  /**
   * Call this after the last chunk if somebody waits for the end. However long the put has taken, slow holders may then
   * delay it only for a moment.
   */
  hurry(): void {
    this.#hurriedAtMs = performance.now()
  }

  #tick(): void {
    const nowMs = performance.now()
    this.#isLarge ||= this.#waitingForRoom > 0
    const leastMs = this.#isLarge ? LARGE_PATIENCE_MS : PATIENCE_MS
    const patienceMs = leastMs + PATIENCE_SHARE * (nowMs - this.#startedMs)
    const isLate = nowMs - (this.#hurriedAtMs ?? nowMs) > PATIENCE_MS
    for (const link of this.#delaying()) {
      link.delayMs += TICK_MS
      if (link.delayMs <= patienceMs) {
        if (isLate) link.leaveBehind()
        continue
      }
      const { peerId, delayMs } = link
      this.#components.log.info({ peer: peerId, delay_ms: delayMs }, 'a holder is too slow')
      link.leaveBehind()
      this.#components.holderChoice.avoid(peerId)
    }
  }

  /** Returns the holders that delay the put, although it could continue without them. */
  #delaying(): Set<HolderLink> {
    const { copiesMin } = this.#init.wanted
    const delaying = new Set<HolderLink>()
    for (const file of this.#ending) {
      const waiting = file.waiting()
      if (file.copies >= copiesMin) for (const link of waiting) delaying.add(link)
    }
    if (this.#waitingForRoom > 0) {
      const links = [...this.#links.values()]
        .filter(({ isBehind }) => !isBehind)
        .sort((a, b) => a.waitingBytes - b.waitingBytes)
      const needed = links[Math.max(0, copiesMin - 2)]?.waitingBytes ?? 0
      const lagBytes = this.#components.window.sizeBytes / 2
      for (const link of links) if (link.waitingBytes > needed + lagBytes) delaying.add(link)
    }
    return delaying
  }
}

/** The copies of one file. */
export class FileCopies implements ChunkSink {
  readonly #put: Copies
  #links: readonly HolderLink[]
  /** The number of holders besides this node if the file has several extents. */
  readonly #holdersOfLarge: number
  readonly #peerId: string
  readonly #isSelfCounted: boolean
  readonly #onBytes: (bytes: number) => void
  /** Number of messages for each holder that it has not answered yet. */
  readonly #waiting = new Map<HolderLink, number>()
  /** Holders that lack a part of the file. */
  readonly #lacking = new Set<HolderLink>()
  readonly #sending = new Set<Promise<void>>()
  /**
   * Holders that must sync their disks at the end. This includes those that got no message, because their chunks may be
   * from another put that has not ended.
   */
  readonly #unsynced: Map<HolderLink, Unsynced>
  #addedBytes = 0
  /** The same without manifests. */
  #sizeBytes = 0
  /** Chunks that are still on their way to nodes that the put waits for. */
  readonly #backlog = new Backlog()
  /** The number of holders that must have the file besides this node. */
  readonly #needed: number
  readonly #signal: AbortSignal
  #isSkipped = false

  constructor(
    put: Copies,
    links: readonly HolderLink[],
    {
      peerId,
      wanted,
      signal,
      isSelfCounted,
      copiesOfLarge,
      onBytes,
    }: Pick<CopiesInit, 'peerId' | 'wanted' | 'signal'> & FileCopiesInit,
  ) {
    this.#put = put
    this.#links = links
    this.#peerId = peerId
    this.#isSelfCounted = isSelfCounted
    this.#needed = wanted.copiesMin - (isSelfCounted ? 1 : 0)
    this.#holdersOfLarge = copiesOfLarge - (isSelfCounted ? 1 : 0)
    this.#signal = signal
    this.#onBytes = onBytes
    this.#unsynced = new Map(links.map((link) => [link, nothingYet()]))
    for (const link of links) if (link.isBehind) this.#lacking.add(link)
  }

  /** The number of copies that count and are complete so far. */
  get copies(): number {
    const complete = this.#links.filter((link) => {
      return !this.#waiting.has(link) && !this.#lacking.has(link)
    })
    return complete.length + (this.#isSelfCounted ? 1 : 0)
  }

  /** The reason why there are fewer copies than wanted. */
  get problem(): string {
    const { peerId, failure } = this.#links.find((link) => link.failure !== undefined) ?? {}
    return failure === undefined ? 'no other node can take files' : `${peerId}: ${failure}`
  }

  /** The holders that are not done yet. */
  waiting(): Iterable<HolderLink> {
    return this.#waiting.keys()
  }

  /**
   * Sends chunks to all holders. Resolves as soon as the caller may go on and reuse the bytes. Never
   * rejects.
   *
   * @param having for each chunk, the peer ids of nodes that have it already
   */
  async add(chunks: readonly NewChunk[], having: readonly string[][] = []): Promise<void> {
    const bytes = chunks.reduce((sum, chunk) => sum + chunk.bytes.byteLength, 0)
    this.#onBytes(bytes)
    this.#addedBytes += bytes
    for (const chunk of chunks) if (chunk.kind === 'chunk') this.#sizeBytes += chunk.bytes.length
    if (this.#sizeBytes > EXTENT_BYTES) this.#dropFurtherHolders()
    const links = this.#links.filter((link) => !this.#lacking.has(link))
    const isLarge = this.#addedBytes > SYNCED_BYTES_MAX
    if (links.length === 0) return
    const release = await this.#put.room(bytes)
    if (release === undefined) return
    const own = chunks.map(withOwnBytes)
    const send = (link: HolderLink) => {
      const lacking = own.filter((_, i) => !having[i]?.includes(link.peerId))
      if (lacking.length === 0) return Promise.resolve(true)
      const unsynced = isLarge ? (this.#unsynced.get(link) ?? nothingYet()) : undefined
      if (unsynced === undefined) this.#unsynced.delete(link)
      else this.#unsynced.set(link, unsynced)
      return this.#waitFor(link, link.store(lacking, bytes, unsynced))
    }
    const answers = links.map(send)
    const sending: Promise<void> = Promise.all(answers)
      .then((areStored) => {
        release()
        // A holder that was left behind may still get the rest of a message.
        if (areStored.includes(false)) return
        for (const [i, chunk] of own.entries()) if (chunk !== chunks[i]) freeMemory(chunk.bytes)
      })
      .finally(() => this.#sending.delete(sending))
    this.#sending.add(sending)
    this.#backlog.add(enough(answers, this.#needed))
    // A put that was cancelled doesn't wait for holders that no longer answer.
    await raceSignal(this.#backlog.room(), this.#signal).catch(() => {})
  }

  /** For a file that its first holders have mostly. Otherwise a further holder would get 64 MiB of it before it is dropped. */
  expect(sizeBytes: number): void {
    if (sizeBytes > EXTENT_BYTES) this.#dropFurtherHolders()
  }

  /** Keeps the holders that have got everything so far. */
  #dropFurtherHolders(): void {
    if (this.#links.length <= this.#holdersOfLarge) return
    const isLacking = (link: HolderLink) => Number(this.#lacking.has(link))
    const links = [...this.#links].sort((a, b) => isLacking(a) - isLacking(b))
    for (const link of links.splice(this.#holdersOfLarge)) this.#lacking.add(link)
    this.#links = links
  }

  /** Whether a holder lacks a chunk that these nodes have. */
  isNeeded(having: readonly string[]): boolean {
    return this.#links.some((link) => !this.#lacking.has(link) && !having.includes(link.peerId))
  }

  /** Sends nothing, because the cluster has the file already. */
  skip(): void {
    this.#isSkipped = true
    for (const link of this.#links) this.#lacking.add(link)
  }

  async #waitFor(link: HolderLink, answer: Promise<boolean>): Promise<boolean> {
    this.#waiting.set(link, (this.#waiting.get(link) ?? 0) + 1)
    const isStored = await answer
    if (!isStored) this.#lacking.add(link)
    const left = this.#waiting.get(link)! - 1
    if (left > 0) this.#waiting.set(link, left)
    else this.#waiting.delete(link)
    return isStored
  }

  /**
   * Waits until all holders that were not left behind have all chunks of the file on their disks.
   * Returns all holders of the file, beginning with this node. If its copy doesn't count, it is only a holder while no
   * other node has the file.
   *
   * @param cids the sent contents of which this node has all chunks. Spare nodes get them if too many holders have failed
   */
  async end(cids: readonly CID[] = []): Promise<PlacedHolder[]> {
    const syncs = [...this.#unsynced]
      .filter(([link]) => !this.#lacking.has(link))
      .map(([link, unsynced]) => this.#waitFor(link, link.sync(unsynced)))
    await this.#put.ending(this, Promise.all([...this.#sending, ...syncs]))
    if (cids.length > 0 && !this.#isSkipped) await this.#replaceFailed(cids)
    const others = this.#links.map((link): PlacedHolder => {
      return { peerId: link.peerId, state: this.#lacking.has(link) ? 'pending' : 'confirmed' }
    })
    const isNeeded = this.#isSelfCounted || others.every(({ state }) => state === 'pending')
    return isNeeded ? [{ peerId: this.#peerId, state: 'confirmed' }, ...others] : others
  }

  async #replaceFailed(cids: readonly CID[]): Promise<void> {
    const complete = () => this.#links.filter((link) => !this.#lacking.has(link))
    const tried = complete().map(({ peerId }) => peerId)
    while (complete().length < Math.min(this.#needed, this.#links.length)) {
      const spare = await this.#put.sendToSpare(cids, tried)
      if (spare === undefined) return
      const { link, isComplete } = spare
      tried.push(link.peerId)
      if (!isComplete) continue
      const replaced =
        this.#links.find(({ peerId }) => peerId === link.peerId) ??
        this.#links.find((each) => this.#lacking.has(each))
      this.#lacking.delete(link)
      this.#links = this.#links.map((each) => (each === replaced ? link : each))
    }
  }
}

function nothingYet(): Unsynced {
  return { runIds: new Set() }
}

/** Resolves when this number of answers are true, or when there are no further answers. */
function enough(answers: readonly Promise<boolean>[], needed: number): Promise<void> {
  return new Promise((resolve) => {
    let missing = needed
    const count = (isStored: boolean) => {
      if (isStored && --missing <= 0) resolve()
    }
    Promise.all(answers.map((answer) => answer.then(count))).then(() => resolve())
    if (missing <= 0) resolve()
  })
}

/** Copies the bytes, because the caller reuses its shared memory. */
function withOwnBytes(chunk: NewChunk): NewChunk {
  if (!(chunk.bytes.buffer instanceof SharedArrayBuffer)) return chunk
  return { ...chunk, bytes: copyOf(chunk.bytes) }
}
