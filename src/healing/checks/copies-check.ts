/**
 * Checks that all copies exist without reading them in full, which takes only seconds.
 *
 * Each node compares its disk with what the cluster has placed on it, and fetches whatever is
 * missing. In addition, nodes that store the same files challenge each other to prove that they can
 * read random ranges of those files. A copy that fails the challenge counts as lost until its
 * holder confirms it again. The check also runs once a day in the background, where a large disk is
 * compared in thirty parts, one per day.
 */

import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  CLOCK_TOLERANCE_MS,
  type Clock,
  DAY_MS,
  DpsError,
  PacedWorker,
  type Part,
  protocolId,
  type Table,
  toDpsError,
} from '../../base/index.js'
import { formatCid, parseCid } from '../../content/index.js'
import type { StateClient } from '../../metadata/index.js'
import { type Call, CallClient, CallServer, type StreamOpener } from '../../network/index.js'
import type { Log, WorkerComponents } from '../../observability/index.js'
import type { ChunkStore, DriveLocation } from '../../store/index.js'
import type { ExtentOverview } from '../copies/overview.js'
import {
  type CheckCounts,
  decodeChallenge,
  decodeCounts,
  decodeProofs,
  decodeReadBack,
  decodeReadBackReport,
  encodeChallenge,
  encodeCounts,
  encodeProofs,
  encodeReadBack,
  encodeReadBackReport,
  type ReadBackReport,
} from './codec.js'
import { failedExtents, newAudit, prove } from './proofs.js'
import { type AskHolder, isStoredIntact, type ProofRules, proveCopies } from './read-back.js'
import { type RootPosition, repairMissing, type Verifier } from './verifier.js'

const DURABILITY_PROTOCOL = protocolId('durability')
const METHOD = { check: 'check', prove: 'prove', readBack: 'read-back' } as const

export interface CopiesCheckComponents extends WorkerComponents {
  verifier: Pick<Verifier, 'verify' | 'repairCorrupt' | 'repairNext'>
  store: Pick<ChunkStore, 'get' | 'quarantine' | 'stats'>
  metadata: StateClient
  overview: Pick<ExtentOverview, 'index'>
  members: { others(): string[]; isMember(peerId: string): boolean }
  /** Returns the physical drives of this node. */
  location(): Promise<DriveLocation>
  /** Opens streams to other nodes. Undefined if this node runs without a network. */
  streams: StreamOpener | undefined
  /** Persists the time of the last daily check and the position at which it stopped. */
  table: Pick<Table, 'get' | 'put'>
  /** Called with the number of ranges that this node has just proven to another node. */
  onProven(ranges: number): void
  clock: Pick<Clock, 'now' | 'monotonicMs'>
}

export interface NodeCheck extends CheckCounts {
  peerId: string
  /** Reason why the node could not be checked, or an empty string if it was checked. */
  error: string
  /**
   * Number of random ranges that the node was challenged to prove. `failed` is the number of
   * extents for which a proof failed.
   */
  asked: number
  failed: number
}

const RETRY_MS = 60_000
const KEY = 'daily-check'
const AFTER_KEY = 'daily-check-after'
const LOOKUPS_KEY = 'daily-check-lookups'
/**
 * Fraction of the chunk lookups expected for a full cycle that each daily check performs, subject
 * to a minimum of `DAILY_CHUNKS_MIN` lookups.
 */
const DAILY_SHARE = 1 / 30
const DAILY_CHUNKS_MIN = 100_000
/**
 * Catch-up rate for when a cycle of daily checks takes more chunk lookups than expected. Each daily
 * check performs at least this fraction of the excess lookups so far.
 */
const OVERRUN_SHARE = 1 / 5
const CHECK_TIMEOUT_MS = 10 * 60_000
const PROVE_TIMEOUT_MS = 30_000
/**
 * Maximum number of concurrent requests from one peer. The limit is low because each proof holds a
 * whole chunk in memory, and a check reads the manifests of all files.
 */
const IN_FLIGHT_PER_PEER_MAX = 4
const NO_COUNTS: CheckCounts = { checked: 0, missing: 0, repaired: 0 }

/**
 * Service that checks the cluster's copies, on demand and once a day, and serves the check, proof
 * and read-back requests of other members.
 */
export class CopiesCheck implements Part {
  readonly serviceId = 'copies-check'
  readonly #components: CopiesCheckComponents
  readonly #peerId: string
  readonly #log: Log
  readonly #server: CallServer | undefined
  readonly #client: CallClient | undefined
  readonly #worker: PacedWorker
  /**
   * True if this node has failed to prove that it has a chunk, and has not scanned for missing
   * chunks since.
   */
  #hasFailed = false
  #hasNewCorruption = false

