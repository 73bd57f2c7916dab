/** Finds out which peers keep a copy of a publication, and which would store one. */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, Deadline, DpsError, Limit, toDpsError } from '../../base/index.js'
import {
  type DirectoryEntry,
  digestOf,
  directoryEntries,
  fileChunks,
  kindOf,
  type LoadManifest,
  openRoot,
} from '../../content/index.js'
import type { Reputation } from '../../exchange/index.js'
import {
  type Challenge,
  type ChunkRange,
  decodeProofs,
  newChallenge,
  prove,
  randomRange,
  wrongProofs,
} from '../../healing/index.js'
import type { CallClient, Discovery, Host } from '../../network/index.js'
import type { ChunkStore } from '../../store/index.js'
import { storedBlocks } from '../stored-blocks.js'
import type { ChosenPeers } from './chosen-peers.js'
import {
  CHALLENGE_RANGES,
  type CopyAnswer,
  type CopyOrder,
  decodeAnswer,
  encodeCheck,
} from './codec.js'
import { keyOf } from './order-book.js'
import type { PeerFinding } from './plan.js'

export const COPIES_PROTOCOL = '/dps/copies/1.0.0'
export const METHOD = { checkCopy: 'check-copy' } as const

/** Maximum number of connected peers, and also of providers, that one search adds. */
const SEARCHED_MAX = 128
const SEARCH_MS = 2_000
const CHECKS_AT_ONCE = 32
const CHECK_TIMEOUT_MS = 15_000
/** Latency assumed for a peer whose latency has not been measured. */
const UNKNOWN_MS = 1e6
/** The errors of a peer that has received a withdrawal and keeps no copy. */
const FINAL_CODES = ['PERMISSION_DENIED', 'FAILED_PRECONDITION']

export interface SurveyComponents {
  store: Pick<ChunkStore, 'get' | 'quarantine'>
  host: Pick<Host, 'peerId' | 'peers' | 'learn' | 'refuseOldPeer'>
  discovery: Pick<Discovery, 'findProviders'>
  calls: Pick<CallClient, 'call'>
  chosen: Pick<ChosenPeers, 'includes'>
  reputation: Pick<Reputation, 'recordOf' | 'failed' | 'trusted'>
}

export interface SurveyedPeer extends PeerFinding, Pick<CopyAnswer, 'witnessed'> {
  /** Why it is unusable. */
  error?: DpsError
  /** Monotonic time of the check, if it has proven a copy. */
  checkedMs?: number
}

/**
 * One round of checks for one order. This node must have the content, to verify the proofs.
 *
 * A check reveals the CID, so it goes only to the publisher, the known holders and the chosen peers.
 */
export class CopySurvey {
  /** The newest order that any peer has shown. */
  order: CopyOrder
  /** The number of copies that have never been made, which each check passes on. */
  firstCopies = 0
  /** Whether the search for providers has timed out. */
  isDhtSlow = false
  /** The peers that {@link showOrder} has reached, and that still serve the content. */
  readonly serving = new Set<string>()
  readonly #components: SurveyComponents
  readonly #signal: AbortSignal
  readonly #knownHolders: ReadonlySet<string>
  readonly #findings = new Map<string, SurveyedPeer>()
  readonly #asked = new Set<string>()
  readonly #limit = new Limit(CHECKS_AT_ONCE)
  #ranges: Promise<ChunkRange[]> | undefined

  /** @param knownHolders the peers that have had a copy before, or have shown the order */
  constructor(
    components: SurveyComponents,
    order: CopyOrder,
    { knownHolders, signal }: Required<AbortOptions> & { knownHolders: Iterable<string> },
  ) {
    this.#components = components
    this.order = order
    this.#knownHolders = new Set(knownHolders)
    this.#signal = signal
  }

