import type { Table, WorkerRegistry } from '../base/index.js'
import type { AuditLog } from '../gateway/index.js'
import type { ClusterClock } from '../metadata/index.js'
import type { Identity } from '../network/index.js'
import type { Log, Metrics, UserDelays } from '../observability/index.js'
import type { DataDir, MetaDb } from '../store/index.js'
import type { NodeSettings } from './settings.js'

/** The objects that all planes of a node share. They are open before the first part is created. */
export interface Environment {
  readonly settings: NodeSettings
  readonly instanceId: string
  readonly identity: Identity
  readonly peerId: string
  readonly dir: DataDir
  /** The database for everything small: pins, references, known peers. */
  readonly meta: MetaDb
  /** The cluster's time. Dates that are stored, or by which something expires, come from it. */
  readonly clock: ClusterClock
  readonly log: Log
  readonly audit: AuditLog
  readonly metrics: Metrics
  readonly workers: WorkerRegistry
  readonly userDelays: UserDelays
}

export function tableOf({ meta }: Pick<Environment, 'meta'>, name: string): Table {
  return meta.sublevel<string, Uint8Array>(name, { keyEncoding: 'utf8', valueEncoding: 'view' })
}
