/**
 * Assembles the data plane of a node: access to files by CID and by path, and the exchange of
 * chunks with other nodes.
 */

import { type AbortOptions, type Part, systemTime } from '../base/index.js'
import { DIGEST_BYTES, type Digest } from '../content/index.js'
import {
  ChunkClient,
  ChunkServer,
  Offers,
  PeerLeases,
  Referrals,
  Reputation,
} from '../exchange/index.js'
import { CachedContents } from '../healing/index.js'
import { overflowVaultOf } from '../metadata/index.js'
import { Discovery, type Host, IpfsDht, withoutOldPeers } from '../network/index.js'
import {
  BitswapServer,
  CopyKeeper,
  type CopyKeeperComponents,
  exposedPinsWorker,
  FilesService,
  IpfsContents,
  ipfsAnnouncer,
  NameResolver,
  PinIntegrity,
  PrivacyGuard,
  pinAnnouncer,
  pinExpiry,
  SeenNames,
} from '../publishing/index.js'
import { offlineNetwork, type SessionWrapper, SwarmNetwork } from '../read/index.js'
import { type Environment, tableOf } from './environment.js'
import type { MetadataPlane } from './metadata.js'
import {
  drainedNodesOf,
  hashHere,
  isPrivateHere,
  namespaceParts,
  nodesOf,
  otherHoldersOf,
  partTimeNodesOf,
} from './namespace.js'
import type { Storage } from './storage.js'
import { vaultReadingParts } from './vaults.js'

/**
 * Maximum time, in milliseconds, to wait for just-published content to be recognized as public.
 * This usually takes a few milliseconds, but can take longer for a large publish or on a busy
 * machine.
 */
const PUBLIC_WAIT_MS = 5_000

export interface DataPlaneInit {
  storage: Storage
  /** The network host. Undefined if this node runs without a network. */
  host: Host | undefined
  metadataParts: MetadataPlane
}

export type DataPlane = ReturnType<typeof dataPlane>

/**
 * Creates the services of the data plane, and returns them along with the `parts` to start, in
 * order.
 */
export function dataPlane(environment: Environment, init: DataPlaneInit) {
  const { settings, peerId, meta, log, userDelays } = environment
  const { storage, host, metadataParts } = init
  const { store, references, hashes, known } = storage
  const vaultReading = vaultReadingParts(environment, init)
  const wrapSession: SessionWrapper = (root, open) => vaultReading.reads.session(root, open)
  const isNameKey = (digest: Digest): boolean => orders.names.announces(digest)
  const swarm = host && swarmOf(environment, { ...init, host, isNameKey }, wrapSession)
  const network = swarm?.network ?? offlineNetwork(settings.dataDir, wrapSession)
  const shared = { store, pinStore: store.pins, references, known, hashes, network, peerId }
  const { metadata, cluster, clock, feed, history, memberKeys } = metadataParts
  const cache = new CachedContents({
    metadata,
    store,
    references,
    table: tableOf(environment, 'cached'),
  })
  const { members } = metadataParts
  const privacy = new PrivacyGuard({
    store,
    references,
    client: swarm?.client,
    metadata,
    isMember: (peer) => members.isMember(peer),
    isInTicket: (root, peer) => swarm?.network.isInTicket(root, peer) === true,
    connectedPeers: () => host?.peers().map(({ peerId }) => peerId) ?? [],
  })
  const integrity = new PinIntegrity(
    {
      store,
      references,
      disks: storage.disks,
      table: tableOf(environment, 'pin-check'),
      complete: (cid, options) => files.complete(cid, options),
      log,
    },
    { isOffline: settings.offline },
  )
  const orders = copyKeeperOf(
    environment,
    { ...init, integrity },
    swarm && host && { ...swarm, host },
    () => files,
  )
  const files: FilesService = new FilesService({
    ...shared,
    orders,
    privacy,
    hashOf: (cid) => hashHere(metadataParts, cid),
    isIncomplete: (cid) => integrity.isIncomplete(cid),
    isOfCluster: (cid) => cache.isOfCluster(cid),
    noteCached: (cid) => void cache.note(cid),
    isCacheable: (cid) => cache.isCacheable(cid, metadataParts.members.records, peerId),
    noteRead: (cid) => vaultReading.readTimes.note(cid),
  })
  const lazy = settings.offline
  const paths = namespaceParts({
    ...shared,
    metadata,
    cluster,
    clock,
    feed,
    history,
    memberKeys,
    files,
    copies: store.copies,
    meta,
    log,
    lazy,
    userDelays,
    isConnected: (peer) => host?.isConnected(peer) === true,
    nodes: () => nodesOf(metadataParts, host, peerId),
    partTimeNodes: () => partTimeNodesOf(metadataParts),
    drainedNodes: () => drainedNodesOf(metadataParts.members.records),
    hasQuarantined: () => storage.disks.quarantinedCount > 0,
    onStored: (bytes) => metadataParts.contribution.add('storedBytes', bytes),
    keptTable: tableOf(environment, 'kept-folders'),
  })
  const peerLeases = new PeerLeases({
    references,
    store,
    ended: paths.endedTransactions,
    caughtUp: paths.caughtUp,
    isMember: (peer) => init.metadataParts.members.isMember(peer),
    capacityBytes: () => {
      const given = members.records.find((record) => record.peerId === peerId)?.capacityBytes
      const state = given ? metadataParts.state() : undefined
      // With an overflow vault, a full node frees up space.
      return state && overflowVaultOf(state) === undefined ? given! : 0
    },
  })
  const parts: Part[] = [
    cache,
    ...vaultReading.parts,
    ...(swarm?.parts ?? []),
    files,
    ...(swarm ? [pinExpiry({ references, discovery: swarm.discovery, log })] : []),
    integrity,
    orders,
    ...paths.parts,
  ]
  if (host !== undefined) {
    const { offers } = swarm!
    parts.push(chunkServerOf(environment, { ...init, host, files, orders, peerLeases, offers }))
  }
  const ipfs = ipfsOf(environment, init)
  parts.push(...ipfs.parts)
  /** Services that are started after the API, because they may take a long time to start. */
  const background: Part[] = [...ipfs.background]
  if (swarm !== undefined && settings.provide.strategy !== 'none') {
    background.push(pinAnnouncer({ references, discovery: swarm.discovery, log }))
  }
  if (host !== undefined && settings.node.mode !== 'cluster_only')
    background.push(exposedPinsWorker({ references, metadata, log }))
  return {
    files,
    orders,
    privacy,
    integrity,
    cache,
    ipfs: ipfs.contents,
    paths,
    peerLeases,
    vaultReading,
    discovery: swarm?.discovery,
    reputation: swarm?.reputation,
    swarm: swarm?.network,
    resolver: swarm?.resolver,
    network,
    parts,
    background,
  }
}

