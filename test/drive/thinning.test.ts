// @module-tag slow
/** Which versions of an open file are kept, and which removed files skip the trash. */
import { describe, expect, test, vi } from 'vitest'
import { DAY_MS, HOUR_MS } from '../../src/base/index.js'
import type { Handle } from '../../src/drive/index.js'
import { changeNotes, placeOf, S3_VERSIONS_ATTRIBUTE } from '../../src/metadata/index.js'
import {
  RETAINED,
  RETAINED_KEY,
  releasedBlocks,
  retainedBlocks,
} from '../../src/metadata/seals/retention.js'
import { bytesOfKey } from '../../src/metadata/state-machine/keys.js'
import { checkLedger, NamespaceState } from '../metadata/namespace-support.js'
import { collect } from '../support/files.js'
import { bytesAt, NamespaceWorld, putBytes } from '../support/namespace.js'

const MINUTE_MS = 60_000
const MOUNT = { client: 'mount', owner: 'me' }
const OTHER = { client: 'mount', owner: 'someone else' }

async function setUp() {
  const world = await NamespaceWorld.create()
  const { state } = world.metadata
  const node = await world.start()
  const { editing, namespace } = node
  const open = async (path: string, by = MOUNT) =>
    (await editing.open(path, { ...by, canWrite: true, create: true })).handle
  const write = async ({ id, client }: Handle, text: string) => {
    const { file } = editing.writable(id, client.owner).named
    file.resize(0)
    await file.write(0, [{ length: text.length, bytes: Buffer.from(text) }])
  }
  const commit = async (handle: Handle, ...texts: string[]) => {
    for (const text of texts) {
      await write(handle, text)
      await editing.sync(handle)
    }
  }
  const setBlocks = (blocks: ReturnType<typeof retainedBlocks>) =>
    state.rows.set(RETAINED_KEY, [bytesOfKey(RETAINED_KEY), RETAINED.encode(blocks)])
  return {
    state,
    editing,
    namespace,
    open,
    write,
    commit,
    setBlocks,
    put: (path: string, text: string) => putBytes(node, path, Buffer.from(text)),
    text: async (path: string) => String(await bytesAt(node, path)),
    /** Opens a file, commits each text, and closes it. */
    async save(path: string, texts: string[], by = MOUNT) {
      const handle = await open(path, by)
      await commit(handle, ...texts)
      await editing.close(handle)
      // Commits in quick succession would be undone together.
      await editing.endSharedWrites()
    },
    /** The texts of a file's past versions, oldest first. */
    async versions(path: string) {
      const texts = []
      for (const { number } of await namespace.past.versions(path)) {
        const content = await namespace.past.open(path, number)
        texts.unshift(String(Buffer.concat(await collect(content.stream()))))
        content.close()
      }
      return texts
    },
    async undo(options: { path?: string; sinceMs?: number } = {}) {
      const entries = (await collect(namespace.past.undo(options))).flat()
      expect(entries.filter(({ error }) => error)).toEqual([])
      return entries.map(({ path }) => path)
    },
    trash: async () =>
      (await collect(namespace.past.trash({ all: true }))).flat().map(({ path }) => path),
    seal() {
      const { appliedIndex: index, timeMs } = state
      setBlocks([...retainedBlocks(state), { height: index, index, timeMs, ranMs: 0 }])
    },
  }
}

