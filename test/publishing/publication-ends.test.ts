// @module-tag slow
/** A publication ends on whole nodes: strangers can no longer fetch it, and the commands say so. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { multiaddr } from '@multiformats/multiaddr'
import { expect, test } from 'vitest'
import { parseCid } from '../../src/content/index.js'
import { clientOf } from '../exchange/support.js'
import { bareNode } from '../network/calls-support.js'
import { copiesOn, metric, publish, publishedOf } from '../support/commands.js'
import { randomBytes } from '../support/data.js'
import { jsonLines, spawnNode, type TestNode } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'

async function friends(env = {}) {
  const publisher = await spawnNode()
  const allow = { DPS_EXCHANGE_ALLOW: publisher.peerId, ...env }
  const holder = await spawnNode({ bootstrap: publisher.addrs, env: allow })
  await publisher.connectedTo(holder)
  const site = tempDir()
  writeFileSync(join(site, 'film'), randomBytes(1_000_000, 1))
  const update = (text: string) => writeFileSync(join(site, 'index.html'), text)
  return { publisher, holder, site, update }
}

async function serves(node: TestNode, cid: string): Promise<boolean> {
  const stranger = await bareNode()
  await stranger.libp2p.dial(node.addrs.map((addr) => multiaddr(addr)))
  return (await clientOf(stranger).has(node.peerId, [parseCid(cid)]))[0]!
}

const pinsOf = async (node: TestNode) => jsonLines((await node.ok(['pin', 'ls', '--json'])).stdout)

/** Tries again with a longer time if the machine is too slow to make the copy before it expires. */
async function publishBriefly(
  seconds: number,
): Promise<{ publisher: TestNode; holder: TestNode; cid: string }> {
  const { publisher, holder, site } = await friends()
  const args = ['publish', '--json', '-r', site, ...copiesOn(1, holder), '--ttl', `${seconds}s`]
  const { code, stdout, stderr } = await publisher.run(args)
  expect([0, 3], stderr).toContain(code)
  if (code === 0) return { publisher, holder, cid: publishedOf(stdout).cid }
  await Promise.all([publisher.stop(), holder.stop()])
  return await publishBriefly(4 * seconds)
}

test('ends: after its --ttl, neither the publisher nor a holder serves or announces a file', async () => {
  const { publisher, holder, cid } = await publishBriefly(5)
  for (const node of [publisher, holder]) {
    await eventually('the listing ends', async () => (await pinsOf(node)).length === 0)
    expect(await serves(node, cid)).toBe(false)
    await eventually('the announcement ends', async () => {
      return (await metric(node, 'dps_discovery_keys')).get('') === 0
    })
  }
})

test('ends: a friend keeps the newest version within its quota, and stops serving withdrawn ones', async () => {
  const { publisher, holder, site, update } = await friends({ DPS_EXCHANGE_QUOTA: '1500KB' })
  const version = async (text: string) => {
    update(text)
    return (await publish(publisher, ['-r', site, ...copiesOn(1, holder)])).cid
  }
  const [first, second] = [await version('first'), await version('second')]
  expect((await publisher.ok(['pin', 'ls', first])).stdout).toContain('(published, 1 of 1 copy)')
  // Reading a part of it must not keep that part public.
  await holder.ok(['get', `${first}/index.html`, '-o', join(tempDir(), 'index.html')])
  const [{ cid: part }] = jsonLines<{ cid: string }>(
    (await holder.ok(['stat', '--json', `${first}/index.html`])).stdout,
  ) as [{ cid: string }]

  const { stderr } = await publisher.ok(['pin', 'rm', first])
  expect(stderr).toMatch(/1 holder no longer serves it|could not be reached/)
  await eventually('the end', async () => (await holder.run(['pin', 'ls', first])).code === 4)
  expect([await serves(holder, first), await serves(holder, part)]).toEqual([false, false])
  expect(await serves(holder, second)).toBe(true)
  expect((await holder.ok(['pin', 'ls'])).stdout).toContain(
    `${first} copy for ${publisher.peerId}  (withdrawn: not served`,
  )
  expect(await pinsOf(holder)).toContainEqual(
    expect.objectContaining({ cid: second, state: 'copy', publisher: publisher.peerId }),
  )
  expect(await version('first')).toBe(first)
  expect(await serves(holder, first)).toBe(true)

  await holder.stop()
  const [removed] = jsonLines((await publisher.ok(['pin', 'rm', '--json', second])).stdout)
  expect(removed!.holders).toEqual({ stopped: [], serving: [], unreached: [holder.peerId] })
  await holder.start()
  await eventually('it learns of the end', async () => !(await serves(holder, second)))
  await holder.ok(['gc'])
  expect(await pinsOf(holder)).toMatchObject([{ cid: first }])
})