  constructor(components: CopiesCheckComponents, { peerId }: { peerId: string }) {
    const { streams, members } = components
    this.#components = components
    this.#peerId = peerId
    const log = components.log.child({ component: 'durability', service_id: this.serviceId })
    this.#log = log
    const init = {
      protocol: DURABILITY_PROTOCOL,
      maxBodyBytes: 0,
      maxInFlightPerPeer: IN_FLIGHT_PER_PEER_MAX,
    }
    this.#client = streams && new CallClient({ streams, log }, init)
    const admit = ({ peer }: { peer: string }) => {
      if (members.isMember(peer)) return
      throw new DpsError('PERMISSION_DENIED', `peer ${peer} is not a member of this cluster`)
    }
    const handlers = {
      [METHOD.check]: async ({ signal }: Call) => {
        return { payload: encodeCounts(await this.#checkOwn({ signal })) }
      },
      [METHOD.prove]: (call: Call) => this.#prove(call),
      [METHOD.readBack]: async ({ payload, signal }: Call) => {
        const report = await this.#readBackOwn(decodeReadBack(payload), { signal })
        return { payload: encodeReadBackReport(report) }
      },
    }
    this.#server = streams && new CallServer({ streams, log }, { ...init, admit, handlers })
    this.#worker = new PacedWorker(components, (signal) => this.#daily(signal), {
      name: 'copies-check',
      retryMinMs: RETRY_MS,
      retryMaxMs: DAY_MS,
      onError: (err) => log.warn({ err }, 'the daily check of stored copies failed'),
    })
  }

  /** Starts serving requests from other members and schedules the daily check. */
  async start(): Promise<void> {
    await this.#client?.start()
    await this.#server?.start()
    this.#worker.start()
  }

  /** Stops the daily check and stops serving requests. */
  async stop(): Promise<void> {
    await this.#worker.stop()
    await this.#server?.stop()
    await this.#client?.stop()
  }

