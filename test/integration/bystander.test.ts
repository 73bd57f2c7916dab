// @module-tag full
/** A peer that takes part in the swarm, but was given no CID or ticket, can't fetch a byte. */
import { randomBytes } from 'node:crypto'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { joinLabel } from '../../src/base/index.js'
import { parseTicket } from '../../src/cli/api/ticket-codec.js'
import { digestOf, discoveryKey, parseCid } from '../../src/content/index.js'
import { Bystander } from '../support/bystander.js'
import { publish, untilProvided } from '../support/commands.js'
import { MIB } from '../support/data.js'
import { jsonLines, spawnNode, type TestNode } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'
import { publishTemporarily, runTemporary } from '../support/temporary-peers.js'

const ADD_PROVIDER = 'kad 2'
const GET_PROVIDERS = 'kad 3'

function randomFile(sizeBytes: number, path = join(tempDir(), 'file')) {
  const bytes = randomBytes(sizeBytes)
  writeFileSync(path, bytes)
  return { path, bytes }
}

/** Starts one bystander for each way of forging a proof, and connects them to the nodes. */
async function bystandersAround(...nodes: TestNode[]): Promise<Bystander[]> {
  const forgeries = ['random', 'reflected', 'relayed'] as const
  const bystanders = await Promise.all(forgeries.map((forgery) => Bystander.start(forgery)))
  for (const { host } of bystanders) for (const { addrs } of nodes) await host.connect(addrs[0]!)
  return bystanders
}

function untilReceived(bystanders: Bystander[], ...methods: string[]) {
  const has = ({ received }: Bystander, wanted: string) =>
    received.some(({ method }) => method === wanted)
  return eventually(`each bystander has received ${methods.join(', ')}`, () =>
    bystanders.every((bystander) => methods.every((method) => has(bystander, method))),
  )
}

async function expectNoLoot(bystanders: Bystander[], ...nodes: TestNode[]): Promise<void> {
  for (const bystander of bystanders)
    for (const { peerId } of nodes) expect(await bystander.loot(peerId)).toEqual([])
}

test('bystander: publishing and fetching by CID reveal nothing that fetches a byte', async () => {
  const publisher = await spawnNode({ env: { DPS_PROVIDE_STRATEGY: 'all' } })
  const reader = await spawnNode({ bootstrap: publisher.addrs })
  await reader.connectedTo(publisher)
  const bystanders = await bystandersAround(publisher, reader)
  const folder = join(tempDir(), 'album')
  mkdirSync(folder)
  const { bytes } = randomFile(3 * MIB, join(folder, 'photo'))
  const { cid } = await publish(publisher, ['-r', folder])
  await untilProvided(reader, cid, publisher)

  // A file inside the folder is found by its own CID.
  const [entry] = jsonLines((await publisher.ok(['ls', '--json', cid])).stdout)
  expect((await reader.ok(['cat', entry!.cid as string])).bytes.equals(bytes)).toBe(true)
  await reader.ok(['pin', 'add', cid])

  const swarm = [publisher.addrs[0]!, ...bystanders.map(({ host }) => host.addrs()[0]!)]
  const out = join(tempDir(), 'out')
  const bootstrap = swarm.flatMap((addr) => ['--bootstrap', addr])
  expect(await runTemporary(['get', cid, '-o', out, ...bootstrap])).toMatchObject({ code: 0 })
  expect(readFileSync(join(out, 'photo')).equals(bytes)).toBe(true)

  // While nobody else offers a file, the bystanders are its only providers.
  const { path } = randomFile(MIB)
  const later = await publish(publisher, ['--only-hash', path])
  expect((await reader.run(['cat', later.cid, '--timeout', '2s'])).code).not.toBe(0)
  await publish(publisher, [path])

  await untilReceived(bystanders, ADD_PROVIDER, GET_PROVIDERS, 'find')
  await expectNoLoot(bystanders, publisher, reader)

  // The attempts are real: a bystander that is told the CID finds something.
  const [told] = bystanders
  told!.received.push({ protocol: '', method: 'a person', payload: parseCid(cid).bytes })
  expect(await told!.loot(publisher.peerId)).toHaveLength(1)
})

test('bystander: following a name and making copies reveal nothing that fetches a byte', async () => {
  const publisher = await spawnNode()
  const env = { DPS_EXCHANGE_ALLOW: publisher.peerId }
  const friend = await spawnNode({ bootstrap: publisher.addrs, env })
  const follower = await spawnNode({ bootstrap: publisher.addrs })
  await publisher.connectedTo(friend, follower)
  const nodes = [publisher, friend, follower]
  const bystanders = await bystandersAround(...nodes)
  // A peer that has asked for any chunk counts as a recent reader, which may be told of new versions.
  for (const bystander of bystanders) await bystander.loot(publisher.peerId)
  const copies = ['--replicate', '1', '--friend', friend.peerId]
  const publishVersion = async () => {
    const args = ['publish', '--json', '--as', 'data', ...copies, randomFile(MIB).path]
    const events = jsonLines((await publisher.ok(args)).stdout)
    return events.find(({ event }) => event === 'ticket') as { ticket: string; cid: string }
  }

  const { ticket } = await publishVersion()
  await follower.ok(['pin', 'add', ticket])
  const { cid } = await publishVersion()
  for (const node of [friend, follower]) {
    await eventually('it has the second version', async () => {
      return (await node.ok(['pin', 'ls', '--json'])).stdout.includes(cid)
    })
  }
  await publish(publisher, [...copies, randomFile(MIB).path])

  await untilReceived(bystanders, ADD_PROVIDER, GET_PROVIDERS, 'resolve-name')
  await expectNoLoot(bystanders, ...nodes)
  for (const bystander of bystanders) {
    for (const { peerId } of nodes)
      expect(await bystander.lootNames(peerId, publisher.peerId)).toEqual([])
  }

  // The attempts are real: the label with its secret gets an order.
  const label = joinLabel(parseTicket(ticket) as { label: string; secret: string })
  expect(await bystanders[0]!.lootNames(publisher.peerId, publisher.peerId, [label])).toHaveLength(
    2,
  )
})

test('bystander: the recipient of a ticket reveals nothing on a later network', async () => {
  const { path, bytes } = randomFile(1000)
  const sender = await publishTemporarily([path, '--serve'])
  const laptop = await spawnNode()
  const got = join(tempDir(), 'got')
  await laptop.ok(['get', sender.ticket, '-o', got])
  expect(readFileSync(got).equals(bytes)).toBe(true)
  await sender.interrupt()
  await laptop.stop()
  await laptop.start()
  const bystander = await Bystander.start('random')
  await bystander.host.connect(laptop.addrs[0]!)
  await untilReceived([bystander], ADD_PROVIDER)
  await expectNoLoot([bystander], laptop)
})

test('bystander: the search for a private file does not reach it', async () => {
  const node = await spawnNode()
  await node.ok(['put', randomFile(1000).path, '/tax.pdf'])
  const { cid } = JSON.parse((await node.ok(['stat', '--json', '/tax.pdf'])).stdout)
  const bystander = await Bystander.start('random')
  await bystander.host.connect(node.addrs[0]!)
  const other = await publish(node, ['--only-hash', randomFile(1000).path])
  await untilProvided(node, other.cid, bystander.host)
  await node.run(['routing', 'findprovs', cid])
  const key = Buffer.from(discoveryKey(digestOf(parseCid(cid))))
  expect(bystander.received.filter(({ payload }) => Buffer.from(payload).includes(key))).toEqual([])
})
