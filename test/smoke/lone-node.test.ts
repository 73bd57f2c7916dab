/** One node that nobody is connected to, at first. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { metric, publish } from '../support/commands.js'
import { jsonLines, spawnNode } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'

test('lone node: knows which content it stores, and announces nothing that was freed', {
  tags: 'slow',
}, async () => {
  const node = await spawnNode()
  const folder = join(tempDir(), 'folder')
  mkdirSync(folder)
  for (let n = 0; n < 40; n++) writeFileSync(join(folder, `${n}`), `file ${n}`)
  const { cid } = await publish(node, ['-r', folder])
  expect(node.log).not.toContain('MaxListenersExceededWarning')

  const found = await node.ok(['routing', 'findprovs', cid, '--json'])
  expect(jsonLines(found.stdout)).toEqual([
    { peerId: node.peerId, addrs: node.addrs.map((addr) => addr.replace(/\/p2p\/.*/, '')) },
  ])
  const copies = JSON.parse((await node.ok(['stat', cid, '--json'])).stdout).copies
  expect(copies).toMatchObject([{ peerId: node.peerId }])

  const announced = async () => (await metric(node, 'dps_discovery_keys')).get('')
  await eventually('all files are to be announced', async () => (await announced()) === 41)
  await node.ok(['pin', 'rm', cid])
  await node.ok(['gc'])
  expect(await announced()).toBe(0)
  expect((await node.run(['routing', 'findprovs', cid])).code).toBe(4)

  // Freed while no node ran: forgotten at the next start.
  const second = await publish(node, ['-r', folder])
  await eventually('announced again', async () => (await announced()) === 41)
  await node.stop()
  await node.ok(['pin', 'rm', second.cid])
  await node.ok(['gc'])
  await node.start()
  await eventually('nothing is announced', async () => (await announced()) === 0)
  await node.stop()
})
