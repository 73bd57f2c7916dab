/** Copy keepers on real hosts and memory stores. Content moves directly between the stores. */
import { createHash, randomBytes } from 'node:crypto'
import { join } from 'node:path'
import type { CID } from 'multiformats/cid'
import { DpsError, HOUR_MS, joinLabel, type Table } from '../../src/base/index.js'
import { digestOf, HashPool, parseCid } from '../../src/content/index.js'
import { type ChunkClient, Reputation } from '../../src/exchange/index.js'
import { KnownFiles } from '../../src/ingest/index.js'
import { loadIdentity } from '../../src/network/host/identity.js'
import { silentLog as log } from '../../src/observability/index.js'
import { type CopyOrder, decodeOrder } from '../../src/publishing/copies/codec.js'
import type { NameResolver } from '../../src/publishing/copies/name-resolver.js'
import {
  CopyKeeper,
  type CopyKeeperComponents,
  FilesService,
  PinIntegrity,
} from '../../src/publishing/index.js'
import { type FilesNetwork, offlineNetwork } from '../../src/read/index.js'
import { openMeta, References } from '../../src/store/index.js'
import { startHost } from '../network/host-support.js'
import { collect, pieces, summaryOf } from '../support/files.js'
import { MemoryChunkStore } from '../support/memory-chunk-store.js'
import { cleanUp } from '../support/temp.js'

export type KeeperPeer = Awaited<ReturnType<KeeperSwarm['add']>>

/** Peers that share one clock. None is connected until a test connects it. */
export class KeeperSwarm {
  /** Added to the system time. */
  aheadMs = 0
  /** Another jump of the clock that has not been confirmed. */
  unconfirmedMs = 0
  readonly #keepers = new Map<string, { keeper: CopyKeeper; files: FilesService }>()
  readonly #stores: MemoryChunkStore[] = []
  readonly #graceMs: number

  constructor(graceMs = 6 * HOUR_MS) {
    this.#graceMs = graceMs
  }

