/**
 * Keeps the data on disk consistent with the cluster's replicated state.
 *
 * `copies/` plans which nodes should hold each extent, `holder/` makes this node store its share,
 * `checks/` detects corruption, `space/` frees unreferenced data, and `watch/` reports on all of
 * this.
 *
 * Goals: reads and writes are never blocked. Chunks needed by a pin or a running write are never
 * freed. Corruption is reported, and is repaired if another peer has the chunk.
 *
 * Non-goal: deciding what to keep, which is up to pins and the cluster state.
 */
export {
  type Challenge,
  type ChunkRange,
  decodeChallenge,
  decodeProofs,
  encodeChallenge,
  encodeProofs,
} from './checks/codec.js'
export { CopiesCheck } from './checks/copies-check.js'
export { CorruptChunks } from './checks/corrupt-chunks.js'
export { DiskScrubber } from './checks/disk-scrubber.js'
export { newChallenge, prove, randomRange, wrongProofs } from './checks/proofs.js'
export { refetcher } from './checks/refetch.js'
export { Scrubber } from './checks/scrubber.js'
export { Verifier, type VerifyEvent } from './checks/verifier.js'
export { rewriteBacklog } from './copies/backlog.js'
export { Balancer } from './copies/balancer.js'
export { Drains, holdsExtents } from './copies/drains.js'
export { diskIdOfMember, total } from './copies/machines.js'
export { copyMembers } from './copies/members.js'
export { ExtentOverview } from './copies/overview.js'
export { Policies } from './copies/policies.js'
export { checkDriveRedundancy, checkRedundancy } from './copies/reductions.js'
export { Rescue } from './copies/rescue.js'
export { CopiesService } from './copies/service.js'
export { type Spare, Spares } from './copies/spares.js'
export { assumesAllWork } from './copies/summary.js'
export { copiesWorker } from './copies/worker.js'
export { claimContents } from './holder/former-contents.js'
export { FormerSlices } from './holder/former-slices.js'
export { HolderFetch } from './holder/holder-fetch.js'
export { KeptFolders } from './holder/kept-folders.js'
export { PlacementSync } from './holder/placement-sync.js'
export { CachedContents } from './space/cached-contents.js'
export {
  type CollectEvent,
  Collector,
  type CollectorInit,
  type LeasedSpace,
} from './space/collector.js'
export { explainSpace } from './space/explain.js'
export { LastCopies } from './space/last-copies.js'
export { NewerChunks } from './space/newer-chunks.js'
export { PurgedContents } from './space/purged-contents.js'
export { type FolderBytes, SpaceMeter } from './space/space-meter.js'
export { UncleanStart } from './space/unclean-start.js'
export { WaitingPuts } from './space/waiting-puts.js'
export { type AlertAddresses, AlertChannels } from './watch/alert-channels.js'
export { type AlertMessage, type AlertReceiver, AlertSender } from './watch/alert-sender.js'
export { AlertTurns } from './watch/alert-turns.js'
export { ClusterWatch } from './watch/cluster-watch.js'
export { deviceFacts, measureDevices } from './watch/device-facts.js'
export { DiskLabels } from './watch/disk-labels.js'
export { type FailureScenario, Failures } from './watch/failures.js'
export { Monitor } from './watch/monitor.js'
export type { Move } from './watch/moves.js'
export { ProblemList } from './watch/problem-list.js'
export { type Backup, type Safeguard, safeguardsOf } from './watch/safeguards.js'
export type { WatchedCluster, WatchedVault } from './watch/watched-cluster.js'
