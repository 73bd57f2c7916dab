/** The `status`, `id` and `stop` commands. */

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { Spare, StatusResponse, StatusResponse_Past } from '../../api-protocol/index.js'
import { DpsError, delay, isAlive, refusalOfVersion } from '../../base/index.js'
import { ApiClient, readApiFile } from '../../client/index.js'
import { type CliCommand, type CommandContext, noNodeError } from '../api/context.js'
import { trashUsageLine } from '../content/du.js'
import { askDevice } from '../device/control.js'
import { deviceStatus } from '../device/status.js'
import { hasUnknownSize } from '../output/disk-size.js'
import { EXIT_PARTIAL, tilde } from '../output/errors.js'
import { columns, count, grouped, humanBytes, humanTime, shown } from '../output/format.js'
import { publicJson, rightsOf } from '../output/public-buckets.js'
import { relayJson, relayState, webJson, webState } from '../output/relays.js'
import { skippedField } from '../output/skipped-disks.js'
import { showPairs } from '../sync/rows.js'
import { overflowText, summaryJson, summaryText } from '../vault/status.js'

type Health = NonNullable<StatusResponse['health']>

const NOT_RUNNING = 'no problems found, but the node is not running; start it with: dps-node'
/** Codes of the problems that stand for other problems, which are not known. */
const UNKNOWN = ['member-unknown', 'problems-omitted']
const STOP_POLL_MS = 25
// Longer than the node's own timeout for stopping its components.
const STOP_WAIT_MS = 120_000

/** Implements `id`: prints the node's peer id, name, addresses, version and protocols. */
export const id: CliCommand = async (context) => {
  context.refuseDevice('id')
  const { client } = await context.node()
  const { signal } = context
  const { peerId, name, addrs, version, protocols, instanceId, nodeVersion } = await client.node.id(
    {},
    { signal },
  )
  if (context.json) {
    context.value({ peerId, name, addrs, version, protocols, instanceId, nodeVersion })
    return
  }
  context.line(`Peer ID    ${peerId}`)
  context.line(`Name       ${shown(name)}`)
  for (const addr of addrs) context.line(`Address    ${addr}`)
  context.line(`Version    dps-node ${version} (Node.js ${nodeVersion.replace(/^v/, '')})`)
  for (const protocol of protocols) context.line(`Protocol   ${protocol}`)
}

/**
 * Implements `status`: prints the health and state of the node or device. Exits with 3 if any files
 * are unreadable, or a disk does not respond.
 */
export const status: CliCommand = async (context) => {
  if (context.isDevice) return await deviceStatus(context)
  const { client } = await context.node()
  const answer = await client.node.status({}, { signal: context.signal })
  const refusal = refusalOfVersion(`the node ${answer.name || answer.peerId}`, answer.version)
  if (refusal !== undefined) context.noteAsIs(`warning: ${refusal.message}`)
  if (context.json) context.value(statusJson(answer))
  else {
    statusScreen(context, answer)
    if (!context.isRemote) await showPairs(context)
  }
  const isUnreadable = (answer.health?.failuresTolerated ?? 0) < 0
  return isUnreadable || answer.skippedDisks.length > 0 ? EXIT_PARTIAL : 0
}