  /**
   * Checks all nodes of the cluster concurrently. A node that does not respond is reported with an
   * `error`.
   */
  async run(options: AbortOptions = {}): Promise<NodeCheck[]> {
    const others = this.#components.members.others()
    const [own, ...checks] = await Promise.all([
      this.#checkOwn(options),
      ...others.map((peerId) => this.#checkOther(peerId, options)),
    ])
    return [{ peerId: this.#peerId, error: '', asked: 0, failed: 0, ...own }, ...checks]
  }

  /**
   * Asks the holders of the given files to read back and verify their copies. Returns one result
   * per file, as described in {@link proveCopies}.
   */
  async readBack(
    files: readonly CID[],
    { allowsOneDisk, otherCopy, ...options }: AbortOptions & ProofRules,
  ): Promise<boolean[]> {
    const ask: AskHolder = async (peerId, cids) => {
      if (peerId === this.#peerId) return await this.#readBackOwn(cids, options)
      const timeoutMs = cids.length === 0 ? PROVE_TIMEOUT_MS : DAY_MS
      const call = { ...options, timeoutMs, replyBodyBytesMax: 0 }
      try {
        const request = { payload: encodeReadBack(cids) }
        const reply = await this.#client?.call(peerId, METHOD.readBack, request, call)
        return reply && decodeReadBackReport(reply.payload, cids.length)
      } catch (err) {
        options.signal?.throwIfAborted()
        this.#log.debug({ peer: peerId, err }, 'a node could not read back its copies')
        return undefined
      }
    }
    return await proveCopies(await this.#components.metadata.read(options), files, {
      ask,
      allowsOneDisk,
      otherCopy,
    })
  }

  async #readBackOwn(cids: readonly CID[], options: AbortOptions): Promise<ReadBackReport> {
    const { metadata, store, location } = this.#components
    // The read is linearizable, which guarantees that this node also has the names of the files.
    await metadata.read(options)
    const areIntact: boolean[] = []
    for (const cid of cids) areIntact.push(await isStoredIntact(store, cid, options))
    if (areIntact.includes(false)) this.repairSoon()
    return { areIntact, location: await location() }
  }

  /**
   * Schedules an immediate repair of known corruption instead of waiting for the next daily check.
   * Anything that cannot be repaired is reported as lost.
   */
  repairSoon(): void {
    this.#hasNewCorruption = true
    this.#worker.wake()
  }

  async #daily(signal: AbortSignal): Promise<number> {
    const { table, clock, members } = this.#components
    if (this.#hasFailed) {
      this.#hasFailed = false
      this.#logRepairs(await repairMissing(this.#components.verifier, { signal }))
    }
    if (this.#hasNewCorruption) {
      this.#hasNewCorruption = false
      this.#logRepairs(await this.#components.verifier.repairCorrupt({ signal }))
    }
    const stored = await table.get(KEY)
    const lastMs = stored === undefined ? clock.now() : Number(Buffer.from(stored).toString())
    const leftMs = lastMs + DAY_MS - clock.now()
    // More than a day can remain if the clock was running ahead during the last check.
    if (stored !== undefined && leftMs > 0 && leftMs <= DAY_MS + CLOCK_TOLERANCE_MS) return leftMs
    if (stored !== undefined) {
      await this.#repairPart(signal)
      for (const peerId of members.others()) {
        await this.#audit(peerId, { signal }).catch((err) => {
          signal.throwIfAborted()
          this.#log.debug({ peer: peerId, err }, 'could not request storage proofs from a node')
        })
      }
    }
    await table.put(KEY, Buffer.from(String(clock.now())))
    return DAY_MS
  }

  async #repairPart(signal: AbortSignal): Promise<void> {
    const { verifier, store, table } = this.#components
    this.#logRepairs(await verifier.repairCorrupt({ signal }))
    const words = async (key: string) =>
      Buffer.from((await table.get(key)) ?? '')
        .toString()
        .split(' ')
    const [reason, cid] = await words(AFTER_KEY)
    const after = cid === undefined ? undefined : ({ reason, cid: parseCid(cid) } as RootPosition)
    const [made = 0, ofLastCycle = 0] = (await words(LOOKUPS_KEY)).map((word) => Number(word) || 0)
    // A chunk is looked up once for every root that references it, so a file with many versions
    // needs far more lookups than there are stored chunks.
    const expected = Math.max(ofLastCycle, (await store.stats({ signal })).chunks)
    const overrun = (made - expected) * OVERRUN_SHARE
    const chunksMax = Math.max(DAILY_CHUNKS_MIN, expected * DAILY_SHARE, overrun)
    const { last, followed, ...found } = await verifier.repairNext({ after, chunksMax, signal })
    this.#logRepairs(found)
    await table.put(AFTER_KEY, Buffer.from(last ? `${last.reason} ${formatCid(last.cid)}` : ''))
    const lookups = last ? [made + followed, ofLastCycle] : [0, made + followed]
    await table.put(LOOKUPS_KEY, Buffer.from(lookups.join(' ')))
  }

  #logRepairs({ damaged: missing, repaired }: { damaged: number; repaired: number }): void {
    if (missing > 0) this.#log.warn({ missing, repaired }, 'chunks were missing on this node')
  }

  async #checkOwn(options: AbortOptions): Promise<CheckCounts> {
    const { checked, damaged, repaired } = await repairMissing(this.#components.verifier, options)
    return { checked, missing: damaged, repaired }
  }

  async #checkOther(peerId: string, options: AbortOptions): Promise<NodeCheck> {
    const node = { peerId, error: '', asked: 0, failed: 0, ...NO_COUNTS }
    try {
      const call = { ...options, timeoutMs: CHECK_TIMEOUT_MS, replyBodyBytesMax: 0 }
      // The audit must come first, because the check would repair the faults that it is meant to
      // detect.
      const proofs = await this.#audit(peerId, options)
      const { payload } = await this.#client!.call(peerId, METHOD.check, {}, call)
      return { ...node, ...decodeCounts(payload), ...proofs }
    } catch (error) {
      options.signal?.throwIfAborted()
      return { ...node, error: toDpsError(error).message }
    }
  }

  /**
   * Challenges another node to prove random ranges of the files that both nodes store, and marks
   * the extents that fail as unconfirmed.
   */
  async #audit(peerId: string, options: AbortOptions): Promise<{ asked: number; failed: number }> {
    const { store, metadata, overview } = this.#components
    const client = this.#client
    if (overview.index === undefined || client === undefined) return { asked: 0, failed: 0 }
    const nodes = [this.#peerId, peerId]
    const audit = await newAudit(store, metadata, overview.index, nodes, options)
    const asked = audit.ranges.length
    if (asked === 0) return { asked, failed: 0 }
    const call = { ...options, timeoutMs: PROVE_TIMEOUT_MS, replyBodyBytesMax: 0 }
    const request = { payload: encodeChallenge(audit) }
    const { payload } = await client.call(peerId, METHOD.prove, request, call)
    const extents = await failedExtents(store, audit, decodeProofs(payload, asked), options)
    if (extents.length > 0) {
      this.#log.warn({ peer: peerId, extents }, 'a node failed to prove that it stores its files')
      // The other node confirms these extents again once it has checked its disk.
      await metadata.execute({ type: 'unconfirmExtents', peerId, extents }, options)
    }
    return { asked, failed: extents.length }
  }

  async #prove({ payload, signal }: Call): Promise<{ payload: Uint8Array }> {
    const { store, onProven } = this.#components
    const proofs = await prove(store, decodeChallenge(payload), { signal })
    const proven = proofs.filter(({ length }) => length > 0).length
    onProven(proven)
    if (proven < proofs.length) {
      this.#hasFailed = true
      this.#worker.wake()
    }
    return { payload: encodeProofs(proofs) }
  }
}