describe('the versions of an open file', () => {
  test('commits through one handle replace each other, and undo as one change', async () => {
    const { put, save, versions, undo, text, state } = await setUp()
    await put('/db', 'original')
    await save('/db', ['1', '2', '3'])
    await save('/db', ['4', '5'])
    expect(await versions('/db')).toEqual(['original', '3'])
    // The original, '3' and '5'.
    expect(state.keys('c/')).toHaveLength(3)
    checkLedger(state)
    for (const expected of ['3', 'original']) {
      await undo()
      expect(await text('/db')).toBe(expected)
    }
  })

  test('the version from before the open is kept, even if the first commit repeats it', async () => {
    const { put, save, versions } = await setUp()
    await put('/db', 'original')
    await save('/db', ['original', '1', '2'])
    expect(await versions('/db')).toEqual(['original'])
  })

  test('what others wrote or found is kept', async () => {
    const { open, write, commit, put, versions, editing } = await setUp()
    const [mine, theirs, second] = [await open('/db'), await open('/db', OTHER), await open('/db')]
    await commit(mine, 'a', 'before a put')
    await put('/db', 'put')
    await commit(mine, 'b', 'before a second handle')
    await commit(second, 'c', 'before another program')
    editing.noteWriters(mine, 2)
    await commit(mine, 'd', 'before another user')
    await commit(theirs, 'e', 'theirs')
    await commit(mine, 'mine')
    await write(theirs, 'overwritten')
    await commit(mine, 'of both', 'f', 'now')
    expect(await versions('/db')).toEqual([
      'before a put',
      'put',
      'before a second handle',
      'before another program',
      'before another user',
      'e',
      'theirs',
      'mine',
      'of both',
    ])
  })

  test("a commit of attributes doesn't make another's version look like the handle's own", async () => {
    const { open, commit, put, versions, editing } = await setUp()
    const handle = await open('/db')
    const chmod = async (mode: number) => {
      editing.writable(handle.id, 'me').named.file.setAttributes({ mode })
      await editing.sync(handle)
    }
    await commit(handle, '1')
    await chmod(0o600)
    await commit(handle, '2')
    await put('/db', 'put')
    await chmod(0o640)
    await commit(handle, '3')
    expect(await versions('/db')).toEqual(['2', 'put'])
  })

  test('a rename keeps a version, and undo steps back through it', async () => {
    const { open, commit, versions, editing, undo, text, namespace } = await setUp()
    const handle = await open('/a')
    await commit(handle, '1', '2')
    await editing.rename('/a', '/b')
    await editing.endSharedWrites()
    await commit(handle, '3', '4')
    expect(await versions('/b')).toEqual(['2'])
    await undo()
    await undo()
    expect(await text('/a')).toBe('2')
    await undo()
    await expect(namespace.stat('/a')).rejects.toMatchObject({ code: 'NOT_FOUND' })
  })

  test('a snapshot or bucket versioning keeps its versions', async () => {
    const { open, commit, save, versions, seal, namespace, state } = await setUp()
    const handle = await open('/db')
    await commit(handle, '1', 'sealed')
    seal()
    await commit(handle, '2', '3')
    expect(await versions('/db')).toEqual(['sealed'])

    await namespace.mkdir('/bucket')
    const value = Buffer.from(`${state.appliedIndex}`)
    state.run({
      type: 'setUserAttribute',
      place: placeOf('/bucket'),
      name: S3_VERSIONS_ATTRIBUTE,
      value,
    })
    await save('/bucket/db', ['1', '2', '3'])
    expect(await versions('/bucket/db')).toEqual(['1', '2'])
  })

  test('a rewind to a thinned moment goes back to the last version before it', async () => {
    const { open, commit, put, undo, text, state } = await setUp()
    await put('/db', 'original')
    const [db, made] = [await open('/db'), await open('/made')]
    for (const handle of [db, made]) await commit(handle, 'good')
    state.timeMs += MINUTE_MS
    const sinceMs = state.timeMs
    for (const handle of [db, made]) await commit(handle, 'bad')
    state.timeMs += HOUR_MS
    await commit(made, 'much later')
    await undo({ sinceMs })
    // The new file has no earlier version, so it gets its oldest.
    expect([await text('/db'), await text('/made')]).toEqual(['original', 'bad'])
    expect(await undo({ sinceMs })).toEqual([])
  })

  test('a week of one commit a minute keeps at most 60 versions besides those of snapshots', async () => {
    const { open, commit, put, versions, undo, text, state, seal, setBlocks, editing } =
      await setUp()
    await put('/db', 'original')
    state.timeMs += MINUTE_MS
    const startMs = state.timeMs
    const handle = await open('/db')
    const minutes = (7 * DAY_MS) / MINUTE_MS
    const sealed = new Map<number, string>()
    for (let minute = 0; minute < minutes; minute++) {
      state.timeMs = startMs + minute * MINUTE_MS
      await editing.endSharedWrites()
      await commit(handle, `${minute}`)
      if (minute % 60 !== 17) continue
      seal()
      sealed.set(state.appliedIndex, `${minute}`)
      const blocks = retainedBlocks(state)
      const released = releasedBlocks(blocks, state.timeMs)
      setBlocks(blocks.filter(({ height }) => !released.includes(height)))
    }
    const needed = retainedBlocks(state).map(({ index }) => sealed.get(index))
    const others = async () => (await versions('/db')).filter((each) => !needed.includes(each))
    await vi.waitFor(async () => expect((await others()).length).toBeLessThanOrEqual(60))
    await editing.stop()
    const kept = await versions('/db')
    expect(kept).toEqual(expect.arrayContaining(['original', ...needed]))
    checkLedger(state)

    const week = new NamespaceState()
    week.install(state)
    // A rewind never yields later content, and is more precise for recent times.
    for (const [ago, precision] of [
      [2, 5],
      [33, 5],
      [200, 65],
      [270, 65],
      [4000, 725],
    ] as const) {
      await undo({ sinceMs: startMs + (minutes - ago) * MINUTE_MS + 30_000 })
      const earlier = minutes - ago - Number(await text('/db'))
      expect(earlier).toBeGreaterThanOrEqual(0)
      expect(earlier).toBeLessThanOrEqual(precision)
    }

    state.install(week)
    // Each undo steps back by one version.
    for (const expected of kept.reverse()) {
      await undo()
      expect(await text('/db')).toBe(expected)
    }
    expect(await text('/db')).toBe('original')
  }, 300_000)
})

