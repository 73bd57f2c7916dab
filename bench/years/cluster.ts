/**
 * Whole nodes in this process, with real connections and databases, and their background work under
 * the fast clock.
 */
import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { connect } from 'node:tls'
import { type PacedWorker, WorkerRegistry } from '../../src/base/index.js'
import { ApiClient } from '../../src/client/index.js'
import { loadSettings } from '../../src/config/index.js'
import { createNode, type DpsNode } from '../../src/node/index.js'
import { tempPath } from '../harness.js'
import { realMs, skip, sleep } from './fast-clock.js'

/** A step that takes longer waits for a timer, or hangs. The time then goes on without it. */
const STEP_MS_MAX = 5_000
/** Workers that follow each other look again within this time. */
const POLL_MS = 2_100
const PATIENCE_MS = 60_000

export interface Member {
  node: DpsNode
  client: ApiClient
  dataDir: string
}

const workers = new Set<PacedWorker>()

export async function startCluster(count: number): Promise<Member[]> {
  const { add } = WorkerRegistry.prototype
  WorkerRegistry.prototype.add = function (worker) {
    workers.add(worker as PacedWorker)
    return add.call(this, worker)
  }
  const members: Member[] = []
  for (let at = 0; at < count; at++) members.push(await startMember(at))
  const [first, ...others] = members as [Member, ...Member[]]
  const { token } = await first.client.cluster.invite({ uses: count })
  for (const { client } of others) await client.cluster.join({ token })
  await until('all members are connected', async () => {
    const swarms = await Promise.all(members.map(({ client }) => client.node.swarmPeers({})))
    return swarms.every(({ peers }) => peers.length === count - 1)
  })
  return members
}

async function startMember(at: number): Promise<Member> {
  const dataDir = tempPath(`node${at}`)
  const flags = {
    'node.name': `node${at}`,
    'network.listen': ['/ip4/127.0.0.1/tcp/0'],
    'network.mdns': false,
    // Only a node that other machines can reach has a certificate.
    'api.listen': at === 0 ? '0.0.0.0:0' : '127.0.0.1:0',
    'log.level': process.env.DPS_LOG_LEVEL ?? 'warn',
  }
  const node = await createNode(await loadSettings({ dataDir, flags, env: {} }))
  await node.start()
  return { node, client: new ApiClient(node.api), dataDir }
}

/** Skips the time, and lets the workers do what has become due. */
export async function pass(ms: number): Promise<void> {
  for (const each of [ms, POLL_MS]) {
    await rest()
    skip(each)
  }
  await rest()
}

/** Resolves when no worker is in a step. */
export async function rest(): Promise<void> {
  for (const endMs = realMs() + STEP_MS_MAX; realMs() < endMs; ) {
    const before = performance.eventLoopUtilization()
    await sleep(3)
    const { utilization } = performance.eventLoopUtilization(before)
    const busy = [...workers].map((each) => each.status()).filter((it) => it.stepMs !== undefined)
    if (busy.length === 0) return
    // Its pauses would be a third of the run.
    if (utilization < 0.3 && busy.every(({ name }) => name === 'history-check')) skip(100)
  }
}

async function until(what: string, isDone: () => Promise<boolean>): Promise<void> {
  for (const endMs = realMs() + PATIENCE_MS; !(await isDone()); await sleep(100))
    if (realMs() > endMs) throw new Error(`waited in vain until ${what}`)
}

/**
 * The steps of all nodes, by the name of the worker. @param before an earlier result, which is
 * subtracted
 */
export function workerSteps(before: Record<string, number> = {}): Record<string, number> {
  const totals: Record<string, number> = {}
  for (const { name, steps } of [...workers].map((each) => each.status()))
    totals[name] = (totals[name] ?? -(before[name] ?? 0)) + steps
  return totals
}

export function failingWorkers(): string[] {
  const failing = [...workers]
    .map((each) => each.status())
    .filter(({ state }) => state === 'failing')
  return failing.map(({ name, lastError }) => `${name}: ${lastError!.message}`)
}

/**
 * The certificate that the node shows now. OpenSSL has the real time, so the caller checks its
 * dates.
 */
export async function certificateOf({ node }: Member) {
  const port = Number(new URL(node.api.url).port)
  const socket = connect({ host: '127.0.0.1', port, rejectUnauthorized: false })
  try {
    await once(socket, 'secureConnect')
    const { raw, issuerCertificate } = socket.getPeerCertificate(true)
    return { own: new X509Certificate(raw), authority: new X509Certificate(issuerCertificate.raw) }
  } finally {
    socket.destroy()
  }
}
