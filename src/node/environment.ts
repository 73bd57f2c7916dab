import type { Table, WorkerRegistry } from '../base/index.js'
import type { AuditLog } from '../gateway/index.js'
import type { KeptScratch } from '../localfs/index.js'
import type { ClusterClock } from '../metadata/index.js'
import type { Identity } from '../network/index.js'
import type { Log, Metrics, UserDelays } from '../observability/index.js'
import type { CorruptTables, DataDir, MetaDb } from '../store/index.js'
import type { NodeSettings } from './settings.js'

/**
 * The resources shared by all planes of a node. They are opened before the first service is
 * created.
 */
export interface Environment {
  readonly settings: NodeSettings
  readonly instanceId: string
  readonly identity: Identity
  readonly peerId: string
  readonly dir: DataDir
  /** Database for all small local records, such as pins, references and known peers. */
  readonly meta: MetaDb
  /** Reports the paths of corrupt database tables, including those found since the start. */
  readonly corruptTables: CorruptTables
  /** Clock for the cluster time, which is used for all stored timestamps and expiry times. */
  readonly clock: ClusterClock
  readonly log: Log
  readonly audit: AuditLog
  readonly metrics: Metrics
  readonly workers: WorkerRegistry
  readonly userDelays: UserDelays
  /** The pack tables of the vault that a recovery has read last, by its location. */
  readonly vaultTables: KeptScratch
}

/** Returns the named table of the `meta/` database, with string keys and binary values. */
export function tableOf({ meta }: Pick<Environment, 'meta'>, name: string): Table {
  return meta.sublevel<string, Uint8Array>(name, { keyEncoding: 'utf8', valueEncoding: 'view' })
}
