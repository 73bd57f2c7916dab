/** An API server on a free loopback port. Each test defines the services behind it. */

import { createHash } from 'node:crypto'
import { onTestFinished } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import { ApiClient } from '../../src/client/index.js'
import { cidOf, formatCid, HashPool } from '../../src/content/index.js'
import type { Buckets, ResumableUploads } from '../../src/drive/index.js'
import type { AuditLog } from '../../src/gateway/audit/audit-log.js'
import {
  type AddedSpace,
  type ArchiveControl,
  type BalanceControl,
  BrowserSessions,
  type ClusterControl,
  type ClusterMonitor,
  type ContentFiles,
  type ContentVerifier,
  type CopiesCheckControl,
  type CopiesControl,
  type DeviceControl,
  type DiskControl,
  type DrainControl,
  type FileEditing,
  type GarbageCollector,
  type HistoryControl,
  type KeptFolderControl,
  type NamespaceFiles,
  type NodeControl,
  type PinControl,
  type PolicyControl,
  type QuotaControl,
  type RecoveryControl,
  type RollbackControl,
  type S3KeyControl,
  type ScrubControl,
  type UserControl,
} from '../../src/gateway/index.js'
import type { PartSizes } from '../../src/gateway/limits/budget.js'
import { ApiServer, type ApiServerInit } from '../../src/gateway/server.js'
import type {
  AuthorityControl,
  IpfsControl,
  RelayControl,
  VaultControl,
  WebControl,
} from '../../src/gateway/services.js'
import { type Log, Metrics, silentLog } from '../../src/observability/index.js'
import type { OpenContent } from '../../src/read/index.js'
import { problemsOf } from '../support/problems.js'
import { NEVER_MS } from '../support/temp.js'

export const TOKEN = 'test-token-0123456789'

export interface Fakes {
  files?: Partial<ContentFiles>
  collector?: Partial<GarbageCollector>
  verifier?: Partial<ContentVerifier>
  node?: Partial<NodeControl>
  cluster?: Partial<ClusterControl>
  authorities?: Partial<AuthorityControl>
  namespace?: Partial<NamespaceFiles>
  uploads?: Partial<ResumableUploads>
  editing?: Partial<FileEditing>
  history?: Partial<HistoryControl>
  archive?: Partial<ArchiveControl>
  copies?: Partial<CopiesControl>
  drains?: Partial<DrainControl>
  balancer?: Partial<BalanceControl>
  addedSpace?: AddedSpace
  policies?: Partial<PolicyControl>
  pins?: Partial<PinControl>
  keptFolders?: Partial<KeptFolderControl>
  quotas?: Partial<QuotaControl>
  relays?: Partial<RelayControl>
  webAddress?: Partial<WebControl>
  scrubber?: Partial<ScrubControl>
  disks?: Partial<DiskControl>
  copiesCheck?: Partial<CopiesCheckControl>
  monitor?: Partial<ClusterMonitor>
  sessions?: BrowserSessions
  buckets?: Partial<Buckets>
  s3Keys?: Partial<S3KeyControl>
  people?: Partial<UserControl>
  devices?: Partial<DeviceControl>
  rollbacks?: Partial<RollbackControl>
  audit?: AuditLog
  ipfs?: Partial<IpfsControl>
  log?: Log
}

export interface TestApi {
  server: ApiServer
  client: ApiClient
  metrics: Metrics
  url: string
}

const NO_PEOPLE = {
  auditRecords: async () => [],
  user: () => undefined,
  token: () => undefined,
  onChange: () => () => {},
}
/** By default the cluster has no pins. */
const NO_PINS: Partial<PinControl> = {
  remove: async () => false,
  list: async function* () {},
  policyOf: async () => undefined,
}

/** Methods that the test does not define throw UNIMPLEMENTED. */
function scripted<T extends object>(part: Partial<T> | undefined, defaults: Partial<T> = {}): T {
  return new Proxy((part ?? {}) as T, {
    get(target, name) {
      return (
        Reflect.get(target, name) ??
        Reflect.get(defaults, name) ??
        (() => {
          throw new DpsError('UNIMPLEMENTED', `${String(name)} is not scripted`)
        })
      )
    },
  })
}

const NO_TIMEOUTS = {
  headersTimeoutMs: NEVER_MS,
  requestTimeoutMs: NEVER_MS,
  keepAliveTimeoutMs: NEVER_MS,
  unaryTimeoutMs: NEVER_MS,
}

/**
 * Only the timeouts that `init` sets can fire, so no other one closes a connection that a test
 * waits for.
 */
