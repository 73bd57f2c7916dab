/** When the mount trusts its cached metadata, with a node whose responses the test can delay. */
import { join } from 'node:path'
import { afterEach, expect, test, vi } from 'vitest'
import type { EntryChange } from '../../src/api-protocol/index.js'
import { DpsError } from '../../src/base/index.js'
import { ChangeFollower } from '../../src/mount/changes.js'
import { FolderListing, folderLoader } from '../../src/mount/folder-listing.js'
import { FRESH_MS, type Inode, touch } from '../../src/mount/inodes.js'
import { MountJournal } from '../../src/mount/journal.js'
import { Tree } from '../../src/mount/tree.js'
import { tempDir } from '../support/temp.js'

const ENTRY = { mode: 0o644, uid: 0, gid: 0, mtimeNs: 0n, ctimeNs: 0n, cid: '', userAttributes: [] }

afterEach(() => void vi.restoreAllMocks())

/** A drive with the file `/d/f`. An entry's size is the version at which it was written. */
async function mountOf(mounted = '/') {
  let version = 1
  const entries = new Map(['/', '/d', '/d/f'].map((path) => [path, version]))
  const calls: string[] = []
  let held: Promise<void> | undefined
  const entryAt = (path: string) => {
    const written = entries.get(path)!
    const kind = /\/[de]?$/.test(path) ? 'directory' : 'file'
    const own = { version: kind === 'file' ? written : version, sizeBytes: written }
    return { ...ENTRY, ...own, kind, name: path.split('/').at(-1) }
  }
  const namespace = {
    async statPath({ path }: { path: string }) {
      calls.push(path)
      const entry = entries.has(path) && entryAt(path)
      await held
      if (!entry) throw new DpsError('NOT_FOUND', path)
      return { entry }
    },
    async *listPath({ path }: { path: string }) {
      calls.push(`ls ${path}`)
      const listed = [...entries.keys()].filter((each) => each.startsWith(`${path}/`)).map(entryAt)
      await held
      yield { entries: listed }
    },
  }
  const link = { call: async (work: (...args: unknown[]) => unknown) => work({ namespace }, {}) }
  const journal = new MountJournal(join(tempDir(), 'journal'), false)
  const init = { path: mounted, height: 0, isStrict: false, journal, link: link as never }
  const tree = new Tree({ ...init, root: entryAt(mounted) as never })
  const follower = new ChangeFollower(tree, link as never, () => {})
  tree.feed.connect([mounted])
  tree.feed.reached(version)
  const folder = mounted === '/' ? await tree.lookUp(tree.inodes.root, 'd') : tree.inodes.root
  folder.lookups++

  /** Changes the drive, and returns a function that delivers the notification. */
  const change = (kind: EntryChange['kind'], path: string, from = '') => {
    const at = ++version
    if (kind === 'removed') entries.delete(path)
    else entries.set(path, at)
    return () => {
      follower.apply({ kind, path, from, version: at })
      tree.feed.reached(at)
    }
  }
  /** Runs `ask`, and delays its response until `meanwhile` has run. */
  const overtaken = async (ask: () => Promise<unknown>, meanwhile: () => void) => {
    let release = () => {}
    held = new Promise((resolve) => {
      release = resolve
    })
    const count = calls.length
    const asking = ask()
    await vi.waitUntil(() => calls.length > count)
    meanwhile()
    held = undefined
    release()
    await asking
  }
  const sizeOf = (name: string, thread = 1, parent: Inode = folder) =>
    tree.lookUp(parent, name, thread).then(
      ({ facts }) => facts.sizeBytes,
      () => 'missing',
    )
  const list = async (thread = 1) => {
    const listing = new FolderListing({ tree, folder, load: folderLoader(tree, folder, thread) })
    const dirents = await listing.read(2, 4096, true)
    return dirents.map((entry) => entry.toString('utf8', 152, 152 + entry.readUInt32LE(144)))
  }
  return { tree, folder, calls, change, overtaken, sizeOf, list }
}

function advance(clock: typeof Date | typeof performance, ms: number): void {
  const now = clock.now.bind(clock)
  vi.spyOn(clock, 'now').mockImplementation(() => now() + ms)
}

