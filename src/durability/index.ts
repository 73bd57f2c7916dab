/**
 * Background jobs that maintain the stored data. The collector frees chunks that nothing keeps.
 * The verifier reads and checks everything. The copies worker decides which nodes must hold an extent.
 *
 * Goals: reads and writes are never blocked. Chunks that a pin or a running publish needs are
 * never freed. Damage is reported, and repaired when another peer has the chunk.
 * Non-goals: deciding what to keep (pins and the cluster's state do that), and moving bytes (holders fetch them).
 */

export { CopiesCheck } from './checks/copies-check.js'
export {
  type CollectEvent,
  Collector,
  type CollectorInit,
  type LeasedSpace,
} from './collector.js'
export { Balancer } from './copies/balancer.js'
export { Drains } from './copies/drains.js'

export { copyMembers } from './copies/members.js'
export { ExtentOverview } from './copies/overview.js'
export { Policies } from './copies/policies.js'
export { CopiesService } from './copies/service.js'
export { CopiesWorker } from './copies/worker.js'
export { LastCopies } from './last-copies.js'
export { PurgedContents } from './purged-contents.js'
export { Scrubber } from './scrubber.js'
export { CachedContents } from './space/cached-contents.js'
export { EarlyDrop } from './space/early-drop.js'
export { explainSpace } from './space/explain.js'
export { type FolderBytes, SpaceMeter } from './space/space-meter.js'
export { UncleanStart } from './unclean-start.js'
export { Verifier, type VerifyEvent } from './verifier.js'
export { type AlertMessage, type AlertReceiver, AlertSender } from './watch/alert-sender.js'
export { ClusterWatch } from './watch/cluster-watch.js'
export { Failures, type ImaginedFailure } from './watch/failures.js'
export { Monitor } from './watch/monitor.js'
export type { Move } from './watch/moves.js'
