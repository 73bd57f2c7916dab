// @module-tag slow
import { beforeEach, expect, onTestFinished, test } from 'vitest'
import { COMMANDS, encodeCommand, handlerOf } from '../../src/metadata/commands/table.js'
import {
  RELEASES,
  readFeatureLevel,
  requiredLevel,
} from '../../src/metadata/state-machine/feature-level.js'
import { MemoryStateStore } from '../support/memory-state-store.js'
import { problemsOf } from '../support/problems.js'
import { eventually } from '../support/temp.js'
import { LocalNodes } from './local-nodes.js'
import { entryOf, machineOn } from './machine-support.js'

const COMMAND = { type: 'setClusterMode', mode: 'hybrid' } as const

/** The level of the release that these tests add. */
const NEXT = RELEASES.length + 1

/** The handler of {@link COMMAND}, which gets a version that no released program has. */
const handler = COMMANDS.find(({ type }) => type === COMMAND.type) as {
  tag: number
  version?: number
  leastVersion?: () => number
}

beforeEach(() => {
  const released = RELEASES.length
  RELEASES.push({ name: 'next', commands: [], versions: { [handler.tag]: 2 } })
  handler.version = 2
  // The state machine has a copy of the handler, which also checks rights.
  const applied: { version?: number } = handlerOf({ tag: handler.tag, version: 1 })
  applied.version = 2
  onTestFinished(() => {
    RELEASES.length = released
    delete handler.version
    delete applied.version
    delete handler.leastVersion
  })
})

test('feature level: a cluster uses a new command once all members are updated', async () => {
  const nodes = new LocalNodes()
  const names = ['a', 'b', 'c']
  for (const name of names) nodes.older.set(name, NEXT - 1)
  const [a, b, c] = await Promise.all(names.map((name) => nodes.start(name)))
  await nodes.join(b!, a!)
  await nodes.join(c!, a!)
  const update = async (name: string) => {
    const { root } = nodes.running.get(name)!
    await nodes.stop(name)
    nodes.older.delete(name)
    return nodes.start(name, root)
  }

  const updated = await update('a')
  await expect(updated.metadata.execute(COMMAND)).rejects.toMatchObject({
    code: 'FAILED_PRECONDITION',
    hint: 'to see which members need an update, run: dps-node cluster status',
  })
  const warnings = problemsOf((await updated.cluster.status()).facts)
  expect(warnings.map(({ hint }) => hint)).toEqual(['update dps-node on b', 'update dps-node on c'])
  // What old members know still works.
  await updated.metadata.execute({ type: 'setUndoWindow', windowMs: 1 })
  handler.leastVersion = () => 1
  await updated.metadata.execute(COMMAND)
  delete handler.leastVersion

  const { root } = b!
  await nodes.stop('b')
  const messages = problemsOf((await updated.cluster.status()).facts).map(({ message }) => message)
  expect(messages.join()).toContain('b is not responding and may run an older version of dps-node')
  nodes.older.delete('b')
  await nodes.start('b', root)
  await expect(updated.metadata.execute(COMMAND)).rejects.toThrow('older version of dps-node')
  const last = await update('c')
  await eventually('the new command works', () =>
    last.metadata.execute(COMMAND).then(
      () => true,
      () => false,
    ),
  )
  expect(problemsOf((await updated.cluster.status()).facts)).toEqual([])
})

test('feature level: an old node is told to update before it joins', async () => {
  const nodes = new LocalNodes()
  nodes.older.set('b', NEXT - 1)
  const [a, b] = await Promise.all([nodes.start('a'), nodes.start('b')])
  await eventually(
    'the level is raised',
    () => readFeatureLevel(a.current.replica!.machine) === NEXT,
  )
  await expect(nodes.join(b, a)).rejects.toMatchObject({
    hint: 'update dps-node on the joining node',
  })
})

test('feature level: a program that is too old for the cluster stops', async () => {
  const machine = machineOn(new MemoryStateStore())
  await machine.open(0)
  const raise = (index: number, level: number) =>
    machine.apply([entryOf(index, { type: 'raiseLevel', level })])
  await raise(1, NEXT)
  expect([readFeatureLevel(machine), machine.mark.level]).toEqual([NEXT, NEXT])
  await expect(raise(2, NEXT + 1)).rejects.toMatchObject({ code: 'UNIMPLEMENTED' })
  await machine.close()
})

test('feature level: commands are sent in the newest version that all members support', () => {
  const versionAt = (level: number) => encodeCommand(COMMAND, level).version
  expect(() => versionAt(NEXT - 1)).toThrow('older version of dps-node')
  expect(versionAt(NEXT)).toBe(2)
  handler.leastVersion = () => 1
  expect(versionAt(NEXT - 1)).toBe(1)
  expect(requiredLevel({ tag: 50, version: 1 })).toBe(1)
  expect(requiredLevel({ tag: handler.tag, version: 2 })).toBe(NEXT)
  expect(requiredLevel({ tag: 9999, version: 1 })).toBe(NEXT)
})

test('feature level: an older program rejects the state once a new command has been applied', async () => {
  const store = new MemoryStateStore()
  const machine = machineOn(store)
  await machine.open(0)
  await machine.apply([entryOf(1, { type: 'setUndoWindow', windowMs: 1 })])
  expect(machine.mark.level).toBe(1)
  await machine.apply([entryOf(2, COMMAND)])
  await machine.close()
  RELEASES.pop()
  await expect(machineOn(store).open(0)).rejects.toMatchObject({ code: 'UNIMPLEMENTED' })
})