test('mount cache: after an hour, one call confirms attributes, listings and missing names', async () => {
  const { calls, sizeOf, list } = await mountOf()
  const all = async () => [await list(), await sizeOf('f'), await sizeOf('none')]
  const first = await all()
  advance(performance, 3_600_000)
  // The clock then stands still, because a confirmation that was this quick doesn't last long.
  const confirmedMs = performance.now()
  let ticks = 0
  vi.spyOn(performance, 'now').mockImplementation(() => confirmedMs + Math.min(++ticks, 8))
  calls.length = 0
  expect(await all()).toEqual(first)
  expect(calls).toEqual(['/'])
})

test.each([
  { kind: 'changed', name: 'f', expected: 2 },
  { kind: 'removed', name: 'f', expected: 'missing' },
  { kind: 'added', name: 'g', expected: 2 },
] as const)('mount cache: a response that was overtaken is not cached ($kind)', async (each) => {
  const { kind, name, expected } = each
  for (const ask of ['sizeOf', 'list'] as const) {
    const mount = await mountOf()
    await mount.overtaken(
      () => (ask === 'list' ? mount.list() : mount.sizeOf(name)),
      () => mount.change(kind, `/d/${name}`)(),
    )
    const inode = mount.folder.children?.get(name)
    if (inode !== undefined) expect(mount.tree.ttlMs(inode)).toBe(0)
    expect(await mount.sizeOf(name)).toBe(expected)
    expect((await mount.list()).includes(name)).toBe(kind !== 'removed')
  }
})

test('mount cache: a name is not missing from a folder that was moved during the lookup', async () => {
  const { tree, folder, change, sizeOf } = await mountOf()
  change('removed', '/d/f')
  const notify = change('moved', '/e', '/d')
  change('added', '/e/f')
  expect(await sizeOf('f')).toBe('missing')
  notify()
  tree.feed.reached(4)
  expect(tree.pathOf(folder)).toBe('/e')
  expect(await sizeOf('f')).toBe(4)
})

test.each([
  { what: 'ten seconds', clock: performance },
  { what: 'sleep, which only the wall clock notices', clock: Date },
])('mount cache: a feed that is silently dead is noticed after $what', async ({ clock }) => {
  const { change, sizeOf } = await mountOf()
  expect(await sizeOf('f')).toBe(1)
  change('changed', '/d/f')
  expect(await sizeOf('f')).toBe(1)
  advance(clock, 10_000)
  expect(await sizeOf('f')).toBe(2)
})

test('mount cache: a new program sees a new file whose notification is still on its way', async () => {
  const { change, sizeOf, list } = await mountOf()
  expect([await sizeOf('g'), await list()]).toEqual(['missing', ['f']])
  setImmediate(change('added', '/d/g'))
  expect(await Promise.all([sizeOf('g', 2), list(3)])).toEqual([2, ['f', 'g']])
})

test('mount cache: nothing is trusted across a break in the feed', async () => {
  const { tree, calls, sizeOf, list } = await mountOf()
  const all = async () => [await sizeOf('f'), await sizeOf('none'), await list()]
  await all()
  for (const step of [() => tree.feed.disconnect(), () => tree.feed.connect(['/'])]) {
    step()
    calls.length = 0
    await all()
    expect(calls).toEqual(['/d/f', '/d/none', 'ls /d'])
  }
})

test('mount cache: replacing the mounted folder invalidates everything in it', async () => {
  const { change, sizeOf } = await mountOf('/d')
  expect(await sizeOf('f')).toBe(1)
  change('removed', '/d/f')
  change('moved', '/d', '/e')()
  expect(await sizeOf('f')).toBe('missing')
})

test("mount cache: a folder keeps the ctime of this mount's change until somebody else changes it", async () => {
  const { tree, folder, change, calls } = await mountOf()
  const ctime = async () => (await tree.current(folder)).facts.ctimeNs
  touch(folder)
  const shown = await ctime()
  advance(performance, 2 * FRESH_MS)
  calls.length = 0
  expect(await ctime()).toBe(shown)
  expect(calls).toContain('/d')
  change('added', '/d/g')()
  expect(await ctime()).toBe(ENTRY.ctimeNs)
})
