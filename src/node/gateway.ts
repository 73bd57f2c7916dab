/** Assembles the gateway of a node: its API server, and the file through which commands find it. */
import { randomBytes } from 'node:crypto'
import { rm, writeFile } from 'node:fs/promises'
import { resolve } from 'node:path'
import type { Duplex } from 'node:stream'
import { type Clock, type Part, renamePath, systemClock, systemTimers } from '../base/index.js'
import { parseCid } from '../content/index.js'
import { bucketCreator } from '../drive/index.js'
import {
  type ApiServer,
  BrowserSessions,
  type CallOptions,
  ClusterFacts,
  DeviceGate,
  LoginRevoker,
  loadApiServer,
} from '../gateway/index.js'
import type { FailureScenario } from '../healing/index.js'
import { namespaceTotals, nodeAsDevice, type PairStatus } from '../metadata/index.js'
import { GrantFile, type Host } from '../network/index.js'
import type { ProtectedDisks } from '../protected-disks/index.js'
import { RunningRecovery } from '../recovery/index.js'
import { Control } from './control.js'
import type { DataPlane } from './data.js'
import type { DurabilityPlane } from './durability.js'
import { type Environment, tableOf } from './environment.js'
import { memberPublicUrl } from './member-url.js'
import type { MetadataPlane } from './metadata.js'
import { DriveRelays } from './relays.js'
import { retireDisk } from './retire-disk.js'
import { nodeNameOf, splitHostPort } from './settings.js'
import type { Storage } from './storage.js'
import { DriveWeb } from './web-address.js'

export interface GatewayPlaneInit {
  storage: Storage
  host: Host | undefined
  metadataParts: MetadataPlane
  data: DataPlane
  durability: DurabilityPlane
  protectedDisks: ProtectedDisks
  /** Called when a client asks the node to stop. */
  askToStop(): void
}

/**
 * Creates the API server and its supporting services. Returns the server, its access token, the
 * `parts` to start, and the `ready` part, which must be started last.
 */