describe('temporary files', () => {
  test("journals leave no trace, and don't get in the way of undo", async () => {
    const { put, save, editing, namespace, trash, undo, state } = await setUp()
    await put('/photo', 'photo')
    await namespace.move('/photo', '/moved')
    const notes = await collect(changeNotes(state))
    await save('/a-journal', ['1', '2'])
    await save('/b-journal', ['3'])
    await save('/a-journal', ['reopened'])
    for (const path of ['/a-journal', '/b-journal']) await editing.unlink(path, { by: MOUNT })
    expect(await trash()).toEqual([])
    expect(await collect(changeNotes(state))).toEqual(notes)
    expect(state.keys('c/')).toHaveLength(1)
    checkLedger(state)
    expect(await undo()).toEqual(['/photo'])
  })

  type World = Awaited<ReturnType<typeof setUp>>
  const created = (then: (world: World) => unknown) => async (world: World) => {
    await world.save('/a', ['mine'])
    await then(world)
  }
  test.each<[string, (world: World) => unknown]>([
    ['is older than ten seconds', created(({ state }) => (state.timeMs += 10_001))],
    ['is in a snapshot', created(({ seal }) => seal())],
    ['was replaced by a put', created(({ put }) => put('/a', 'put'))],
    ['was changed by another client', created(({ save }) => save('/a', ['theirs'], OTHER))],
    ['was created by another client', ({ save }) => save('/a', ['theirs'], OTHER)],
    [
      'existed before',
      async ({ put, save }) => {
        await put('/a', 'put')
        await save('/a', ['mine'])
      },
    ],
    [
      'was created long before its first commit',
      async ({ open, commit, state }) => {
        const handle = await open('/a')
        state.timeMs += MINUTE_MS
        await commit(handle, 'mine')
      },
    ],
    [
      'replaced another one before its first commit',
      async ({ put, open, commit, editing }) => {
        await put('/a', 'put')
        const handle = await open('/new')
        await editing.rename('/new', '/a')
        await commit(handle, 'mine')
      },
    ],
    [
      'took the name of a temporary one',
      created(async ({ put, namespace }) => {
        await put('/b', 'put')
        await namespace.move('/b', '/a')
      }),
    ],
  ])('a file goes to the trash if it %s', async (_, prepare) => {
    const world = await setUp()
    await prepare(world)
    const content = await world.text('/a')
    await world.editing.unlink('/a', { by: MOUNT })
    await world.undo()
    expect(await world.text('/a')).toBe(content)
  })

  test("a file goes to the trash if the client doesn't identify itself", async () => {
    const { save, editing, trash } = await setUp()
    await save('/a', ['mine'])
    await editing.unlink('/a')
    expect(await trash()).toEqual(['/a'])
  })

  test('a change that the removing node has not seen yet sends the file to the trash', async () => {
    const { put, state, trash } = await setUp()
    await put('/a', 'one')
    const temporary = { version: state.appliedIndex - 1, createdIndex: 1, versions: [] }
    await put('/a', 'two')
    state.run({ type: 'remove', place: placeOf('/a'), recursive: false, by: 'me', temporary })
    expect(await trash()).toEqual(['/a', '/a'])
  })
})
