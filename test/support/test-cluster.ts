/**
 * Whole clusters of real nodes, each its own process.
 *
 * @example
 * const cluster = await TestCluster.start(3)
 * const leader = await cluster.leader()
 * await leader.kill()
 * await cluster.leader({ not: leader })
 */
import { randomInt } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:net'
import type { ClusterStatusResponse, NodeKind } from '../../src/api-protocol/index.js'
import { ApiClient } from '../../src/client/index.js'
import { votersWanted } from '../../src/metadata/cluster/plan.js'
import { type SpawnOptions, spawnNode, type TestNode } from './processes.js'
import { cleanUp, eventually, PATIENCE_MS } from './temp.js'

const STATUS_TIMEOUT_MS = 2_000

/**
 * Linux gives ports from 32768 on to connections, and to listeners that want any port. So nobody
 * takes one of these before the node listens, or while it restarts. Tests that run at the same time
 * have different ones.
 */
const PORTS_FROM = 12_000
const PORTS_OF_WORKER = 2_000
const WORKERS = 10
const worker = Number(process.env.VITEST_POOL_ID ?? 0) % WORKERS
let ports = randomInt(PORTS_OF_WORKER)

export async function freePort(host = '127.0.0.1'): Promise<number> {
  for (let attempt = 0; attempt < PORTS_OF_WORKER; attempt++) {
    const port = PORTS_FROM + worker * PORTS_OF_WORKER + (ports++ % PORTS_OF_WORKER)
    const server = createServer().listen(port, host)
    const isFree = await once(server, 'listening').then(
      () => true,
      () => false,
    )
    if (!isFree) continue
    server.close()
    await once(server, 'close')
    return port
  }
  throw new Error(`no port is free on ${host}`)
}

export class TestCluster {
  readonly nodes: TestNode[]
  /** By address and token: a restarted node has others. */
  readonly #clients = new Map<string, ApiClient>()

  private constructor(nodes: TestNode[]) {
    this.nodes = nodes
    cleanUp(() => {
      for (const client of this.#clients.values()) client.close()
    })
  }

  /**
   * Resolves when all of them have caught up, see `whole`. `kinds` are those of the nodes after the
   * first.
   */
  static async start(
    count: number,
    optionsOf: (index: number) => SpawnOptions = () => ({}),
    kinds: readonly NodeKind[] = [],
  ): Promise<TestCluster> {
    const nodes = await Promise.all(
      Array.from({ length: count }, async (_, index) => {
        const listen = `/ip4/127.0.0.1/tcp/${await freePort()}`
        return spawnNode({ listen, ...optionsOf(index) })
      }),
    )
    const cluster = new TestCluster(nodes)
    const [first, ...others] = nodes
    // Nodes on other hosts answer as soon as they have a certificate.
    for (const node of cluster.nodes.filter(({ api }) => !isThisHost(api))) {
      await eventually('an answer over TLS', () =>
        cluster
          .client(node)
          .node.id({})
          .catch(() => undefined),
      )
    }
    const { token } = await cluster.client(first!).cluster.invite({ uses: others.length })
    for (const [i, node] of others.entries()) {
      await cluster.client(node).cluster.join({ token, kind: kinds[i] ?? '' })
    }
    await cluster.whole()
    return cluster
  }

  /** Adds nodes, and doesn't wait until they have caught up. */
  async add(count: number, optionsOf: (index: number) => SpawnOptions = () => ({})): Promise<void> {
    const { token } = await this.client(this.nodes[0]!).cluster.invite({ uses: count })
    const first = this.nodes.length
    const added = await Promise.all(
      Array.from({ length: count }, (_, i) => spawnNode(optionsOf(first + i))),
    )
    for (const node of added) {
      await this.client(node).cluster.join({ token })
      this.nodes.push(node)
    }
  }

  client(node: TestNode): ApiClient {
    const { api, token } = node
    const key = `${api} ${token}`
    let client = this.#clients.get(key)
    if (client === undefined) {
      client = isThisHost(api)
        ? new ApiClient({ url: api, token })
        : new ApiClient({
            url: api.replace('http:', 'https:'),
            token,
            tls: { rejectUnauthorized: false },
          })
      this.#clients.set(key, client)
    }
    return client
  }

  get running(): TestNode[] {
    return this.nodes.filter((node) => node.running)
  }

  others(...these: TestNode[]): TestNode[] {
    return this.nodes.filter((node) => !these.includes(node))
  }

  status(node: TestNode): Promise<ClusterStatusResponse> {
    return this.client(node).cluster.clusterStatus({}, { timeoutMs: STATUS_TIMEOUT_MS })
  }

  /** The running node that most of the asked ones call their leader, once there is one. */
  async leader({
    not,
    asked,
    timeoutMs = PATIENCE_MS,
  }: {
    not?: TestNode
    asked?: readonly TestNode[]
    timeoutMs?: number
  } = {}): Promise<TestNode> {
    return eventually(
      'a leader',
      async () => {
        const nodes = (asked ?? this.running).filter((node) => node !== not)
        const told = await Promise.all(
          nodes.map((node) =>
            this.status(node).then(
              ({ leader }) => leader,
              () => undefined,
            ),
          ),
        )
        return nodes.find(({ peerId }, at) => {
          const votes = told.filter((leader) => leader === peerId).length
          return told[at] === peerId && 2 * votes > this.nodes.length
        })
      },
      { timeoutMs },
    )
  }

  /**
   * Resolves when the cluster has its voters, and all nodes know the same leader and have caught
   * up.
   */
  async whole({ timeoutMs = PATIENCE_MS } = {}): Promise<void> {
    await eventually(
      `${this.nodes.length} members in step`,
      async () => {
        const all = await Promise.all(this.nodes.map((node) => this.status(node)))
        const [{ leader, term }] = all as [ClusterStatusResponse]
        const told = all.find(({ peerId }) => peerId === leader)
        if (leader === undefined || told === undefined) return false
        if (told.members.length !== this.nodes.length) return false
        const voters = all.filter(({ role }) => role === 'voter').length
        if (voters !== votersWanted(this.nodes.length)) return false
        return all.every(
          (status) =>
            status.leader === leader &&
            status.term === term &&
            status.appliedIndex >= told.commitIndex - SLACK,
        )
      },
      { timeoutMs },
    )
  }
}

/** The cluster's own housekeeping continues while it is being queried. */
const SLACK = 2

/** Nodes on other hosts accept only TLS. */
function isThisHost(api: string): boolean {
  return new URL(api).hostname === '127.0.0.1'
}
