// @module-tag full
/** Five peers without a cluster keep a name up to date while its followers come and go. */
import { randomBytes } from 'node:crypto'
import { expect, test } from 'vitest'
import { hashesBelow, namedSite, newReader, receivedBytes } from '../support/named-site.js'
import { jsonLines, spawnNode, type TestNode } from '../support/processes.js'
import { eventually } from '../support/temp.js'

const FOLDER_BYTES = 50_000_000
const UPDATES = 20

test('names: followers of 20 updates receive little more than the folder, and serve a newcomer', {
  timeout: 600_000,
}, async () => {
  const publisher = await spawnNode()
  const start = () => spawnNode({ bootstrap: publisher.addrs })
  const [steady, restless, late, stale] = await Promise.all([start(), start(), start(), start()])
  const followers = { steady, restless, late, stale }
  const site = namedSite(publisher)
  const video = randomBytes(FOLDER_BYTES * 0.4)
  site.write({ video })
  for (let i = 0; i < 100; i++) site.write({ [`photos/${i}`]: randomBytes(FOLDER_BYTES * 0.006) })
  const ticket = await site.publish()
  let version = 1

  const earlierBytes = new Map<TestNode, number>()
  const totalOf = async (node: TestNode) =>
    (earlierBytes.get(node) ?? 0) + (await receivedBytes(node))
  const leave = async (node: TestNode, signal: NodeJS.Signals) => {
    earlierBytes.set(node, await totalOf(node))
    await node.kill(signal)
  }
  const follow = (node: TestNode) => node.ok(['pin', 'add', ticket])
  const isCurrent = (node: TestNode) =>
    eventually(`version ${version} on ${node.peerId}`, async () => {
      const { stdout } = await node.ok(['pin', 'ls', '--json'])
      return jsonLines<{ named?: { version: number; state: string } }>(stdout).some(
        ({ named }) => named?.version === version && named.state === 'current',
      )
    })
  /** What happens after each of these updates. */
  const events: Record<number, () => Promise<unknown>> = {
    3: () => leave(restless, 'SIGTERM'),
    6: () => restless.start(),
    8: () => follow(late),
    10: () => isCurrent(stale).then(() => leave(stale, 'SIGTERM')),
    12: () => leave(restless, 'SIGKILL'),
    15: () => restless.start(),
    18: () => leave(late, 'SIGKILL'),
  }

  await Promise.all([steady, restless, stale].map(follow))
  for (let update = 1; update <= UPDATES; update++) {
    site.write({ index: `update ${update}`, [`posts/${update}`]: randomBytes(20_000) })
    if (update % 4 === 0) site.write({ video: video.fill(update, update * 1e5, update * 1e5 + 9) })
    await site.publish()
    version++
    await events[update]?.()
  }
  await Promise.all([steady, restless].map(isCurrent))
  await publisher.stop()
  // It has missed the last updates, and gets them from the other followers.
  await late.start()
  await late.ok(['swarm', 'connect', steady.addrs[0]!])
  await isCurrent(late)

  // After these restarts on new ports, the stale follower and the others can't find each other.
  for (const node of [steady, restless, late]) await leave(node, 'SIGTERM')
  await Promise.all([steady, stale].map((node) => node.start()))
  const get = async (...known: TestNode[]) => {
    const reader = newReader()
    const bootstrap = known.flatMap(({ addrs }) => ['--bootstrap', addrs[0]!])
    const { code, stdout, stderr } = await reader.run('get', ticket, '--json', ...bootstrap)
    expect(code, stderr).toBe(0)
    expect(stderr).toContain('could not reach the publisher')
    return { ...reader, name: jsonLines(stdout).at(-1)!.name }
  }
  expect((await get(stale)).name).toMatchObject({ version: 11, isPublisherReached: false })
  const newcomer = await get(stale, steady)
  expect(newcomer.name).toMatchObject({ version, isPublisherReached: false })
  expect(hashesBelow(newcomer.site)).toEqual(hashesBelow(site.path))
  const onlyStale = ['--bootstrap', stale.addrs[0]!, '--timeout', '3s']
  const again = await newcomer.run('get', ticket, '--force', ...onlyStale)
  expect(again.stderr).toContain(`no peer offers version ${version}, which was seen earlier`)
  expect(hashesBelow(newcomer.site), 'no rollback').toEqual(hashesBelow(site.path))

  await stale.ok(['swarm', 'connect', steady.addrs[0]!])
  await isCurrent(stale)
  for (const [name, node] of Object.entries(followers)) {
    const share = (node.running ? await totalOf(node) : earlierBytes.get(node)!) / FOLDER_BYTES
    console.log(`${name} received ${share.toFixed(3)} times the folder`)
    expect(share, name).toBeGreaterThan(1)
    expect(share, name).toBeLessThanOrEqual(1.2)
  }
})