/**
 * Creates the services that offer published files to IPFS software. They are created only in the
 * `hybrid` and `cloud` modes.
 */
function ipfsOf(environment: Environment, { storage, host }: DataPlaneInit) {
  const { settings, identity, log } = environment
  const parts: Part[] = []
  const background: Part[] = []
  const isOpen = settings.node.mode === 'hybrid' || settings.node.mode === 'cloud'
  if (!isOpen) return { contents: undefined, parts, background }
  const { gateway, announceThrough: bootstrap } = settings.ipfs
  // IPFS nodes that find this node in the DHT fetch from it over Bitswap.
  const bitswap = settings.ipfs.bitswap || bootstrap.length > 0
  const { store, references } = storage
  const tables = { table: tableOf(environment, 'ipfs'), roots: tableOf(environment, 'ipfs-roots') }
  const contents = new IpfsContents({ store, references, ...tables }, { gateway, bitswap })
  if (host !== undefined && bitswap) parts.push(new BitswapServer({ streams: host, contents, log }))
  if (host !== undefined && bootstrap.length > 0) {
    const connect = (options: AbortOptions) =>
      IpfsDht.connect({ identity, bootstrap, addrs: host.addrs() }, options)
    background.push(ipfsAnnouncer({ ...systemTime, contents, connect, log }))
  }
  return { contents, parts, background }
}

type Online = DataPlaneInit & { host: Host }

/** Creates the services that find other nodes with a given CID and fetch chunks from them. */
function swarmOf(
  environment: Environment,
  { storage, host, metadataParts, isNameKey }: Online & { isNameKey(digest: Digest): boolean },
  wrapSession: SessionWrapper,
) {
  const { settings, log, metrics, userDelays } = environment
  const { store, references, hashes } = storage
  const { strategy, intervalMs } = settings.provide
  const discovery = new Discovery(
    {
      host,
      table: tableOf(environment, 'provide'),
      holds: async (hashes) => {
        const digests = hashes.map((hash) => hash.subarray(-DIGEST_BYTES))
        const isStored = await store.has(digests)
        const isPublic = await references.mayBePublic(digests)
        return digests.map((digest, i) => (isStored[i]! && isPublic[i]!) || isNameKey(digest))
      },
      log,
      metrics,
    },
    { strategy, intervalMs },
  )
  const client = new ChunkClient({
    peerId: host.peerId,
    streams: withoutOldPeers(host),
    log,
    metrics,
    userDelays,
  })
  const reputation = new Reputation()
  const offers = new Offers()
  const isClusterOnly = settings.node.mode === 'cluster_only'
  const network = new SwarmNetwork(
    {
      host,
      discovery,
      client,
      hashes,
      reputation,
      store,
      metadata: metadataParts.metadata,
      holders: (cid) => otherHoldersOf(metadataParts, host.peerId, cid),
      // On a node that talks only to members, everything is private.
      isPrivate: async (cid) => isClusterOnly || isPrivateHere(metadataParts, cid),
      isMember: (peer) => metadataParts.members.isMember(peer),
      share: (cids) => references.share(cids),
      offers,
      wrapSession,
      log,
    },
    { strategy },
  )
  const seen = new SeenNames(environment.dir.paths.seenNames)
  const resolver = new NameResolver({ host, discovery, seen, log })
  const parts: Part[] = [client, discovery, resolver]
  return { discovery, client, network, reputation, offers, resolver, parts }
}