function statusJson(answer: StatusResponse): Record<string, unknown> {
  const { peerId, name, version, mode, cluster, peers, addrs, online, uptimeMs } = answer
  const { advice = [] } = answer.health ?? {}
  return {
    peerId,
    name,
    version,
    mode,
    online,
    addrs,
    uptimeMs,
    cluster: {
      id: cluster?.id ?? '',
      leader: cluster?.leader ?? null,
      role: cluster?.role ?? '',
    },
    peers,
    disks: answer.disks.map(({ id, path, usedBytes, freeBytes, capacityBytes, state }) => ({
      id,
      path,
      usedBytes,
      freeBytes,
      capacityBytes,
      state,
    })),
    content: {
      files: answer.content?.files ?? 0,
      chunks: answer.content?.chunks ?? 0,
      bytes: answer.content?.bytes ?? 0,
    },
    providing: {
      roots: answer.providing?.roots ?? 0,
      waiting: answer.providing?.waiting ?? 0,
      nextAt: answer.providing?.nextAt || null,
    },
    health: {
      ok: answer.health?.ok ?? false,
      failuresTolerated: answer.health?.failuresTolerated ?? null,
      summary: answer.health?.summary ?? '',
      problems: (answer.health?.problems ?? []).map(problemJson),
      ...(advice.length > 0 && { advice: advice.map(problemJson) }),
    },
    space:
      answer.space === undefined ? null : { ...spaceJson(answer.space), ageMs: answer.spaceAgeMs },
    ...(answer.freeBytes !== undefined && { freeBytes: answer.freeBytes }),
    past: answer.past === undefined ? null : pastJson(answer.past),
    ...publicPathsJson(answer),
    ...(answer.publicBuckets.length > 0 && { publicBuckets: answer.publicBuckets.map(publicJson) }),
    ...(answer.vaults.length > 0 && { vaults: answer.vaults.map(summaryJson) }),
    ...(answer.spares.length > 0 && { spares: answer.spares.map(spareJson) }),
    ...(answer.reachability && { reachability: reachabilityJson(answer.reachability) }),
    ...(answer.relays.length > 0 && { relays: answer.relays.map(relayJson) }),
    ...(answer.web && { web: webJson(answer.web) }),
    ...skippedField(answer),
    instanceId: answer.instanceId,
  }
}

/** Converts a problem to the form that `--json` prints. */
export function problemJson(problem: Health['problems'][number]) {
  const { serviceId, message, hint, code, id, severity, node, disk } = problem
  const { action = '', commands = [] } = problem.remedy ?? {}
  return { serviceId, message, hint, code, id, severity, node, disk, remedy: { action, commands } }
}

function spareJson({ peerId, name, completeAtMs, missingFiles, message, coldBytes }: Spare) {
  const completeAt = completeAtMs === 0 ? null : new Date(completeAtMs).toISOString()
  return { peerId, name, completeAt, missingFiles: missingFiles ?? null, coldBytes, message }
}

function publicPathsJson({ publicPaths }: StatusResponse) {
  const { paths = [], hasMore, hasRemoved } = publicPaths ?? {}
  return paths.length > 0 || hasRemoved ? { publicPaths: { paths, hasMore, hasRemoved } } : {}
}

function publicPathLines({ publicPaths }: StatusResponse): string[] {
  const { paths = [], hasMore, hasRemoved } = publicPaths ?? {}
  return [
    ...paths.map((path) => `${shown(path)}: its policy lets anyone read it`),
    ...(hasMore ? [`only the first ${paths.length} paths are listed`] : []),
    ...(hasRemoved ? ['files in removed folders, until all machines are updated'] : []),
  ]
}

function reachabilityJson({
  reachable,
  detail,
  router,
}: NonNullable<StatusResponse['reachability']>) {
  return { reachable: reachable ?? null, detail, router }
}

type SpaceUse = NonNullable<StatusResponse['space']>

/** Age, in milliseconds, after which `status` notes how long ago the space usage was measured. */
const SPACE_FRESH_MS = 5_000

/** Even an empty database has some reclaimable bytes, which are not worth a mention. */
const TRACE_BYTES = 2 ** 20

const SPACE_PARTS = [
  ['filesBytes', 'files'],
  ['versionsBytes', 'versions and trash'],
  ['historyBytes', 'history'],
  ['uploadsBytes', 'unfinished uploads'],
  ['cacheBytes', 'cache'],
  ['garbageBytes', 'reclaimable'],
  ['metadataBytes', 'file index'],
  ['ballastBytes', 'reserve for a full disk'],
] as const

function spaceJson(space: SpaceUse) {
  return Object.fromEntries(SPACE_PARTS.map(([field]) => [field, space[field]]))
}

/**
 * Formats the breakdown of used space, for example `1.5 GiB on this node: files 1.2 GiB, cache 300
 * MiB`. Empty categories are omitted, and without `--verbose` so is a trace of reclaimable space.
 */
function spaceLine(space: SpaceUse, ageMs: number, isVerbose: boolean): string {
  const used = SPACE_PARTS.filter(([field]) => space[field] > 0)
  const totalBytes = used.reduce((sum, [field]) => sum + space[field], 0)
  const parts = used
    .filter(([field]) => isVerbose || field !== 'garbageBytes' || space[field] >= TRACE_BYTES)
    .map(([field, name]) => `${name} ${humanBytes(space[field])}`)
  const age = ageMs > SPACE_FRESH_MS ? ` (measured ${humanTime(ageMs)} ago)` : ''
  return `${humanBytes(totalBytes)} on this node: ${parts.join(', ')}${age}`
}

