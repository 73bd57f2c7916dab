// @module-tag full
/** A publication doesn't depend on its publisher being online, or on what the publisher remembers. */
import { randomBytes } from 'node:crypto'
import { cpSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { chooseFriend, copiesOn, publish } from '../support/commands.js'
import { untilStatus } from '../support/household.js'
import { spawnNode, type TestNode } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'
import { runTemporary } from '../support/temporary-peers.js'

function fileOf() {
  const [path, bytes] = [join(tempDir(), 'file'), randomBytes(600_000)]
  writeFileSync(path, bytes)
  return { path, bytes }
}

async function startFriend(publisher: TestNode): Promise<TestNode> {
  const env = { DPS_EXCHANGE_ALLOW: publisher.peerId }
  const friend = await spawnNode({ bootstrap: publisher.addrs, env })
  await publisher.connectedTo(friend)
  return friend
}

async function ticketOf(node: TestNode, args: readonly string[]): Promise<string> {
  return /^ticket (\S+)$/m.exec((await node.ok(['publish', ...args])).stdout)![1]!
}

async function pins(node: TestNode, cid: string): Promise<boolean> {
  return (await node.run(['pin', 'ls', cid], { ownProcess: false })).code === 0
}

test('first copies: are made once a friend is chosen, with the default grace period', async () => {
  const publisher = await spawnNode()
  const friend = await startFriend(publisher)
  const args = ['publish', '-Q', '--replicate', '1', fileOf().path]
  const { code, stdout, stderr } = await publisher.run(args)
  expect([code, stderr]).toEqual([3, expect.stringMatching(/--friend PEER_ID.*exchange\.friends/)])
  await publisher.restart()
  await untilStatus(publisher, /has 0 of 1 wanted copies/)
  expect(await pins(friend, stdout.trim())).toBe(false)
  await chooseFriend(publisher, friend)
  await eventually('the copy', () => pins(friend, stdout.trim()))
})

test('ticket: leads to a holder while the publisher is offline, with or without a node', async () => {
  const publisher = await spawnNode()
  const friend = await startFriend(publisher)
  const { path, bytes } = fileOf()
  const ticket = await ticketOf(publisher, [...copiesOn(1, friend), path])
  const later = await ticketOf(publisher, [path])
  await publisher.stop()
  for (const each of [ticket, later])
    expect((await runTemporary(['cat', each])).bytes.equals(bytes)).toBe(true)
  const reader = await spawnNode()
  await reader.ok(['pin', 'add', ticket])

  await Promise.all([friend.stop(), reader.stop()])
  const { stderr } = await runTemporary(['cat', ticket, '--timeout', '2s'])
  expect(stderr).toMatch(/the publisher is not responding .* the holder at .* is not responding/)
})

test('restored publisher: gets its publications back, and not the withdrawn ones', async () => {
  const publisher = await spawnNode()
  const friend = await startFriend(publisher)
  const reconnect = async () => {
    await publisher.start()
    await publisher.ok(['swarm', 'connect', friend.addrs[0]!])
  }
  const { cid: withdrawn } = await publish(publisher, [...copiesOn(1, friend), fileOf().path])
  await publisher.stop()
  const backup = join(tempDir(), 'backup')
  cpSync(publisher.dataDir, backup, { recursive: true })
  await reconnect()
  const { cid: forgotten } = await publish(publisher, [...copiesOn(1, friend), fileOf().path])
  await publisher.ok(['pin', 'rm', withdrawn])
  await eventually('the friend knows', async () => !(await pins(friend, withdrawn)))

  await publisher.stop()
  rmSync(publisher.dataDir, { recursive: true })
  cpSync(backup, publisher.dataDir, { recursive: true })
  await reconnect()
  await eventually('it is pinned again', async () => {
    return (await publisher.ok(['pin', 'ls', forgotten])).stdout.includes('1 of 1 copy')
  })
  await eventually('it is withdrawn again', async () => !(await pins(publisher, withdrawn)))
  await publisher.ok(['pin', 'rm', forgotten])
  await eventually('the friend knows', async () => !(await pins(friend, forgotten)))
})
