// @module-tag full
/**
 * Clusters of real processes that lose their leader, their network, their disk and bytes of their
 * log, while clients go on. What the clients saw must be linearizable.
 */

import { readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { MIB } from '../support/data.js'
import { canMakeHosts, Hosts } from '../support/hosts.js'
import { Load, printFailOvers } from '../support/load.js'
import type { TestNode } from '../support/processes.js'
import { canMount, fillWith, smallDisk } from '../support/small-disk.js'
import { cleanUp, eventually } from '../support/temp.js'
import { TestCluster } from '../support/test-cluster.js'

test('a cluster of five continues after losing its leader and another member', async () => {
  const cluster = await TestCluster.start(5)
  const load = new Load(cluster)
  await load.begin(cluster)
  const failOversMs: number[] = []
  for (let round = 0; round < 2; round++) {
    const leader = await cluster.leader()
    const [other] = cluster.others(leader)
    await other!.kill('SIGKILL')
    const killedMs = performance.now()
    await leader.kill('SIGKILL')
    failOversMs.push(await load.recovered(killedMs))
    await Promise.all([leader.start(), other!.start()])
    await cluster.whole()
  }
  await load.end()
  printFailOvers('5 nodes, kill -9 of the leader and another', failOversMs)
})

describe('a network partition', () => {
  const able = canMakeHosts()
  if (!able) console.log('hosts: SKIPPED, they need root and network namespaces')

  test.skipIf(!able)("the majority continues, and the minority doesn't respond", async () => {
    const hosts = new Hosts(3, cleanUp)
    const cluster = await TestCluster.start(3, (at) => ({
      prefix: hosts.prefix(at),
      listen: `/ip4/${hosts.address(at)}/tcp/4101`,
      flags: ['--api', `${hosts.control(at)}:0`],
    }))
    const load = new Load(cluster)
    await load.begin(cluster)
    const failOversMs: number[] = []
    for (let round = 0; round < 2; round++) {
      const leader = await cluster.leader()
      const others = cluster.others(leader)
      const partedMs = performance.now()
      hosts.split([cluster.nodes.indexOf(leader)])
      await cluster.leader({ asked: others })
      failOversMs.push(await load.recovered(partedMs))
      const answer = cluster.client(leader).namespace.statPath({ path: '/' }, { timeoutMs: 1_500 })
      await expect(answer).rejects.toMatchObject({
        code: expect.stringMatching(/UNAVAILABLE|DEADLINE_EXCEEDED/),
      })
      hosts.heal()
      await cluster.whole()
    }
    await load.end()
    printFailOvers('3 hosts, the leader cut off', failOversMs)
  })
})

describe('a full disk', () => {
  const able = canMount()
  if (!able) console.log('full disk of a member: SKIPPED, it needs root and the right to mount')

  test.skipIf(!able)(
    'a member with a full disk does not delay the others, and recovers',
    async () => {
      const disk = smallDisk(256 * MIB)!
      const cluster = await TestCluster.start(3, (at) =>
        at === 0 ? { dataDir: join(disk, 'dps') } : {},
      )
      const [full, ...others] = cluster.nodes as [TestNode, TestNode, TestNode]
      const load = new Load(cluster, () => others)
      await load.begin(cluster)
      const filler = join(disk, 'filler')
      fillWith(filler)
      const filledMs = performance.now()
      await load.recovered(filledMs)
      // More than fits into what LevelDB had opened already.
      await eventually('the full member says so', () => {
        // The file system may release blocks that it had reserved.
        fillWith(filler, 'a')
        return /disk|space|ENOSPC/i.test(full.log)
      })
      await load.recovered(performance.now())
      rmSync(filler)
      await full.kill('SIGKILL')
      await full.start()
      await cluster.whole()
      const registers = load.registers
      for (const key of registers.keys) await registers.read(cluster.client(full), key)
      await load.end()
    },
  )
})

test('a member with a corrupt log does not count towards an election quorum until the log is repaired', async () => {
  const cluster = await TestCluster.start(3)
  const load = new Load(cluster)
  await load.begin(cluster)
  await load.recovered(performance.now())
  await eventually('something in the logs', () => load.registers.answered.length > 600)
  const leader = await cluster.leader()
  const [damaged, sound] = cluster.others(leader) as [TestNode, TestNode]
  await damaged.kill('SIGKILL')
  flipByte(join(damaged.dataDir, 'raft', 'log'))
  await leader.kill('SIGKILL')
  await damaged.start()
  expect(damaged.log).toMatch(/the Raft log has lost/)
  // It and the sound one are a majority, but what it acknowledged may be what it lost.
  await expect(cluster.leader({ timeoutMs: 5_000 })).rejects.toThrow('a leader')
  const isCatchingUp = async () =>
    (await damaged.run(['status', '--json'])).stdout.includes('catching-up')
  await eventually('the damage is reported', isCatchingUp)
  await leader.start()
  await cluster.whole()
  await load.recovered(performance.now())
  await eventually('the log is repaired', async () => !(await isCatchingUp()))
  // Now it counts again: with the leader gone, these two are the majority.
  await leader.kill('SIGKILL')
  await cluster.leader({ asked: [damaged, sound] })
  await load.recovered(performance.now())
  await load.end()
})

test('one corrupt byte in the log of one of two voters does not block writes', async () => {
  const cluster = await TestCluster.start(2)
  const load = new Load(cluster)
  await load.begin(cluster)
  await load.recovered(performance.now())
  await eventually('something in the logs', () => load.registers.answered.length > 600)
  const damaged = await cluster.leader()
  await damaged.kill('SIGKILL')
  flipByte(join(damaged.dataDir, 'raft', 'log'))
  await damaged.start()
  expect(damaged.log).toMatch(/the Raft log has lost/)
  await cluster.whole()
  await load.recovered(performance.now())
  await load.end()
})

/** In the middle of the largest file: well before the tail that a crash may tear. */
function flipByte(directory: string): void {
  const files = readdirSync(directory).map((name) => join(directory, name))
  files.sort((a, b) => statSync(b).size - statSync(a).size)
  const bytes = readFileSync(files[0]!)
  bytes[bytes.length >> 1]! ^= 0x10
  writeFileSync(files[0]!, bytes)
}
