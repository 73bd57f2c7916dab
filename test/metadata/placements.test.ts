// @module-tag slow
/** A node that follows the changes of its placements knows what is placed on it. */
import { expect, test } from 'vitest'
import { encodeCommand } from '../../src/metadata/commands/table.js'
import {
  type Command,
  contentsOfExtents,
  contentsPlacedOn,
  endOfPage,
  extentOf,
  isPlacedOn,
  latestLedgerPage,
  ledgerKeysSince,
  PlacementChanges,
} from '../../src/metadata/index.js'
import { encodeEntry, encodeProposal } from '../../src/metadata/state-machine/codec.js'
import { STATE_RANGE } from '../../src/metadata/state-machine/keys.js'
import { MARK_KEY } from '../../src/metadata/state-machine/mark.js'
import type { Entry } from '../../src/raft/index.js'
import { MemoryStateStore } from '../support/memory-state-store.js'
import { machineOn } from './machine-support.js'
import { ATTRIBUTES, checkLedger, fileId, NamespaceState, place } from './namespace-support.js'
import { seeds } from './random.js'
import { PEERS, RandomCommands } from './random-commands.js'

const hex = (id: Uint8Array) => Buffer.from(id).toString('hex')

/** A node's disk, as a loop keeps it that only follows the changes. */
class Follower {
  readonly changes: PlacementChanges
  readonly disk = new Set<string>()
  readonly #peerId: string

  constructor(peerId: string) {
    this.#peerId = peerId
    this.changes = new PlacementChanges(peerId)
  }

  /** @param between runs after the changes were taken */
  async look(state: NamespaceState, between = () => {}): Promise<void> {
    const { extents, contents, end } = this.changes.take()
    between()
    const look = (fileIds: readonly Uint8Array[]) => {
      for (const id of fileIds) {
        if (isPlacedOn(state, this.#peerId, id)) this.disk.add(hex(id))
        else this.disk.delete(hex(id))
      }
    }
    look(contents)
    for await (const fileIds of contentsOfExtents(state, extents)) look(fileIds)
    end(true)
  }
}

test.each(seeds(20))('any sequence of commands, tracked by keys alone (%i)', async (seed) => {
  const state = new NamespaceState()
  const followers = PEERS.map((peerId) => new Follower(peerId))
  const commands = new RandomCommands(state, seed, (command) => {
    state.run(command)
    for (const { changes } of followers) changes.add(state.written, state)
  })
  for (let step = 0; step < 60; step++) {
    await commands.step()
    checkLedger(state)
    if (commands.random(3) > 0) continue
    const between = commands.pick([() => {}, () => commands.put(), () => commands.remove()])
    await commands.pick(followers).look(state, between)
  }
  for (const [i, follower] of followers.entries()) {
    await follower.look(state)
    expect(follower.changes.isEmpty).toBe(true)
    const held = new Set<string>()
    for await (const page of contentsPlacedOn(state, PEERS[i]!))
      for (const id of page) held.add(hex(id))
    expect([...follower.disk].sort()).toEqual([...held].sort())
  }
})

test.each(seeds(10))(
  'any sequence of commands, tracked from saved positions (%i)',
  async (seed) => {
    const state = new NamespaceState()
    const commands = new RandomCommands(state, seed, (command) => void state.run(command))
    const followers = PEERS.map((peerId) => new Follower(peerId))
    const positions = PEERS.map(() => endOfPage(latestLedgerPage(state)))
    for (let step = 0; step < 80; step++) {
      await commands.step()
      if (commands.random(3) > 0) continue
      const i = commands.random(PEERS.length)
      const follower = followers[i]!
      follower.changes.add(ledgerKeysSince(state, positions[i]!)!, state)
      positions[i] = endOfPage(latestLedgerPage(state))
      await follower.look(state)
      const held = new Set<string>()
      for await (const page of contentsPlacedOn(state, PEERS[i]!))
        for (const id of page) held.add(hex(id))
      expect(follower.disk).toEqual(held)
    }
  },
)

test('a file that leaves an extent while its former holder is checking it is not forgotten', async () => {
  const state = new NamespaceState()
  const former = new Follower('peer-a')
  const run = (command: Command) => {
    state.run(command)
    former.changes.add(state.written, state)
  }
  run({ type: 'openTransaction', holder: 'peer-a', ttlMs: 1000 })
  const items = ['one', 'two'].map((name) => {
    const content = { kind: 'file' as const, fileId: fileId(name), sizeBytes: 1, policy: '' }
    return { place: place(`/${name}`), content, attributes: ATTRIBUTES }
  })
  run({ type: 'put', transactionId: 1, items, closes: true })
  await former.look(state)
  expect(former.disk.size).toBe(2)
  const versionOf = (extent: number) => extentOf(state, extent)!.version
  run({
    type: 'placeExtents',
    extents: [{ extent: 1, version: versionOf(1), holders: ['peer-b'] }],
  })
  const extents = [{ extent: 1, version: versionOf(1) }]
  run({ type: 'confirmExtents', peerId: 'peer-b', extents })
  await former.look(state, () => run({ type: 'remove', place: place('/one'), recursive: false }))
  await former.look(state)
  expect(former.disk.size).toBe(0)
})

test.each(seeds(5))('replicas stay identical, whether or not they restart (%i)', async (seed) => {
  const state = new NamespaceState()
  const entries: Entry[] = []
  const commands = new RandomCommands(state, seed, (command) => {
    state.run(command)
    const none = { session: 0, seq: 0, lowest: 0 }
    const proposal = encodeProposal({
      ...encodeCommand(command),
      ...none,
    })
    const data = encodeEntry(state.timeMs, proposal)
    entries.push({ kind: 'command', index: state.appliedIndex, term: 1, data })
  })
  for (let step = 0; step < 60; step++) await commands.step()
  const rowsOf = async (restarts: boolean): Promise<string[]> => {
    const store = new MemoryStateStore()
    let machine = machineOn(store)
    await machine.open(1)
    for (const entry of entries) {
      await machine.apply([entry])
      if (!restarts || commands.random(5) > 0) continue
      await machine.close()
      machine = machineOn(store)
      await machine.open(1)
    }
    const rows: string[] = []
    for await (const page of machine.range(STATE_RANGE)) {
      for (const row of page) rows.push(row.map(hex).join(' '))
    }
    // Commands don't write it.
    return rows.filter((row) => !row.startsWith(hex(Buffer.from('m/epoch'))))
  }
  const rows = [...state.rows.values()].map((row) => row.map(hex).join(' ')).sort()
  expect(await rowsOf(false)).toEqual(rows)
  expect((await rowsOf(true)).filter((row) => !row.startsWith(hex(MARK_KEY)))).toEqual(rows)
})
