/** Ids of entries and versions of folders, under random commands. */
import { expect, test } from 'vitest'
import { DpsError } from '../../src/base/index.js'
import {
  type Command,
  currentPathOf,
  type EntryInfo,
  pastVersions,
  statEntry,
  walkEntries,
} from '../../src/metadata/index.js'
import { ATTRIBUTES, NamespaceState, place } from './namespace-support.js'
import { generator, seeds } from './random.js'

const by = 'node'

async function entriesOf(state: NamespaceState): Promise<Map<string, EntryInfo>> {
  const found = new Map([['/', statEntry(state, place('/'))]])
  for await (const { folder, entries } of walkEntries(state, 0)) {
    for (const entry of entries) found.set(`/${[...folder, entry.name].join('/')}`, entry)
  }
  return found
}

/** Everything at and below a path, without the versions of folders. */
function subtree(entries: Map<string, EntryInfo>, top: string): string {
  const lines = [...entries]
    .filter(([path]) => top === '/' || `${path}/`.startsWith(`${top}/`))
    .map(([path, { id, kind, version, attributes, expiresAtMs }]) =>
      [path, id, kind === 'directory' || version, attributes.uid, expiresAtMs].join(),
    )
  return lines.sort().join('\n')
}

const folderOf = (path: string) => path.replace(/\/[^/]*$/, '') || '/'

test.each(seeds(8))(
  'ids stay with their entries, and versions reflect what changed (%i)',
  async (seed) => {
    const state = new NamespaceState()
    const random = generator(seed)
    const somewhere = () =>
      place(Array.from({ length: 1 + random(3) }, () => 'ab'[random(2)]).join('/'))
    const command = async (): Promise<Command> => {
      const link = { kind: 'symlink' as const, target: `${state.appliedIndex}` }
      const item = { place: somewhere(), content: link, attributes: ATTRIBUTES, parents: true }
      const numbers = [0]
      for await (const page of pastVersions(state))
        numbers.push(...page.map(({ number }) => number))
      const past = numbers[random(numbers.length)]!
      const commands: Command[] = [
        { type: 'put', items: [item], closes: false, by },
        { type: 'put', items: [item], closes: false, by },
        { type: 'rename', from: somewhere(), to: somewhere(), into: false, by },
        { type: 'rename', from: somewhere(), to: somewhere(), into: true, by },
        { type: 'copy', items: [{ from: somewhere(), to: somewhere() }], by },
        { type: 'remove', place: somewhere(), recursive: true, by },
        { type: 'restore', items: [{ past }], by },
        { type: 'restore', items: [{ past, place: somewhere() }], by },
        { type: 'setAttributes', place: somewhere(), uid: 100 + state.appliedIndex },
        { type: 'setExpiry', place: somewhere(), ttlMs: 10 ** 9 },
      ]
      return commands[random(commands.length)]!
    }
    /** Where each id was first seen. */
    const seen = new Map<number, { entry: EntryInfo; folder: number }>()
    let before = await entriesOf(state)
    for (let step = 0; step < 120; step++) {
      const next = await command()
      try {
        state.run(next)
      } catch (error) {
        if (!(error instanceof DpsError)) throw error
      }
      const now = await entriesOf(state)
      const paths = new Map([...now].map(([path, { id }]) => [id, path]))
      expect(paths.size, 'no id is used twice').toBe(now.size)
      for (const [path, entry] of now) {
        const old = before.get(path)
        if (next.type === 'put' && old) expect(entry.id).toBe(old.id)
        if (next.type === 'rename' && path !== '/') expect(seen.has(entry.id)).toBe(true)
        if (!seen.has(entry.id)) seen.set(entry.id, { entry, folder: now.get(folderOf(path))!.id })
        if (old?.id !== entry.id) {
          const isTop = before.get(folderOf(path))?.id === now.get(folderOf(path))!.id
          if (isTop) expect(entry.version, `${next.type} to ${path}`).toBe(state.appliedIndex)
          continue
        }
        const isChanged = subtree(before, path) !== subtree(now, path)
        expect(entry.version, `${next.type} ${path}`).toBe(
          isChanged ? state.appliedIndex : old.version,
        )
      }
      for (const [id, { entry, folder }] of seen) {
        expect(currentPathOf(state, entry, folder)).toBe(paths.get(id))
      }
      before = now
    }
    for await (const page of pastVersions(state)) {
      state.run({
        type: 'dropVersions',
        versions: page.map(({ number }) => number),
        expiredOnly: false,
      })
    }
    expect(state.keys('V/')).toEqual([])
  },
)

test('a change below a folder aborts its conditional removal, but not an attribute update', () => {
  const state = new NamespaceState()
  const mkdir = (path: string) =>
    state.run({ type: 'mkdir', place: place(path), attributes: ATTRIBUTES, parents: true })
  mkdir('/a/b')
  mkdir('/a/c')
  const { version: expected } = statEntry(state, place('/a'))
  mkdir('/a/b/new')
  const remove = { type: 'remove', place: place('/a'), recursive: true } as const
  expect(state.refusal({ ...remove, expected })).toBe('ABORTED')
  const chmod = { type: 'setAttributes', place: place('/a'), mode: 0o700, expected } as const
  expect([state.refusal(chmod), state.refusal(chmod)]).toEqual(['OK', 'ABORTED'])
  expect(state.refusal({ ...remove, expected: statEntry(state, place('/a')).version })).toBe('OK')
})

test('a restored folder gets a new version, and so do its ancestors', async () => {
  const state = new NamespaceState()
  state.run({ type: 'mkdir', place: place('/a/b/c'), attributes: ATTRIBUTES, parents: true })
  const { version: expected } = statEntry(state, place('/a/b'))
  state.run({ type: 'remove', place: place('/a/b'), recursive: true, by })
  for await (const [removed] of pastVersions(state))
    state.run({ type: 'restore', items: [{ past: removed!.number }], by })
  const versions = ['/', '/a', '/a/b'].map((path) => statEntry(state, place(path)).version)
  expect(versions).toEqual(Array(3).fill(state.appliedIndex))
  const remove = { type: 'remove', place: place('/a/b'), recursive: true, expected } as const
  expect(state.refusal(remove)).toBe('ABORTED')
})
