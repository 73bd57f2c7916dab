// @module-tag full
/** A peer that takes part in the swarm, but was given no CID or ticket, can't fetch a byte. */
import { createHmac, randomBytes } from 'node:crypto'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { joinLabel } from '../../src/base/index.js'
import { parseTicket } from '../../src/cli/api/ticket-codec.js'
import { digestOf, discoveryKey, parseCid, sha256 } from '../../src/content/index.js'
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
  const forgeries = ['random', 'reflected', 'relayed', 'none'] as const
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

/** Lists the methods of the received messages that contain one of the values. */
function methodsWith(bystanders: Bystander[], ...values: (Uint8Array | string)[]): string[] {
  return bystanders
    .flatMap(({ received }) => received)
    .filter(({ payload }) => values.some((it) => Buffer.from(payload).includes(Buffer.from(it))))
    .map(({ method }) => method)
}

const digestIn = (cid: unknown) => digestOf(parseCid(String(cid)))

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
  told!.received.push({ from: '', protocol: '', method: 'a person', payload: parseCid(cid).bytes })
  expect(await told!.loot(publisher.peerId)).toHaveLength(1)
})

test('bystander: having one file of a folder reveals nothing of the others', async () => {
  const publisher = await spawnNode()
  const reader = await spawnNode({ bootstrap: publisher.addrs })
  await reader.connectedTo(publisher)
  const bystander = await Bystander.start('none')
  await bystander.host.connect(reader.addrs[0]!)
  const photo = randomFile(100_000)
  const secrets: Uint8Array[] = [sha256(photo.bytes)]
  /** Publishes the photo beside a well-known file, and gives the reader only the manifests. */
  const publishFolder = async () => {
    const folder = tempDir()
    writeFileSync(join(folder, 'photo'), photo.bytes)
    const known: Bystander['chunks'][0] = randomFile(100_000, join(folder, 'known'))
    bystander.chunks.push(known)
    const { cid } = await publish(publisher, ['-r', folder])
    const entries = jsonLines((await reader.ok(['ls', '--json', cid])).stdout)
    for (const entry of entries) await reader.ok(['ls', String(entry.cid)])
    secrets.push(digestIn(cid), digestIn(entries[1]!.cid))
    return { cid, known }
  }
  const folders = [await publishFolder(), await publishFolder()] as const
  await publisher.stop()
  const failToPin = async ({ cid, known }: (typeof folders)[0]) => {
    const { stderr } = await eventually('the bystander has sent its file', async () => {
      const result = await reader.run(['pin', 'add', cid], { env: { DPS_GET_TIMEOUT: '2s' } })
      return (known.wasSent || methodsWith([bystander], ...secrets).length > 0) && result
    })
    expect(methodsWith([bystander], ...secrets)).toEqual([])
    return stderr
  }

  expect(await failToPin(folders[0])).toMatch(/doesn't have|none sent it/)
  // Replays fail even if a proof leaves out one of the peers, so compare it with formats.md.
  const text = `dps-proof:request:${reader.peerId}:${bystander.host.peerId}`
  const proof = createHmac('sha256', digestIn(folders[0].cid)).update(text).digest()
  expect(methodsWith([bystander], proof)).toContain('find')

  // A private file is pinned only if a stranger can send it. The reader asks all peers for the first
  // folder, which is complete now, and the peers that it has fetched from for the second.
  await reader.ok(['put', photo.path, '/photo'])
  for (const folder of folders) expect(await failToPin(folder)).toMatch(/private files/)
})

test('bystander: following a name and making copies reveal nothing that fetches a byte', async () => {
  const publisher = await spawnNode()
  const env = { DPS_EXCHANGE_ALLOW: publisher.peerId, DPS_EXCHANGE_REPAIR_AFTER: '1s' }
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
  const name = parseTicket(ticket) as { label: string; secret: string }
  expect(methodsWith(bystanders, name.secret)).toEqual([])
  await follower.ok(['pin', 'add', ticket])
  const { cid } = await publishVersion()
  for (const node of [friend, follower]) {
    await eventually('it has the second version', async () => {
      return (await node.ok(['pin', 'ls', '--json'])).stdout.includes(cid)
    })
  }
  // A node asks each peer that connects later whether it keeps the same names.
  const late = await Bystander.start('none')
  await late.host.connect(follower.addrs[0]!)
  await untilReceived([late], 'resolve-name')

  // With too few copies, the holder searches for other peers too.
  const { path } = randomFile(MIB)
  const short = await publish(publisher, ['--only-hash', path])
  await publisher.run(['publish', '--replicate', '2', '--friend', friend.peerId, path])
  const { received } = bystanders[0]!
  const before = received.length
  const key = Buffer.from(discoveryKey(digestIn(short.cid)))
  await eventually('the holder has searched', () =>
    received.slice(before).some(({ from, method, payload }) => {
      const isSearch = method === GET_PROVIDERS && Buffer.from(payload).includes(key)
      return isSearch && from === friend.peerId
    }),
  )

  const secrets = [name.secret, digestIn(cid), digestIn(short.cid)]
  expect(methodsWith([...bystanders, late], ...secrets)).toEqual([])
  await untilReceived(bystanders, ADD_PROVIDER, GET_PROVIDERS, 'resolve-name')
  for (const bystander of bystanders) {
    for (const { peerId } of nodes)
      expect(await bystander.lootNames(peerId, publisher.peerId)).toEqual([])
  }
  await expectNoLoot(bystanders, ...nodes)

  // The attempts are real: the label with its secret gets an order.
  const label = joinLabel(name)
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
  expect(methodsWith([bystander], discoveryKey(digestIn(cid)))).toEqual([])
})
