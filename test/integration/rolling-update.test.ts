/** Three nodes are restarted one after the other while clients write, as for an update. */
import { expect, test } from 'vitest'
import type { TestNode } from '../support/processes.js'
import { eventually } from '../support/temp.js'
import { TestCluster } from '../support/test-cluster.js'

const WRITES_MAX = 3_000

const fileAt = ({ api, token }: TestNode, path: string, body?: string) =>
  fetch(`${api}/v1/files/${path}`, {
    method: body === undefined ? 'GET' : 'PUT',
    headers: { authorization: `Bearer ${token}` },
    signal: AbortSignal.timeout(20_000),
    ...(body !== undefined && { body }),
  })

/** Writes small files through all running nodes in turn, and remembers those that were confirmed. */
class Writer {
  readonly confirmed: number[] = []
  readonly #done: Promise<void>
  #isStopped = false

  constructor(cluster: TestCluster) {
    this.#done = this.#run(cluster)
  }

  async #run(cluster: TestCluster): Promise<void> {
    for (let n = 0; n < WRITES_MAX && !this.#isStopped; n++) {
      const { running } = cluster
      const node = running[n % running.length]
      // A node that stops doesn't answer, and nobody knows whether the file was written.
      const answer =
        node && (await fileAt(node, `written/${n}`, `file ${n}`).catch(() => undefined))
      if (answer?.ok) this.confirmed.push(n)
      await answer?.body?.cancel()
      await new Promise((resolve) => setTimeout(resolve, 20))
    }
  }

  /** Resolves when writes that began after this call were confirmed. */
  async goesOn(): Promise<void> {
    const before = this.confirmed.length
    const options = { timeoutMs: 60_000 }
    await eventually('more writes', () => this.confirmed.length > before + 3, options)
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    await this.#done
  }
}

test('three nodes are restarted one after the other, and nothing is lost', async () => {
  const cluster = await TestCluster.start(3)
  await cluster.client(cluster.nodes[0]!).namespace.mkdir({ path: '/written' })
  const writer = new Writer(cluster)
  await writer.goesOn()
  for (const node of cluster.nodes) {
    await node.kill('SIGTERM')
    await writer.goesOn()
    await node.start()
    await cluster.whole({ timeoutMs: 60_000 })
    await writer.goesOn()
  }
  await writer.stop()

  for (const n of writer.confirmed) {
    const node = cluster.nodes[n % 3]!
    expect(await (await fileAt(node, `written/${n}`)).text()).toBe(`file ${n}`)
  }
})
