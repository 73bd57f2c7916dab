import { expect, test } from 'vitest'
import { Load, printFailOvers } from '../support/load.js'
import { Registers } from '../support/registers.js'
import { PATIENCE_MS } from '../support/temp.js'
import { TestCluster } from '../support/test-cluster.js'

test('a cluster of three survives repeated kills of its leader under load', {
  tags: 'slow',
}, async () => {
  const cluster = await TestCluster.start(3)
  const load = new Load(cluster)
  await load.begin(cluster)
  const failOversMs: number[] = []
  for (let round = 0; round < 4; round++) {
    const leader = await cluster.leader()
    const killedMs = performance.now()
    await leader.kill('SIGKILL')
    failOversMs.push(await load.recovered(killedMs))
    await leader.start()
    await cluster.whole()
  }
  await load.end()
  printFailOvers('3 nodes, kill -9 of the leader', failOversMs)
})

test('a suspended leader serves no stale responses when it resumes', async () => {
  const cluster = await TestCluster.start(3)
  const registers = new Registers({ pick: () => undefined, keys: 1, timeoutMs: PATIENCE_MS })
  const [key] = registers.keys as [string]
  await registers.create(cluster.client(cluster.nodes[0]!))
  for (let round = 0; round < 2; round++) {
    const leader = await cluster.leader()
    const others = cluster.others(leader)
    process.kill(leader.pid, 'SIGSTOP')
    try {
      const next = await cluster.leader({ asked: others })
      const written = await registers.write(cluster.client(next), key)
      expect(written).toBeDefined()
      for (const node of others)
        expect(await registers.read(cluster.client(node), key)).toBe(written)
      // It waits in the stopped leader's socket, and is the first thing that it sees again.
      const late = registers.read(cluster.client(leader), key)
      await new Promise((resolve) => setTimeout(resolve, 100))
      process.kill(leader.pid, 'SIGCONT')
      expect(await late).toBe(written)
      await cluster.whole()
    } finally {
      process.kill(leader.pid, 'SIGCONT')
    }
  }
  registers.verify()
})
