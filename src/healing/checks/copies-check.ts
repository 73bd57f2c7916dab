/**
 * Checks in seconds that all copies exist, without reading them.
 *
 * Each node compares its disk with what the cluster has placed there, and fetches what is missing. In addition, nodes
 * with the same files ask each other to prove that random parts of them can be read. A copy that fails counts as
 * lost until its holder has confirmed it again. All of this also runs once a day; a large disk is then compared in
 * thirty parts, one each day.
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
  verifier: Pick<Verifier, 'verify' | 'repairDamaged' | 'repairNext'>
  store: Pick<ChunkStore, 'get' | 'quarantine' | 'stats'>
  metadata: StateClient
  overview: Pick<ExtentOverview, 'index'>
  members: { others(): string[]; isMember(peerId: string): boolean }
  /** Returns the physical drives of this node. */
  location(): Promise<DriveLocation>
  /** Undefined without a network. */
  streams: StreamOpener | undefined
  /** Stores when and where the last daily check ended. */
  table: Pick<Table, 'get' | 'put'>
  /** Called with the number of ranges that this node has proven to another one. */
  onProven(ranges: number): void
  clock: Pick<Clock, 'now' | 'monotonicMs'>
}

export interface NodeCheck extends CheckCounts {
  peerId: string
  /** The reason why the node wasn't checked. Empty if it was. */
  error: string
  /** Number of random ranges that it had to prove, and of extents for which it failed. */
  asked: number
  failed: number
}

const RETRY_MS = 60_000
const KEY = 'daily-check'
const AFTER_KEY = 'daily-check-after'
const LOOKUPS_KEY = 'daily-check-lookups'
/** The daily check makes this share of the lookups that a cycle is expected to need, and at least so many. */
const DAILY_SHARE = 1 / 30
const DAILY_CHUNKS_MIN = 100_000
/** A cycle that needs more speeds up: each day, it makes this share of the lookups by which it is over. */
const OVERRUN_SHARE = 1 / 5
const CHECK_TIMEOUT_MS = 10 * 60_000
const PROVE_TIMEOUT_MS = 30_000
/** Each proof has a whole chunk in memory, and a check reads the manifests of all files. */
const IN_FLIGHT_PER_PEER_MAX = 4
const NO_COUNTS: CheckCounts = { checked: 0, missing: 0, repaired: 0 }

export class CopiesCheck implements Part {
  readonly serviceId = 'copies-check'
  readonly #components: CopiesCheckComponents
  readonly #peerId: string
  readonly #log: Log
  readonly #server: CallServer | undefined
  readonly #client: CallClient | undefined
  readonly #worker: PacedWorker
  /** True if this node couldn't prove that it has a chunk, and hasn't looked for missing ones since. */
  #hasFailed = false
  #hasNewDamage = false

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
      onError: (err) => log.warn({ err }, 'the daily check of the copies failed'),
    })
  }

  async start(): Promise<void> {
    await this.#client?.start()
    await this.#server?.start()
    this.#worker.start()
  }

  async stop(): Promise<void> {
    await this.#worker.stop()
    await this.#server?.stop()
    await this.#client?.stop()
  }

  /** Checks all nodes of the cluster at the same time. Nodes that don't answer are reported as such. */
  async run(options: AbortOptions = {}): Promise<NodeCheck[]> {
    const others = this.#components.members.others()
    const [own, ...checks] = await Promise.all([
      this.#checkOwn(options),
      ...others.map((peerId) => this.#checkOther(peerId, options)),
    ])
    return [{ peerId: this.#peerId, error: '', asked: 0, failed: 0, ...own }, ...checks]
  }

  /** Lets the holders of some files read their copies. Returns for each file what {@link proveCopies} does. */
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
        this.#log.debug({ peer: peerId, err }, 'a node could not read its copies back')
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
    // Linearizable, so that this node also has the names of the files.
    await metadata.read(options)
    const areIntact: boolean[] = []
    for (const cid of cids) areIntact.push(await isStoredIntact(store, cid, options))
    if (areIntact.includes(false)) this.repairSoon()
    return { areIntact, location: await location() }
  }

  /** Doesn't leave the known damage to the next daily check. What can't be repaired is reported as lost. */
  repairSoon(): void {
    this.#hasNewDamage = true
    this.#worker.wake()
  }

  async #daily(signal: AbortSignal): Promise<number> {
    const { table, clock, members } = this.#components
    if (this.#hasFailed) {
      this.#hasFailed = false
      this.#logRepairs(await repairMissing(this.#components.verifier, { signal }))
    }
    if (this.#hasNewDamage) {
      this.#hasNewDamage = false
      this.#logRepairs(await this.#components.verifier.repairDamaged({ signal }))
    }
    const stored = await table.get(KEY)
    const lastMs = stored === undefined ? clock.now() : Number(Buffer.from(stored).toString())
    const leftMs = lastMs + DAY_MS - clock.now()
    // More than a day is left if the clock was ahead at the last check.
    if (stored !== undefined && leftMs > 0 && leftMs <= DAY_MS + CLOCK_TOLERANCE_MS) return leftMs
    if (stored !== undefined) {
      await this.#repairPart(signal)
      for (const peerId of members.others()) {
        await this.#audit(peerId, { signal }).catch((err) => {
          signal.throwIfAborted()
          this.#log.debug({ peer: peerId, err }, 'a node could not be asked for proofs')
        })
      }
    }
    await table.put(KEY, Buffer.from(String(clock.now())))
    return DAY_MS
  }

  async #repairPart(signal: AbortSignal): Promise<void> {
    const { verifier, store, table } = this.#components
    this.#logRepairs(await verifier.repairDamaged({ signal }))
    const words = async (key: string) =>
      Buffer.from((await table.get(key)) ?? '')
        .toString()
        .split(' ')
    const [reason, cid] = await words(AFTER_KEY)
    const after = cid === undefined ? undefined : ({ reason, cid: parseCid(cid) } as RootPosition)
    const [made = 0, ofLastCycle = 0] = (await words(LOOKUPS_KEY)).map((word) => Number(word) || 0)
    // A chunk is looked up once for each root that has it, so versions of a file need far more than are stored.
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
      // First, because a check repairs what the proofs would find.
      const proofs = await this.#audit(peerId, options)
      const { payload } = await this.#client!.call(peerId, METHOD.check, {}, call)
      return { ...node, ...decodeCounts(payload), ...proofs }
    } catch (error) {
      options.signal?.throwIfAborted()
      return { ...node, error: toDpsError(error).message }
    }
  }

  /** Asks another node to prove random parts of the files that both nodes have. */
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
      this.#log.warn({ peer: peerId, extents }, 'a node could not prove that it has its files')
      // It confirms them again after it has looked at its disk.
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