export async function startApi(
  fakes: Fakes = {},
  init: Partial<ApiServerInit> = {},
): Promise<TestApi> {
  const metrics = new Metrics()
  const server = new ApiServer(
    {
      files: scripted(fakes.files),
      pins: scripted({ ...NO_PINS, ...fakes.pins }),
      keptFolders: scripted(fakes.keptFolders ?? { list: async () => [] }),
      collector: scripted(fakes.collector),
      verifier: scripted(fakes.verifier),
      problems: { current: (facts = []) => problemsOf(facts) },
      node: scripted(fakes.node),
      cluster: scripted(fakes.cluster),
      authorities: scripted<AuthorityControl>(fakes.authorities, { onChange: () => () => {} }),
      namespace: scripted(fakes.namespace, { hidden: { check: async () => {} } }),
      uploads: scripted(fakes.uploads),
      editing: scripted(fakes.editing),
      history: scripted(fakes.history),
      archive: scripted(fakes.archive),
      vaults: scripted<VaultControl>({ list: async () => [] }),
      vaultSetup: scripted(undefined),
      drains: scripted(fakes.drains),
      balancer: scripted(fakes.balancer),
      addedSpace: fakes.addedSpace ?? (async () => undefined),
      policies: scripted(fakes.policies),
      quotas: scripted(fakes.quotas),
      scrubber: scripted(fakes.scrubber),
      disks: scripted(fakes.disks, { list: async () => [], connections: async () => [] }),
      devices: scripted(fakes.devices),
      questions: scripted(undefined),
      rollbacks: scripted(fakes.rollbacks),
      recovery: scripted<RecoveryControl>({
        importNewer: async function* () {},
        restoreFiles: async function* () {},
        kept: async () => [],
      }),
      copiesCheck: scripted(fakes.copiesCheck),
      monitor: scripted(fakes.monitor),
      alerts: scripted(undefined),
      relays: scripted(fakes.relays),
      webAddress: scripted(fakes.webAddress, { status: () => undefined }),
      buckets: scripted(fakes.buckets) as Buckets,
      hashes: new HashPool(),
      pathLocks: scripted(undefined),
      s3Keys: scripted(fakes.s3Keys),
      copies: scripted({
        isOnProtectedDisks: async () => false,
        failuresToleratedBy: async () => undefined,
        noteIfStale: async () => {},
        ...fakes.copies,
      }),
      people: scripted(fakes.people ?? NO_PEOPLE, {
        isRevoked: () => false,
        isMissing: () => false,
        suspendedGrants: () => [],
      }),
      sessions: fakes.sessions ?? browserSessions(undefined, undefined, fakes.people),
      ...(fakes.audit && { audit: fakes.audit }),
      ipfs: scripted(fakes.ipfs),
      log: fakes.log ?? silentLog,
      metrics,
    },
    { token: TOKEN, port: 0, stopGraceMs: 200, ...NO_TIMEOUTS, ...init },
  )
  await server.start()
  const client = new ApiClient({ url: server.url, token: TOKEN })
  onTestFinished(async () => {
    client.close()
    await server.stop()
  })
  return { server, client, metrics, url: server.url }
}

/** Sessions that are kept in memory. */
export function browserSessions(
  clock = { now: () => Date.now() },
  table = memoryTable(),
  known: Partial<UserControl> = NO_PEOPLE,
) {
  const people = scripted<UserControl>(known)
  return new BrowserSessions({ clock, table, people, nodeName: () => 'test' })
}

export function memoryTable() {
  const rows = new Map<string, Uint8Array>()
  return {
    get: async (key: string) => rows.get(key),
    put: async (key: string, value: Uint8Array) => void rows.set(key, value),
  }
}

export function cidOfBytes(bytes: Uint8Array) {
  return cidOf('chunk', createHash('sha256').update(bytes).digest())
}

export const SOME_CID = cidOfBytes(Buffer.from('some content'))
export const SOME_CID_TEXT = formatCid(SOME_CID)

/** A file with these bytes, read in pieces of `pieceBytes`. */
export function fileOf(bytes: Uint8Array, pieceBytes = 64 * 1024): Partial<ContentFiles> {
  return {
    open: async (cid) => ({
      cid,
      kind: 'file',
      sizeBytes: bytes.byteLength,
      close: () => {},
      async *stream({ offset = 0, length = bytes.byteLength - offset } = {}) {
        const end = offset + length
        for (let at = offset; at < end; at += pieceBytes) {
          yield bytes.subarray(at, Math.min(at + pieceBytes, end))
        }
      },
    }),
  }
}

/** Content whose `stream` the test defines. */
export function contentOf(sizeBytes: number, stream: OpenContent['stream']): Partial<ContentFiles> {
  return { open: async (cid) => ({ cid, kind: 'file', sizeBytes, stream, close: () => {} }) }
}

/** Resolves to the signal's reason when the signal aborts. */
export function aborted(signal: AbortSignal | undefined): Promise<unknown> {
  return new Promise((resolve) => {
    if (signal?.aborted) resolve(signal.reason)
    signal?.addEventListener('abort', () => resolve(signal.reason), { once: true })
  })
}

export interface Deferred<T> {
  promise: Promise<T>
  resolve(value: T): void
}

export function deferred<T = void>(): Deferred<T> {
  let resolve!: (value: T) => void
  const promise = new Promise<T>((done) => {
    resolve = done
  })
  return { promise, resolve }
}

export function bytesOf(length: number, seed = 1): Uint8Array {
  const bytes = new Uint8Array(length)
  let state = seed
  for (let i = 0; i < length; i++) {
    state = (Math.imul(state, 1_103_515_245) + 12_345) >>> 0
    bytes[i] = state >>> 16
  }
  return bytes
}

export async function collectBytes(pieces: AsyncIterable<Uint8Array>): Promise<Buffer> {
  const all: Uint8Array[] = []
  for await (const piece of pieces) all.push(piece)
  return Buffer.concat(all)
}

export async function collectAll<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = []
  for await (const item of items) all.push(item)
  return all
}

export function auth(more: Record<string, string> = {}): Record<string, string> {
  return { authorization: `Bearer ${TOKEN}`, ...more }
}

/** Divides the memory for all calls as a node with an ample budget does. */
export function partsOf(totalBytes: number): PartSizes {
  return (part) => (totalBytes / 24) * { calls: 5, requests: 6, answers: 4, picture: 9 }[part]
}

/** The last event of an upload. */
export function publishSummary(sizeBytes: number) {
  const counts = { files: 1, sizeBytes, newBytes: sizeBytes, failed: 0, copiesWanted: 0 }
  return { type: 'summary' as const, root: SOME_CID_TEXT, announced: false, copies: [], ...counts }
}