function pastJson({ historyUntilMs, ...past }: StatusResponse_Past) {
  const { removed, replaced, sizeBytes, isPartial, windowMs, historyBytes } = past
  const historyUntil = historyUntilMs === 0 ? null : new Date(historyUntilMs).toISOString()
  const { totalEntries, totalBytes, historyOnlyBytes } = past
  const totals = { totalEntries, totalBytes, historyOnlyBytes }
  return {
    removed,
    replaced,
    sizeBytes,
    isPartial,
    windowMs,
    historyBytes,
    historyUntil,
    ...totals,
  }
}

function statusScreen(context: CommandContext, answer: StatusResponse): void {
  const { content, providing, health, past } = answer
  const row = (label: string, text: string) => context.line(`${label.padEnd(11)}${text}`)
  const headline = [health?.summary, ...answer.spares.map(({ message }) => message)].filter(Boolean)
  if (headline.length > 0) context.line(shown(headline.join('. ')))
  row('Peer', `${answer.peerId}${answer.name === '' ? '' : ` (${shown(answer.name)})`}`)
  const state = answer.online ? `up ${humanTime(answer.uptimeMs)}` : 'not running'
  row('Version', `dps-node ${answer.version}, ${state}`)
  if (context.verbose) {
    row('Mode', answer.mode)
    row('Cluster', clusterLine(answer))
    for (const addr of answer.addrs) row('Address', addr)
  }
  if (answer.reachability !== undefined) {
    const { reachable, detail, router } = answer.reachability
    const word = reachable === undefined ? 'unknown' : reachable ? 'yes' : 'no'
    row('Reachable', `${word}: ${shown(detail)}`)
    if (router !== '') row('Router', shown(router))
  }
  for (const relay of answer.relays) row('Relay', `${shown(relay.name)}  ${relayState(relay)}`)
  if (answer.web) row('Web', `${shown(answer.web.url)}  ${webState(answer.web)}`)
  if (answer.online) row('Peers', peersLine(answer))
  for (const disk of answer.disks) {
    const skipped = answer.skippedDisks.find(({ path }) => path === disk.path)
    if (skipped !== undefined) {
      row(
        'Disk',
        `${tilde(disk.path)}  ${disk.state === 'ok' ? shown(skipped.reason) : disk.state}`,
      )
      continue
    }
    if (hasUnknownSize(disk)) {
      row('Disk', `${tilde(disk.path)}  ${humanBytes(disk.usedBytes)} used, size unknown`)
      continue
    }
    const space = `${humanBytes(disk.usedBytes)} used, ${humanBytes(disk.leftBytes ?? disk.freeBytes)} free`
    const marks = disk.state === '' || disk.state === 'ok' ? '' : `  ${disk.state}`
    row('Disk', `${tilde(disk.path)}  ${space} of ${humanBytes(disk.capacityBytes)}${marks}`)
  }
  for (const vault of answer.vaults) if (vault.isOverflow) row('Overflow', overflowText(vault))
  if (answer.freeBytes !== undefined) row('Free', `${humanBytes(answer.freeBytes)} for new files`)
  if (answer.space !== undefined)
    row('Space', spaceLine(answer.space, answer.spaceAgeMs, context.verbose))
  if (content !== undefined && context.verbose) {
    row('Content', `${humanBytes(content.bytes)} in ${count(content.chunks, 'chunk')}`)
  }
  if (past !== undefined && (past.isPartial || past.removed + past.replaced > 0))
    row('Trash', trashUsageLine(past))
  for (const vault of answer.vaults) row('Vault', summaryText(vault))
  for (const line of publicPathLines(answer)) row('Public', line)
  for (const bucket of answer.publicBuckets) {
    row('Public', `${shown(bucket.path)}: anyone can ${rightsOf(bucket)}`)
  }
  if (providing !== undefined && answer.online && context.verbose) {
    const left = grouped(providing.waiting)
    const waiting = providing.waiting > 0 ? `, ${left} waiting` : ''
    row('Announcing', `${count(providing.roots, 'root')}${waiting}`)
  }
  if (answer.suggestion !== '') row('Tip', context.hint(answer.suggestion))
  for (const { message, hint } of context.verbose ? (health?.advice ?? []) : [])
    row('Advice', `${shown(message)}${hint && `; ${context.hint(hint)}`}`)
  const [word, color] = verdictOf(context, answer)
  row('Health', context.colors.out ? `\x1b[${color}m${word}\x1b[0m` : word)
  const problems = (health?.problems ?? []).map(({ serviceId, message, hint: given }) => {
    const hint = context.hint(given)
    return [`  ${shown(serviceId)}`, `${shown(message)}${hint === '' ? '' : `; ${hint}`}`]
  })
  for (const line of columns(problems)) context.line(line)
}