/** Creates the service that keeps copies of publications on independent peers. */
function copyKeeperOf(
  { settings, identity, peerId, meta, clock, log }: Environment,
  {
    storage: { store, references },
    metadataParts: { members },
    integrity,
  }: DataPlaneInit & { integrity: PinIntegrity },
  swarm: (CopyKeeperComponents['swarm'] & { network: SwarmNetwork }) | undefined,
  files: () => FilesService,
): CopyKeeper {
  const { allow, friends, quotaBytes, repairAfterMs } = settings.exchange
  const rows = meta.sublevel<string, Uint8Array>('copy-orders', { valueEncoding: 'view' })
  const table: CopyKeeperComponents['table'] = {
    put: (key, value) => meta.batch().put(key, value, { sublevel: rows }).write({ sync: true }),
    del: (key) => rows.del(key),
    iterator: (range) => rows.iterator(range),
  }
  // A protected disk is not a peer of its own.
  const isAllowed = (peer: string) =>
    settings.diskOf === undefined && (members.isMember(peer) || allow.includes(peer))
  const sign = (bytes: Uint8Array) => identity.privateKey.sign(bytes)
  const content = {
    integrity,
    keepFrom: (peer, cid, pin, signal) => files().keepFrom(peer, cid, pin, { signal }),
    pinAdd: ({ cid, peerIds }, pin, signal) => {
      // The CID in an order is no more secret than the one in a ticket.
      swarm?.network.noteTicket(cid, peerIds)
      return files().pinAdd(cid, pin, { signal })
    },
  } satisfies Partial<CopyKeeperComponents>
  return new CopyKeeper(
    {
      ...content,
      store: store.pins,
      references,
      table,
      swarm,
      sign,
      isAllowed,
      friends: () => [...friends, ...allow, ...members.others()],
      quotaBytes,
      peerId,
      clock,
      log,
    },
    { graceMs: repairAfterMs },
  )
}

/** Creates the server that sends chunks to other nodes and stores chunks on behalf of members. */
function chunkServerOf(
  { settings, log, metrics, userDelays }: Environment,
  init: Online & {
    files: FilesService
    orders: CopyKeeper
    peerLeases: PeerLeases
    offers: Offers
  },
): ChunkServer {
  const { storage, host, metadataParts, files, orders, offers, peerLeases: leases } = init
  const { store, references, hashes } = storage
  const { members } = metadataParts
  const allowed = new Set(settings.exchange.allow)
  return new ChunkServer(
    {
      peerId: host.peerId,
      streams: host,
      store,
      leases,
      hashes,
      allowed: (peer) => members.isMember(peer) || allowed.has(peer),
      readable: async (peer, digests, options) => {
        orders.names.noteRead(peer)
        const isMember = members.isMember(peer)
        return isMember || settings.node.mode === 'cluster_only'
          ? digests.map(() => isMember)
          : references.arePublic(digests, { ...options, waitMs: PUBLIC_WAIT_MS })
      },
      findPublic: (key, options) =>
        references.findPublic(key, { ...options, waitMs: PUBLIC_WAIT_MS }),
      arePublic: (digests, options) =>
        references.arePublic(digests, { ...options, waitMs: PUBLIC_WAIT_MS }),
      fetchFrom: (from, cid, { by, order, ...options }) =>
        orders.store({ cid, by, order, signal: options.signal }, (pin, signal) =>
          files.keepFrom(from.peerId, cid, pin, { ...options, signal }),
        ),
      offers,
      referrals: new Referrals((peer, asker) => host.addrsFor(peer, asker)),
      onServed: (bytes) => metadataParts.contribution.add('servedBytes', bytes),
      onStored: (bytes) => metadataParts.contribution.add('storedBytes', bytes),
      userDelays,
      log,
      metrics,
    },
    { rateBytesPerSecondMax: settings.exchange.uploadLimitBytes },
  )
}
