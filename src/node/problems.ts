/** Connects the components of a node to its list of problems, and exports that list as a metric. */
import type { WorkerStatus } from '../base/index.js'
import { deviceFacts, diskIdOfMember, type ProblemList } from '../healing/index.js'
import { type Fact, isListed, PROBLEM_KINDS } from '../health/index.js'
import type { Host } from '../network/index.js'
import type { Metrics } from '../observability/index.js'
import type { ProtectedDisks } from '../protected-disks/index.js'
import type { DataPlane } from './data.js'
import type { DurabilityPlane } from './durability.js'
import type { Environment } from './environment.js'
import type { MetadataPlane } from './metadata.js'
import type { Storage } from './storage.js'

interface Planes {
  storage: Storage
  host: Host | undefined
  metadataParts: MetadataPlane
  data: DataPlane
  durability: DurabilityPlane
  protectedDisks: ProtectedDisks
}

/** How long a worker must fail in every attempt before that is a problem. */
const WORKER_FAILING_MS = 30_000

/** Registers every source of facts. */
export function registerProblemSources(environment: Environment, planes: Planes): void {
  const { settings, peerId, dir, meta, workers, metrics } = environment
  const { storage, host, metadataParts, data, durability, protectedDisks } = planes
  const { cluster, automaticJoin, reports, deviceNotes } = metadataParts
  const { problems, watch, alerts, collector, purged, corruptChunks, monitor, offSite } = durability
  const { local, derived } = problems
  const { diskOf, offline } = settings

  // People know a protected disk by the id and the folder that its host shows.
  const ownDisk = diskOf && { subject: diskIdOfMember(peerId), disk: diskOf.diskPath }
  local.register(() => storage.disks.facts().map((fact) => ({ ...fact, ...ownDisk })))
  local.register(() =>
    [...corruptChunks.facts(), ...durability.diskScrubber.facts()].map((fact) => {
      if (ownDisk === undefined) return fact
      // A fact without a subject is about the whole member.
      const subject = fact.subject ? ownDisk.subject : ''
      return { ...fact, subject, disk: ownDisk.disk, isProtected: true }
    }),
  )
  local.register(() => causedBy('disk-exposed', dir.exposure))
  local.register(() => causedBy('meta-unwritable', meta.problem()))
  local.register(() => causedBy('meta-corrupt', meta.corruption()))
  local.register(() => workers.list().flatMap(workerFacts))
  const components = [cluster, automaticJoin, protectedDisks, data.paths, host, alerts]
  for (const each of [
    ...components,
    data.paths.keptBranches,
    data.orders,
    data.integrity,
    metadataParts.machine.pinStores,
    collector,
    purged,
    monitor,
  ])
    if (each !== undefined) local.register(() => each.facts())
  reports.health = () => ({
    problems: problems.toReport(),
    omitted: 0,
    claims: alerts.claims(),
    ...(durability.isRecovering() && { isRecovering: true }),
  })
  measureProblems(metrics, problems)

  // A command that runs without a node knows nothing current about the other members.
  if (offline) {
    derived.register(() => watch.facts().filter(({ code }) => code === 'disk-nearly-full'))
    return
  }
  derived.register(() => watch.facts())
  derived.register(() => problems.unknownMembers())
  derived.register(offSite.facts)
  derived.register(() => deviceFacts(deviceNotes.watched(), watch.nodes()))
  derived.register(() =>
    durability
      .safeguards()
      .filter(({ state }) => state !== 'done')
      .map(({ id, message }) => ({ code: `needs-${id}`, finding: message.replace(/\.$/, '') })),
  )
}

function causedBy<Code extends string>(code: Code, cause: Error | undefined) {
  return cause === undefined ? [] : [{ code, cause }]
}

function workerFacts({ name, failingMs = 0, lastError }: WorkerStatus): Fact[] {
  if (lastError === undefined || failingMs < WORKER_FAILING_MS) return []
  return [{ code: 'worker-failing', subject: name, cause: lastError }]
}

function measureProblems(metrics: Metrics, problems: Pick<ProblemList, 'current'>): void {
  metrics.gauge({
    name: 'dps_problem',
    help: 'Number of problems of each kind, on all machines and disks of the drive.',
    labelNames: ['code', 'severity'],
    collect: (gauge) => {
      gauge.reset()
      for (const [code, { severity }] of PROBLEM_KINDS)
        if (severity !== 'advice') gauge.set({ code, severity }, 0)
      for (const { code, severity } of problems.current().filter(isListed))
        gauge.inc({ code, severity })
    },
  })
}