export async function gatewayPlane(environment: Environment, init: GatewayPlaneInit) {
  const { settings, instanceId, peerId, dir, log, audit, metrics } = environment
  const { storage, host, metadataParts, data, durability, protectedDisks, askToStop } = init
  const { disks, store, references } = storage
  const { automaticJoin, cluster, people, history, s3Keys } = metadataParts
  const { files, ipfs, paths, discovery, reputation } = data
  const { collector, verifier, scrubber, copiesCheck, copies, drains, policies } = durability
  const { balancer, monitor, watch, failures, alerts } = durability
  // Without a network, the replica is only opened on demand.
  const state = () => cluster.open().then(metadataParts.state)
  const relays = new DriveRelays({
    attachments: settings.diskOf ? undefined : host?.relays,
    metadata: metadataParts.metadata,
    state: metadataParts.state,
    file: new GrantFile(dir.paths.relay, 'drive'),
    onChange: () => cluster.networkUp(),
    log,
  })
  const webAddress = new DriveWeb({
    peerId,
    claims: settings.diskOf ? undefined : host?.web,
    metadata: metadataParts.metadata,
    members: metadataParts.members,
    cluster,
    state: metadataParts.state,
    serve: (...args) => api.accept(...args),
    table: tableOf(environment, 'tls'),
    // The authority and browsers judge a certificate by the real time, and not by the cluster's.
    clock: systemClock,
    log,
  })
  durability.problems.local.register(() => webAddress.facts())
  const control = new Control(
    {
      host,
      relays,
      webAddress,
      discovery,
      swarm: data.swarm,
      resolver: data.resolver,
      names: data.orders.names,
      privacy: data.privacy,
      disks,
      protectedDisks,
      spares: durability.spares,
      store,
      references,
      cluster,
      automaticJoin,
      paths,
      space: durability.space,
      policies: durability.policies,
      problems: durability.problems,
      corruptChunks: durability.corruptChunks,
      watch,
      reputation,
      contribution: metadataParts.contribution,
      workers: environment.workers,
      renewReport: () => metadataParts.reports.renewOwn(),
      askToStop,
    },
    { settings, instanceId, peerId },
  )
  const token = randomBytes(32).toString('base64url')
  const Server = await loadApiServer()
  const { namespace, editing, pins, keptFolders, archive, buckets, quotas, pathLocks } = paths
  const table = tableOf(environment, 'browser-sessions')
  const clock: Clock = {
    now: () => metadataParts.clock.latestNow(),
    monotonicMs: () => metadataParts.clock.monotonicMs(),
    confirmedNow: (sinceMs) => metadataParts.clock.confirmedNow(sinceMs),
  }
  const sessions = new BrowserSessions({
    clock,
    table,
    people,
    nodeName: () => nodeNameOf(settings),
  })
  const logins = new LoginRevoker({ people, sessions, table, log })
  const { members, deviceContacts: contacts } = metadataParts
  const self = { peerId, name: () => nodeNameOf(settings), addrs: () => host?.addrs() ?? [] }
  const facts = new ClusterFacts({ cluster, members, self })
  const services = {
    clock,
    audit,
    files,
    ipfs,
    namespace,
    uploads: namespace.resumable,
    editing,
    pins,
    keptFolders,
    node: control,
    problems: durability.problems,
    cluster,
    relays,
    webAddress,
    rollbacks: metadataParts.rollbacks,
    recovery: new RunningRecovery(
      {
        ...{ cluster, namespace, protectedDisks, copies, policies, store },
        network: data.network,
        writes: paths.writes,
        renewReport: () => metadataParts.reports.renewOwn(),
        metadata: metadataParts.metadata,
        keptBranches: paths.keptBranches,
        problems: durability.problems,
        vaultTables: environment.vaultTables,
        noteRecovery: durability.noteRecovery,
      },
      { dataDir: settings.dataDir },
    ),
    people,
    devices: {
      clusterId: () => facts.clusterId,
      nodes: () => facts.nodes(),
      contacts: (ids: string[], call?: CallOptions) => contacts.list(ids, call),
      reported: (id: string, pairs: PairStatus[], version?: string) =>
        contacts.reported(id, pairs, version),
      heard: (id: string) => contacts.recordContact(id),
      ownVersion: settings.version,
      ownId: () => nodeAsDevice(peerId),
    },
    questions: metadataParts.questions,
    history,
    archive,
    vaults: durability.offSite.vaults,
    vaultSetup: durability.offSite.setup,
    buckets,
    isPublicBucket: (name: string) => people.isPublicBucket(name),
    hashes: storage.hashes,
    quotas,
    pathLocks,
    s3Keys,
    collector,
    compactor: durability.compactor,
    verifier,
    scrubber,
    copiesCheck,
    copies,
    drains,
    balancer,
    policies,
    alerts,
    monitor: {
      safeguards: async (call?: CallOptions) => durability.safeguards(await alerts.list(call)),
      watch: (call?: CallOptions) => watch.watch(call),
      cluster: () => watch.cluster(),
      nodes: () => watch.nodes(),
      contacts: () => watch.contacts(),
      files: async (call?: CallOptions) => {
        const view = await metadataParts.metadata.read({ ...call, stale: true })
        return namespaceTotals(view).files
      },
      moves: () => monitor.moves.list(),
      samples: (rangeMs: number) => monitor.readSamples(rangeMs),
      whatIf: async (failure: FailureScenario, call: CallOptions = {}) => {
        await copies.noteIfStale(call)
        return failures.simulate(failure)
      },
      drill: (node: string, durationMs: number, call?: CallOptions) =>
        failures.drill(node, durationMs, call),
    },
    addedSpace: async (call?: CallOptions) => {
      await metadataParts.reports.refresh(call)
      return policies.capacityAddedBy(peerId, call)
    },
    disks: {
      list: (call?: CallOptions) => protectedDisks.list(call),
      connections: (call?: CallOptions) => protectedDisks.connections(call),
      protect: async (paths: readonly string[], call?: CallOptions) => {
        await protectedDisks.attach(paths, call)
        const result = await protectedDisks.protect(paths, call)
        return { ...result, disks: await protectedDisks.list(call) }
      },
      preview: (paths: readonly string[], call?: CallOptions) =>
        protectedDisks.preview(paths, call),
      add: async (
        path: string,
        { capacityBytes, ...call }: CallOptions & { capacityBytes: number },
      ) => {
        if (protectedDisks.isActive) {
          const isNew = (await protectedDisks.attach([path], call)).length > 0
          const { change } = isNew
            ? await protectedDisks.protect([path], { ...call, capacityBytes })
            : {}
          const all = await protectedDisks.list(call)
          return { disk: all.find((disk) => disk.path === resolve(path))!, change }
        }
        const returned = await disks.reattach(path)
        if (returned !== undefined) return { disk: returned }
        const owner = { peerId, clusterId: cluster.brief().id }
        const disk = await disks.add(path, { ...owner, capacityBytes })
        // The usable space is unknown without a quorum, but the disk has been added regardless.
        const usable = policies.additionalBytes(peerId, disk.leftBytes, call).catch(() => undefined)
        return { disk, usableBytes: await usable }
      },
      retire: (
        disk: string,
        call?: CallOptions & { mustBeOpen?: boolean; mayLeavePins?: boolean; force?: boolean },
      ) => retireDisk({ disks, protectedDisks, balancer, collector, state, peerId }, disk, call),
    },
  }
  const { certificate, key } = settings.api
  const { sharedKeyListen, sharedKey } = settings.api
  const sharedKeyAddress =
    settings.offline || sharedKey === '' ? undefined : splitHostPort(sharedKeyListen)
  const { issuer, clientId, clientSecret, claim } = settings.openid
  const spans = await spanExporterOf(environment)
  const api: ApiServer = new Server(
    {
      ...services,
      ...(spans && { spans }),
      explainFull: durability.space.explain,
      memberUrl: (options) => memberPublicUrl(metadataParts, options),
      userDelays: environment.userDelays,
      authorities: metadataParts.authorities,
      tlsTable: tableOf(environment, 'tls'),
      quorumContact: metadataParts.quorumContact,
      sessions,
      logins,
      thumbnails: tableOf(environment, 'thumbnails'),
      isPurged: (cid) => durability.purged.isGone(parseCid(cid)),
      log,
      metrics,
    },
    {
      token,
      // The API of an offline node serves only the command that started it, so any free port will
      // do.
      ...(settings.offline ? { host: '127.0.0.1', port: 0 } : splitHostPort(settings.api.listen)!),
      lan: settings.api.lan && !settings.offline,
      saveLan: async (isOn) => await settings.save?.('api.lan', isOn),
      s3Address: settings.offline ? undefined : splitHostPort(settings.s3.listen),
      s3SignatureV2: settings.s3.signatureV2,
      s3Domains: settings.s3.domains,
      webDir: settings.webDir,
      decodersDir: settings.photos.decoders,
      allowsUnsandboxedFfmpeg: settings.photos.unsandboxedFfmpeg,
      indexesPhotosOf: settings.offline ? undefined : peerId,
      commandForm: settings.commandForm,
      name: () => nodeNameOf(settings),
      ...(certificate !== '' && { certificateFiles: { certificate, key } }),
      ...(issuer !== '' && { openId: { issuer, clientId, clientSecret, claim } }),
      ...(sharedKeyAddress && {
        sharedKey: { ...sharedKeyAddress, key: Buffer.from(sharedKey, 'hex') },
      }),
      staleReads: {
        usersMs: settings.api.staleReadsMs,
        guestsMs: settings.api.guestStaleReadsMs,
        isForS3: settings.s3.staleReads,
        isForPrograms: settings.api.staleReads,
      },
      publicUrl: URL.parse(settings.api.publicUrl)?.origin,
      trustedProxies: settings.api.trustedProxies,
      plainHttpFrom: settings.api.plainHttpFrom,
      s3PlainHttpFrom: settings.s3.plainHttpFrom,
      allowedHosts: settings.api.allowedHosts,
      allowedOrigins: settings.api.allowedOrigins,
    },
  )
  const configuredBuckets = bucketCreator(
    {
      metadata: metadataParts.metadata,
      buckets,
      isJoining: metadataParts.isJoining,
      clock,
      timers: systemTimers,
      log,
    },
    settings.offline ? [] : settings.s3.buckets,
  )
  const parts: Part[] = [...(spans ? [spans] : []), configuredBuckets, sessions, logins, audit, api]
  if (host !== undefined) {
    const serve = (socket: Duplex, from: string) => api.accept(socket, from, { allowsLogin: true })
    parts.push(new DeviceGate({ host, people, facts, contacts, serve, clock, log }))
    if (settings.diskOf === undefined) parts.push(relays, webAddress)
  }
  if (!settings.offline) {
    const { version } = settings
    parts.push(apiFile(dir.paths.api, () => ({ url: api.url, token, instanceId, version })))
  }
  /** Marks the node as ready. It is started after all other services. */
  const ready: Part = {
    serviceId: 'ready',
    start: async () => {
      metadataParts.machine.apiPort = Number(new URL(api.url).port)
      metadataParts.machine.space = () => durability.space.meter.latest()
      control.started()
    },
    stop: async () => control.stopping(),
  }
  return { api, token, parts, ready }
}

/**
 * Returns a service that writes `api.json`, through which commands find the running node, and
 * removes it on shutdown. Only the owner can read the file.
 */
function apiFile(path: string, content: () => object): Part {
  return {
    serviceId: 'api-file',
    start: async () => {
      const temporary = `${path}.new`
      await rm(temporary, { force: true })
      const text = `${JSON.stringify({ ...content(), pid: process.pid })}\n`
      await writeFile(temporary, text, { mode: 0o600 })
      await renamePath(temporary, path)
    },
    stop: () => rm(path, { force: true }),
  }
}

/**
 * Creates the span exporter if tracing is configured, importing it only then. Commands that run
 * without a node export no spans.
 */
async function spanExporterOf({ settings, peerId, log }: Environment) {
  const { log: logging, offline, version, node } = settings
  if (logging.traces === '' || offline) return undefined
  const { SpanExporter } = await import('./span-exporter.js')
  const resource = {
    'service.name': 'dps-node',
    'service.version': version,
    'service.instance.id': peerId,
    'host.name': node.name,
  }
  return new SpanExporter({ log }, { url: logging.traces, resource })
}