/** Returns the word that summarizes the problems, and its ANSI colour. */
function verdictOf(context: CommandContext, answer: StatusResponse): [string, number] {
  const { health, online, skippedDisks } = answer
  const { ok = false, problems = [] } = health ?? {}
  if (!ok || problems.some(({ severity }) => severity === 'critical')) return ['problems', 31]
  const isUnknown = problems.some(({ code }) => UNKNOWN.includes(code))
  if (isUnknown || skippedDisks.length > 0) return ['partly unknown', 33]
  if (problems.length === 0) return online ? ['ok', 32] : [context.hint(NOT_RUNNING), 33]
  const isAboutSync = problems.some(({ serviceId }) => serviceId === 'sync')
  return [isAboutSync ? 'sync needs attention' : 'ok, with warnings', 33]
}

function peersLine({ mode, peers }: StatusResponse): string {
  if (mode === 'local_only') return 'none, because networking is turned off'
  const limit = mode === 'cluster_only' ? "; only this drive's machines can fetch its files" : ''
  return `${grouped(peers)} connected${limit}`
}

function clusterLine({ peerId, online, cluster }: StatusResponse): string {
  const leader = cluster?.leader ?? ''
  const leads =
    leader === peerId ? ', this node is the leader' : `, leader ${leader === '' ? 'none' : leader}`
  const led = online ? leads : ''
  // A node that is alone in its cluster reports no cluster id.
  if (cluster === undefined || cluster.id === '') return `single node${led}`
  return `${cluster.id} (${cluster.role})${led}`
}

/**
 * Implements `stop`: stops the running node or device and waits for it to exit. Fails if none is
 * running.
 */
export const stop: CliCommand = async (context) => {
  if (!context.isDevice) context.requireOwnNode('stop')
  if (!(await stopNode(context))) {
    if (!context.isDevice) throw noNodeError(context.settings.dataDir)
    throw new DpsError('UNAVAILABLE', 'the device is not running', { reason: 'NODE_NOT_RUNNING' })
  }
  if (context.json) context.value({ event: 'stopped' })
  else context.line('stopped')
}

/**
 * Stops the node or device that is using the data directory, and waits for it to exit. Returns
 * false if none was running.
 */
export async function stopNode(context: CommandContext): Promise<boolean> {
  const { dataDir } = context.settings
  const { signal } = context
  const found = await context.findNode()
  if (found === undefined) return false
  if (found.isDevice) await askDevice(found, 'POST /stop', { signal })
  else {
    // Don't use the context's connection, which points to another machine if this one has just
    // become a device.
    const client = new ApiClient({ ...found, checksVersion: false })
    await client.node.stop({}, { signal }).finally(() => client.close())
  }
  const deadline = performance.now() + STOP_WAIT_MS
  while (!isDown(dataDir, found)) {
    if (performance.now() > deadline) {
      throw new DpsError(
        'DEADLINE_EXCEEDED',
        `the node (process ${found.pid}) did not stop in time`,
        {
          hint: `terminate it with: kill ${found.pid}`,
        },
      )
    }
    await delay(STOP_POLL_MS, { signal })
  }
  return true
}

/** Checks whether the node's process has exited or has released the data directory. */
function isDown(dataDir: string, node: { pid: number; instanceId: string }): boolean {
  if (!isAlive(node.pid)) return true
  const now = readApiFile(dataDir)
  if (now !== undefined) return now.instanceId !== node.instanceId
  return !existsSync(join(dataDir, 'lock'))
}