  /** The peers that have been checked so far. */
  get peers(): SurveyedPeer[] {
    return [...this.#findings.values()]
  }

  /** The ids of those that have proven a copy. */
  get holders(): string[] {
    return this.peers.flatMap(({ peerId, state }) => (state === 'holds' ? peerId : []))
  }

  /** Checks the publisher, the known holders, and these other peers. */
  async checkKnown(others: Iterable<string> = []): Promise<void> {
    await this.#checkNew([this.order.publisher, ...this.#knownHolders, ...others])
  }

  /**
   * Checks without a challenge whether a peer has a copy or would store one.
   *
   * @throws the peer's refusal
   */
  async requireWilling(peerId: string): Promise<void> {
    await this.#call(peerId, newChallenge([]))
  }

  /**
   * Also checks the chosen peers that are connected or announce the content.
   *
   * @param options.usesDht whether to look for the latter
   */
  async search({ usesDht = true } = {}): Promise<void> {
    if (this.#components.host.peers().length === 0) return
    await Promise.all([
      this.#checkNew(this.nearest()),
      usesDht && this.#providers().then((providers) => this.#checkNew(providers)),
    ])
  }

  /**
   * Checks one peer, even if it has been checked before.
   *
   * @param options.hasCopied whether it has just reported that it stored a copy
   */
  async check(peerId: string, { hasCopied = false } = {}): Promise<SurveyedPeer> {
    const { host, reputation } = this.#components
    this.#ranges ??= this.#sample()
    // Each peer gets its own nonce, so that it can't pass on another peer's proofs.
    const challenge = newChallenge(await this.#ranges)
    const mayHold = hasCopied || this.#knownHolders.has(peerId)
    const found = await this.#ask(peerId, challenge).catch((error) => {
      this.#signal.throwIfAborted()
      if (mayHold) reputation.failed(peerId)
      return { state: 'unusable' as const, error: toDpsError(error) }
    })
    const { latencyMs = UNKNOWN_MS } = host.peers().find((peer) => peer.peerId === peerId) ?? {}
    const { reliability = 1 } = reputation.recordOf(peerId) ?? {}
    const finding = { peerId, freeBytes: 0, reliability, latencyMs, ...found }
    this.#findings.set(peerId, finding)
    return finding
  }

  /**
   * Exchanges orders with peers without a challenge, which needs no content.
   *
   * @param peerIds the peers to ask. The default is the publisher and {@link nearest}
   * @returns the peers that have received the order
   */
  async showOrder(peerIds = [this.order.publisher, ...this.nearest()]): Promise<string[]> {
    const reached: string[] = []
    const show = async (peerId: string) => {
      const code = await this.#call(peerId, newChallenge([])).then(
        (answer) => {
          if (answer.state === 'holds') this.serving.add(peerId)
          return undefined
        },
        (error) => toDpsError(error).code,
      )
      if (code === undefined || FINAL_CODES.includes(code)) reached.push(peerId)
    }
    const shown = [...new Set(peerIds)].filter((id) => this.mayAsk(id))
    await Promise.all(shown.map((id) => this.#limit.run(() => show(id))))
    return reached
  }

  /** Checks whether a connected peer runs a version that is too old to act on a withdrawal. */
  isOutdated(peerId: string): Promise<boolean> {
    return this.#components.host.refuseOldPeer(peerId, { signal: this.#signal }).then(
      () => false,
      (error) => toDpsError(error).reason === 'PROGRAM_TOO_OLD',
    )
  }

  /** Checks whether a peer may be shown the order. */
  mayAsk(peerId: string): boolean {
    const { order } = this
    const isKnown = peerId === order.publisher || this.#knownHolders.has(peerId)
    return isKnown || this.#components.chosen.includes(order, peerId)
  }

  /** Returns the connected peers that may be shown the order, with the lowest latency first. */
  nearest(): string[] {
    return this.#components.host
      .peers()
      .filter(({ peerId }) => this.mayAsk(peerId))
      .sort((a, b) => (a.latencyMs ?? UNKNOWN_MS) - (b.latencyMs ?? UNKNOWN_MS))
      .slice(0, SEARCHED_MAX)
      .map(({ peerId }) => peerId)
  }

  /** Sends a check, and takes note of a newer order. */
  async #call(peerId: string, challenge: Challenge): Promise<CopyAnswer> {
    if (!this.mayAsk(peerId))
      throw new DpsError('PERMISSION_DENIED', 'the publisher has not chosen this peer')
    const call = { signal: this.#signal, timeoutMs: CHECK_TIMEOUT_MS, replyBodyBytesMax: 0 }
    const request = { payload: encodeCheck(this.order, challenge, this.firstCopies) }
    const reply = await this.#components.calls.call(peerId, METHOD.checkCopy, request, call)
    const answer = decodeAnswer(reply.payload)
    const { order } = answer
    // The publisher may have ordered the same CID under other labels too.
    if (order && keyOf(order) === keyOf(this.order) && order.sequence > this.order.sequence)
      this.order = order
    return answer
  }

  async #checkNew(peerIds: readonly string[]): Promise<void> {
    const { peerId: self } = this.#components.host
    const fresh = [...new Set(peerIds)].filter(
      (id) => id !== self && !this.#asked.has(id) && this.mayAsk(id),
    )
    for (const id of fresh) this.#asked.add(id)
    await Promise.all(fresh.map((id) => this.#limit.run(() => this.check(id))))
  }

  async #providers(): Promise<string[]> {
    const { host, discovery } = this.#components
    const deadline = new Deadline(SEARCH_MS, { signal: this.#signal })
    const { signal } = deadline
    const found: string[] = []
    try {
      for await (const { peerId, addrs } of discovery.findProviders(this.order.cid, { signal })) {
        if (peerId === host.peerId || !this.mayAsk(peerId)) continue
        await host.learn(peerId, addrs)
        if (found.push(peerId) === SEARCHED_MAX) break
      }
    } catch {
      // The connected peers and the providers found so far will do.
    } finally {
      this.isDhtSlow = signal.aborted
      deadline.clear()
    }
    return found
  }

  async #ask(
    peerId: string,
    challenge: Challenge,
  ): Promise<Pick<PeerFinding, 'state'> & Partial<SurveyedPeer>> {
    const { store, host, reputation } = this.#components
    const checkedMs = performance.now()
    // The version is known only once the call has connected. The refusal replaces any outcome.
    const answer = await this.#call(peerId, challenge).finally(() =>
      host.refuseOldPeer(peerId, { signal: this.#signal }),
    )
    const { state, proofs, freeBytes = 0, witnessed = [] } = answer
    if (state !== 'holds' && !reputation.trusted(peerId))
      throw new DpsError('DATA_LOSS', 'the peer has recently sent corrupt data')
    if (state !== 'holds') return { state, freeBytes }
    const own = await prove(store, challenge, { signal: this.#signal })
    const theirs = decodeProofs(proofs!, own.length)
    // At least one range must have been compared.
    if (wrongProofs(own, theirs).includes(true) || own.every(({ length }) => length === 0))
      throw new DpsError('DATA_LOSS', 'the peer could not prove that it has the copy')
    return { state, witnessed, checkedMs }
  }

  /** Picks a range of the root block, and ranges of chunks at random offsets of the content. */
  async #sample(): Promise<ChunkRange[]> {
    const { cid } = this.order
    const load = storedBlocks(this.#components.store)
    const options = { signal: this.#signal }
    const ranges = [randomRange({ digest: digestOf(cid), sizeBytes: (await load(cid)).length })]
    const { kind, sizeBytes } = await openRoot(cid, load, options)
    while (sizeBytes > 0 && ranges.length < CHALLENGE_RANGES) {
      const offset = Math.floor(Math.random() * sizeBytes)
      ranges.push(randomRange(await chunkAt({ cid, kind, sizeBytes }, offset, load)))
    }
    return ranges
  }
}

/** Returns the chunk at an offset. The files of a folder count as concatenated in name order. */
async function chunkAt(
  { cid, kind, sizeBytes }: { cid: CID; kind: DirectoryEntry['kind']; sizeBytes: number },
  offset: number,
  load: LoadManifest,
): Promise<{ digest: Uint8Array; sizeBytes: number }> {
  if (kindOf(cid) === 'chunk') return { digest: digestOf(cid), sizeBytes }
  if (kind === 'file') for await (const chunk of fileChunks(cid, load, { offset })) return chunk
  let left = offset
  for await (const entry of directoryEntries(cid, load)) {
    if (entry.kind !== 'symlink' && left < entry.sizeBytes) return await chunkAt(entry, left, load)
    left -= entry.sizeBytes
  }
  throw new DpsError('DATA_LOSS', 'a folder is smaller than its manifest says')
}
