import { expect, test } from 'vitest'
import { problemsOf } from '../support/problems.js'
import { eventually } from '../support/temp.js'
import { LocalNodes } from './local-nodes.js'

const states = (status: { members: readonly { name: string; state: string }[] }) =>
  Object.fromEntries(status.members.map(({ name, state }) => [name, state]))

test('status: without a leader, unresponsive members are offline', async () => {
  const nodes = new LocalNodes()
  const [one, two, three] = [
    await nodes.start('p1'),
    await nodes.start('p2'),
    await nodes.start('p3'),
  ]
  await nodes.join(two, one)
  await nodes.join(three, one)
  await eventually('all are seen', async () => {
    const { members } = await one.cluster.status()
    return members.every(({ state }) => state === 'online')
  })
  await nodes.stop('p2')
  await nodes.stop('p3')
  await eventually('nobody leads', async () => (await one.cluster.status()).leader === undefined)
  const status = await one.cluster.status()
  expect(states(status)).toEqual({ p1: 'online', p2: 'offline', p3: 'offline' })
  expect(problemsOf(status.facts).map(({ message }) => message)).toContain(
    '2 of 3 voting nodes are offline: without a majority, the cluster is read-only',
  )
})

test("status: a node knows the other nodes' names right after startup", async () => {
  const nodes = new LocalNodes()
  const [one, two] = [await nodes.start('p1'), await nodes.start('p2')]
  await nodes.join(two, one)
  await eventually('it is seen', async () => states(await two.cluster.status()).p2 === 'online')
  await nodes.stop('p1')
  await nodes.stop('p2')
  const again = await nodes.start('p2', two.root)
  expect(states(await again.cluster.status())).toEqual({ p1: 'offline', p2: 'online' })
  // The record of p1 still says "online", and no member can be asked.
  await nodes.stop('p2')
  const offline = await nodes.start('p2', two.root, { offline: true })
  expect(states(await offline.cluster.status())).toMatchObject({ p1: 'offline' })
})