  /** Starts a peer that keeps copies for these publishers, and that they have chosen. */
  async add(...allowed: { peerId: string; friends: Set<string> }[]) {
    const { host, dir, addr, discovery, stop: stopHost } = await startHost()
    const { peerId } = host
    const { privateKey } = await loadIdentity(join(dir, 'identity.key'))
    const clock = {
      now: () => Date.now() + this.aheadMs + this.unconfirmedMs,
      confirmedNow: () => Date.now() + this.aheadMs,
      monotonicMs: () => performance.now(),
    }
    const meta = await openMeta(join(dir, 'references'))
    const store = new MemoryChunkStore()
    this.#stores.push(store)
    const references = new References({ meta, store, clock }, { serves: true })
    await references.start()
    const hashes = new HashPool()
    const known = new KnownFiles({ meta, store })
    const network = this.#network()
    const files = new FilesService({ store, references, known, hashes, network, peerId })
    const disks = { version: 'disk', quarantinedCount: 0, onChange: () => () => {} }
    const integrity = new PinIntegrity(
      {
        ...{ store, references, disks, log },
        table: meta.sublevel<string, Uint8Array>('pin-check', { valueEncoding: 'view' }),
        complete: (cid, options) => files.complete(cid, options),
      },
      { isOffline: false },
    )
    await integrity.start()
    const allow = new Set(allowed.map(({ peerId }) => peerId))
    const friends = new Set<string>()
    for (const publisher of allowed) publisher.friends.add(peerId)
    const sign = (bytes: Uint8Array) => privateKey.sign(bytes)
    const replicate: ChunkClient['replicate'] = (to, cid, _, { order, signal }) => {
      const other = this.#keepers.get(to)!
      return other.keeper.store({ cid, by: peerId, order, signal: signal! }, (pin) =>
        other.files.keepFrom(peerId, cid, pin),
      )
    }
    const resolver: Pick<NameResolver, 'resolve'> = {
      resolve: async (name, options) => {
        const order = this.#keepers.get(name.publisher)?.keeper.names.orderOf(name)
        return { order: order ?? options?.known, publisher: 'current', peerIds: [] }
      },
    }
    const swarm = {
      host,
      discovery: Object.assign(discovery, { findProviders: async function* () {} }),
      client: { replicate },
      reputation: new Reputation(),
      resolver,
    } as unknown as CopyKeeperComponents['swarm']
    const start = async (rows: Map<string, Uint8Array>) => {
      const keeper = new CopyKeeper(
        {
          ...{ store, references, swarm, sign, peerId, clock, log, quotaBytes: 0 },
          table: tableOf(rows),
          isAllowed: (publisher) => allow.has(publisher),
          friends: () => [...friends],
          integrity,
          keepFrom: (from, cid, pin, signal) => files.keepFrom(from, cid, pin, { signal }),
          pinAdd: ({ cid, peerIds }, pin, signal) => {
            for (const each of peerIds) peer.sources.add(each)
            return files.pinAdd(cid, pin, { signal })
          },
        },
        { graceMs: this.#graceMs },
      )
      this.#keepers.set(peerId, { keeper, files })
      Object.assign(peer, { keeper, rows })
      await keeper.start()
    }
    const peer = {
      ...{
        peerId,
        host,
        discovery,
        addr,
        store,
        references,
        files,
        allow,
        friends,
        sign,
        resolver,
      },
      keeper: undefined as unknown as CopyKeeper,
      rows: new Map<string, Uint8Array>(),
      /** The peers that may be asked for the versions of names. */
      sources: new Set<string>(),
      disks,
      integrity,
      connect: (other: { addr: string }) => host.connect(other.addr),
      /** Restarts the keeper, with the orders of a backup if one is given. */
      async restart(rows?: Map<string, Uint8Array>) {
        await peer.keeper.stop()
        await start(new Map(rows ?? peer.rows))
      },
      /** Goes offline permanently. */
      async leave() {
        await peer.keeper.stop()
        await stopHost()
      },
      async publish(
        copies: number,
        { sizeBytes = 1_000, ttlMs = 0, friends = [] as string[] } = {},
      ): Promise<CID> {
        const source = pieces(randomBytes(sizeBytes), sizeBytes)
        const events = await collect(files.publishStream(source, { chunkSizeBytes: 65_536, ttlMs }))
        const cid = parseCid(summaryOf(events).root)
        await peer.keeper.issue({ cid, sizeBytes, copies, ttlMs, friends })
        return cid
      },
      async withdraw(cid: CID) {
        await peer.keeper.withdraw(cid)
        await references.unpin(cid)
      },
      nameOf: async (label: string) => ({
        publisher: peerId,
        label: joinLabel({ label, secret: await secretOf(dir, label) }),
      }),
      pins: async (cid: CID) => (await references.pinOf(cid)) !== undefined,
      /** Returns the stored order for a CID. */
      orderOf(cid: CID): CopyOrder | undefined {
        const rows = [...peer.rows.values()].map((row) => JSON.parse(Buffer.from(row).toString()))
        const orders = rows.map(({ order }) => decodeOrder(Buffer.from(order, 'base64')))
        return orders.find((order) => order.cid.equals(cid))
      },
    }
    cleanUp(async () => {
      await peer.keeper.stop()
      await integrity.stop()
      await files.stop()
      await references.stop()
      await hashes.close()
      await meta.close()
    })
    await start(peer.rows)
    return peer
  }

  /** While it is set, no block can be fetched. */
  isFetchingBroken = false

  #network(): FilesNetwork {
    return {
      ...offlineNetwork('~/.dps'),
      openSession: () => ({
        fetch: async ({ cid }, into) => {
          for (const store of this.isFetchingBroken ? [] : this.#stores) {
            const found = await store.get(digestOf(cid))
            if (found === undefined) continue
            into?.set(found.bytes)
            return into?.subarray(0, found.bytes.length) ?? found.bytes
          }
          throw new DpsError('NOT_FOUND', 'nobody has it')
        },
        peers: () => [],
        close: () => {},
      }),
    }
  }
}

/** Returns the secret that the node with this data directory gives the first name with a label. */
export async function secretOf(dataDir: string, label: string): Promise<string> {
  const { privateKey } = await loadIdentity(join(dataDir, 'identity.key'))
  const signature = await privateKey.sign(Buffer.from(`dps-name-secret:${label}`))
  return createHash('sha256').update(signature).digest().toString('base64url', 0, 16)
}

function tableOf(rows: Map<string, Uint8Array>) {
  return {
    put: async (key: string, value: Uint8Array) => void rows.set(key, value),
    del: async (key: string) => void rows.delete(key),
    iterator: async function* () {
      yield* [...rows]
    },
  } as unknown as Table
}
