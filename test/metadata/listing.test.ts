/** Listings of a replica that applies entries while its disk is being read. */
import { expect, test } from 'vitest'
import { Namespace } from '../../src/drive/index.js'
import type {
  Command,
  MetadataMachine,
  StateGeneration,
  StateStore,
} from '../../src/metadata/index.js'
import { MemoryStateStore } from '../support/memory-state-store.js'
import { entryOf, machineOn } from './machine-support.js'
import { ATTRIBUTES, place } from './namespace-support.js'

/** Runs a function once, after a cursor was created and before it returns its first rows. */
class SlowStore implements StateStore {
  readonly #inner = new MemoryStateStore()
  meanwhile: (() => Promise<unknown>) | undefined

  generations = () => this.#inner.generations()
  remove = (generation: number) => this.#inner.remove(generation)
  setAside = (generation: number) => this.#inner.setAside(generation)

  async open(generation: number): Promise<StateGeneration> {
    const inner = await this.#inner.open(generation)
    return {
      generation,
      cursor: (range) => {
        const cursor = inner.cursor(range)
        const next = async (limit: number) => {
          const { meanwhile } = this
          this.meanwhile = undefined
          await meanwhile?.()
          return cursor.next(limit)
        }
        return { next, close: () => cursor.close() }
      },
      get: (key) => inner.get(key),
      write: (writes) => inner.write(writes),
      snapshot: () => inner.snapshot(),
      close: () => inner.close(),
    }
  }
}

const mkdir = (path: string): Command => ({
  type: 'mkdir',
  place: place(path),
  attributes: ATTRIBUTES,
  parents: true,
})
const rename = (from: string, to: string): Command => ({
  type: 'rename',
  from: place(from),
  to: place(to),
  into: false,
})

async function flushed(machine: MetadataMachine): Promise<void> {
  await (await machine.snapshot()).close()
}

async function world() {
  const store = new SlowStore()
  const machine = machineOn(store)
  await machine.open(0)
  const run = async (...commands: Command[]) => {
    const from = machine.appliedIndex + 1
    await machine.apply(commands.map((command, at) => entryOf(from + at, command)))
  }
  const metadata = { read: async () => machine }
  const namespace = new Namespace({ metadata } as never)
  const list = async (path: string, limit?: number) => {
    const names: string[] = []
    for await (const page of namespace.list(path, limit === undefined ? {} : { limit })) {
      names.push(...page.map(({ name }) => name))
    }
    return names
  }
  return { store, machine, run, list }
}

test.each([
  ['in memory', false],
  ['on the disk', true],
])('listing: a folder that is replaced concurrently is listed (change %s)', async (_, flush) => {
  const { store, machine, run, list } = await world()
  await run(mkdir('/c'), mkdir('/d'), mkdir('/e/of-e'), mkdir('/f'))
  await flushed(machine)
  const change = async () => {
    await run(rename('/e', '/d'))
    if (flush) await flushed(machine)
  }
  store.meanwhile = change
  expect(await list('/')).toEqual(['c', 'd', 'f'])
  // The other case: the folder that is being listed is replaced.
  await run(mkdir('/e/of-the-next'), { type: 'remove', place: place('/d/of-e'), recursive: true })
  await flushed(machine)
  store.meanwhile = change
  expect(await list('/d')).toEqual(['of-the-next'])
})

test("listing: removed entries don't shorten a page", async () => {
  const { machine, run, list } = await world()
  await run(...Array.from({ length: 9 }, (_, at) => mkdir(`/${at}`)))
  await flushed(machine)
  await run(
    ...[0, 1, 2, 5].map(
      (at): Command => ({ type: 'remove', place: place(`/${at}`), recursive: true }),
    ),
  )
  expect(await list('/', 3)).toEqual(['3', '4', '6'])
  expect(await list('/')).toEqual(['3', '4', '6', '7', '8'])
})
