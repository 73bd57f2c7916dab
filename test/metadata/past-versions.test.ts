// @module-tag slow
/** Replaced and removed entries stay for a while, and can be restored. */
import { describe, expect, test } from 'vitest'
import {
  contentOf,
  KeptFiles,
  type NumberedVersion,
  pastVersions,
  statEntry,
  undoWindows,
  versionsAt,
} from '../../src/metadata/index.js'
import {
  ATTRIBUTES,
  checkLedger,
  fileId,
  NamespaceState,
  place,
  putText as put,
} from './namespace-support.js'
import { generator, seeds } from './random.js'

const BY = '12D3KooWnode'
const WEEK_MS = 7 * 24 * 3600 * 1000

const remove = (state: NamespaceState, path: string) =>
  state.run({ type: 'remove', place: place(path), recursive: true, by: BY })

async function allOf(state: NamespaceState): Promise<NumberedVersion[]> {
  const all: NumberedVersion[] = []
  for await (const page of pastVersions(state, { newestFirst: true })) all.push(...page)
  return all
}

const isStored = (state: NamespaceState, text: string) =>
  contentOf(state, fileId(text)) !== undefined
const textAt = (state: NamespaceState, path: string, texts: readonly string[]) => {
  const { fileId: id } = statEntry(state, place(path))
  return texts.find((text) => Buffer.compare(fileId(text), id!) === 0)
}

describe('past versions', () => {
  test('replaced and removed files keep their content, and record who ended them', async () => {
    const state = new NamespaceState()
    put(state, '/a/f', 'one')
    const first = state.appliedIndex
    put(state, '/a/f', 'two', 'other')
    const second = state.appliedIndex
    remove(state, '/a/f')
    const [removed, replaced] = await allOf(state)
    expect(replaced).toMatchObject({
      path: '/a/f',
      isReplaced: true,
      endedBy: 'other',
      untilIndex: second,
      entry: { origin: { index: first } },
    })
    expect(removed).toMatchObject({
      path: '/a/f',
      isReplaced: false,
      endedBy: BY,
      endedAtMs: state.timeMs,
      untilIndex: state.appliedIndex,
      entry: { origin: { by: 'other', index: second } },
    })
    expect(await versionsAt(state, place('/a/f'), { limit: 9 })).toEqual([removed, replaced])
    expect([isStored(state, 'one'), isStored(state, 'two')]).toEqual([true, true])
    checkLedger(state)
    const versions = [replaced!.number, removed!.number, 999]
    expect(state.run({ type: 'dropVersions', versions, expiredOnly: false }).dropped).toBe(2)
    expect([...state.keys('c/'), ...state.keys('v/'), ...state.keys('p/')]).toEqual([])
  })

  test('a file that is overwritten by a move becomes a past version', async () => {
    const state = new NamespaceState()
    put(state, '/a', 'one')
    put(state, '/b', 'two')
    state.run({ type: 'rename', from: place('/a'), to: place('/b'), into: false, by: BY })
    expect(await allOf(state)).toMatchObject([{ path: '/b', isReplaced: true }])
    expect(isStored(state, 'two')).toBe(true)
  })

  test('putting the same content again creates no past version', async () => {
    const state = new NamespaceState()
    put(state, '/a', 'one')
    const { origin } = statEntry(state, place('/a'))
    put(state, '/a', 'one', 'other')
    expect(await allOf(state)).toEqual([])
    expect(statEntry(state, place('/a')).origin).toEqual(origin)
    remove(state, '/a')
    const [{ number }] = (await allOf(state)) as [NumberedVersion]
    state.run({ type: 'dropVersions', versions: [number], expiredOnly: false })
    expect(state.keys('c/')).toEqual([])
  })

  test('changes without an author, and a cluster without an undo window, keep nothing', async () => {
    const state = new NamespaceState()
    put(state, '/a', 'one')
    state.run({ type: 'remove', place: place('/a'), recursive: false })
    state.run({ type: 'setUndoWindow', windowMs: 0 })
    put(state, '/a', 'two')
    put(state, '/a', 'three')
    remove(state, '/a')
    expect([...state.keys('c/'), ...state.keys('v/')]).toEqual([])
  })

  test('a removed folder is one past version, with everything in it', async () => {
    const state = new NamespaceState()
    put(state, '/a/b/f', 'one')
    put(state, '/a/g', 'two')
    remove(state, '/a')
    const [{ number }, ...others] = (await allOf(state)) as [NumberedVersion]
    expect(others).toEqual([])
    expect(state.refusal({ type: 'remove', place: place('/a'), recursive: true })).toBe('NOT_FOUND')
    const { items } = state.run({ type: 'restore', items: [{ past: number }], by: BY })
    expect(items).toMatchObject([{ names: ['a'], replaced: false }])
    expect(textAt(state, '/a/b/f', ['one', 'two'])).toBe('one')
    expect(state.changes).toMatchObject([{ kind: 'added', path: '/a' }])
    remove(state, '/a')
    const [again] = await allOf(state)
    state.run({ type: 'dropVersions', versions: [again!.number], expiredOnly: false })
    // The janitor deletes its entries.
    expect(state.keys('t/')).toHaveLength(1)
  })

  test('only versions older than the undo window expire', async () => {
    const state = new NamespaceState()
    put(state, '/a', 'one')
    remove(state, '/a')
    const [{ number }] = (await allOf(state)) as [NumberedVersion]
    const drop = { type: 'dropVersions' as const, versions: [number], expiredOnly: true }
    state.timeMs += WEEK_MS - 10
    expect(state.run(drop)).toEqual({ dropped: 0 })
    state.run({ type: 'setUndoWindow', windowMs: WEEK_MS / 2 })
    expect(state.run(drop)).toEqual({ dropped: 1 })
  })
})

describe('undo records', () => {
  const notes = (state: NamespaceState) => state.keys('N/').length
  const mkdir = (state: NamespaceState, path: string) =>
    state.run({ type: 'mkdir', place: place(path), attributes: ATTRIBUTES, parents: true })

  test('one command can add any number of entries', () => {
    const state = new NamespaceState()
    mkdir(state, `/${'x'.repeat(255)}`.repeat(1000))
    expect(notes(state)).toBe(2)
  })

  test('are dropped with the undo window, and not written without one', () => {
    const state = new NamespaceState()
    for (const path of ['/a', '/b', '/c']) mkdir(state, path)
    state.timeMs += WEEK_MS
    mkdir(state, '/d')
    expect(notes(state)).toBe(1)
    state.run({ type: 'setUndoWindow', windowMs: 0 })
    mkdir(state, '/e')
    expect(notes(state)).toBe(1)
  })
})

describe('restoring', () => {
  test('an earlier version replaces the current one, which becomes a past version', async () => {
    const state = new NamespaceState()
    put(state, '/f', 'good')
    put(state, '/f', 'bad')
    const [good] = await versionsAt(state, place('/f'), { limit: 9 })
    const { version } = statEntry(state, place('/f'))
    const late = state.run({
      type: 'restore',
      items: [{ past: good!.number, expected: 1 }],
      by: BY,
    })
    expect(late.items).toMatchObject([{ code: 'ABORTED' }])
    const items = [{ past: good!.number, expected: version }]
    expect(state.run({ type: 'restore', items, by: BY }).items).toMatchObject([{ replaced: true }])
    expect(textAt(state, '/f', ['good', 'bad'])).toBe('good')
    const [bad, ...others] = await versionsAt(state, place('/f'), { limit: 9 })
    expect([bad?.entry, others.length]).toMatchObject([{ fileId: fileId('bad') }, 0])
    expect(state.run({ type: 'restore', items, by: BY }).items).toMatchObject([
      { code: 'NOT_FOUND' },
    ])
    checkLedger(state)
  })

  test('a file from a removed folder is restored to its original path', async () => {
    const state = new NamespaceState()
    put(state, '/a/b/f', 'one')
    remove(state, '/a/b/f')
    remove(state, '/a')
    const [folder, file] = await allOf(state)
    const { items } = state.run({ type: 'restore', items: [{ past: file!.number }], by: BY })
    expect(items).toMatchObject([{ names: ['a', 'b', 'f'] }])
    const conflict = state.run({ type: 'restore', items: [{ past: folder!.number }], by: BY })
    expect(conflict.items).toMatchObject([{ code: 'ALREADY_EXISTS' }])
    const elsewhere = [{ past: folder!.number, place: place('/old/a') }]
    state.run({ type: 'restore', items: elsewhere, by: BY })
    expect(statEntry(state, place('/old/a/b')).kind).toBe('directory')
  })

  test('an entry added by a change is removed, unless it has been modified since', async () => {
    const state = new NamespaceState()
    put(state, '/new', 'one')
    const { version } = statEntry(state, place('/new'))
    const undo = (expected: number) =>
      state.run({ type: 'restore', items: [{ place: place('/new'), expected }], by: BY }).items
    expect(undo(version - 1)).toMatchObject([{ code: 'ABORTED' }])
    expect(undo(version)).toEqual([{ version: 0, replaced: true }])
    expect(await allOf(state)).toMatchObject([{ path: '/new' }])
  })

  test.each(seeds(20))(
    'any sequence of changes keeps exactly what is referenced (%i)',
    async (seed) => {
      const state = new NamespaceState()
      const random = generator(seed)
      const path = () => `/${random(3)}${random(2) === 0 ? '' : `/${random(3)}`}`
      for (let i = 0; i < 80; i++) {
        const versions = (await allOf(state)).map(({ number }) => number)
        const past = versions[random(versions.length + 1)] ?? 0
        const by = random(5) === 0 ? {} : { by: BY }
        const { transactionId } = state.run({ type: 'openTransaction', holder: 'me', ttlMs: 1000 })
        const content = { kind: 'file' as const, fileId: fileId(`${random(6)}`), sizeBytes: 1 }
        const file = { ...content, policy: `${random(2)}` }
        const item = { place: place(path()), content: file, attributes: ATTRIBUTES, parents: true }
        const steps = [
          {
            type: 'put' as const,
            transactionId,
            items: [item, { ...item, place: place(path()) }],
            closes: true,
            ...by,
          },
          { type: 'remove' as const, place: place(path()), recursive: true, ...by },
          { type: 'rename' as const, from: place(path()), to: place(path()), into: false, ...by },
          { type: 'restore' as const, items: [{ past }, { place: place(path()) }], ...by },
          { type: 'dropVersions' as const, versions: [past], expiredOnly: false },
        ]
        state.refusal(steps[random(steps.length)]!)
        checkLedger(state)
      }
      const versions = (await allOf(state)).map(({ number }) => number)
      state.run({ type: 'dropVersions', versions, expiredOnly: false })
      for (const name of ['0', '1', '2']) {
        state.refusal({ type: 'remove', place: place(`/${name}`), recursive: true })
      }
      for (let ids = state.keys('t/'); ids.length > 0; ids = state.keys('t/')) {
        for (const id of ids) {
          const directoryId = Buffer.from(id, 'latin1').readUInt32BE(6)
          const names = state.keys(`e/${id.slice(2)}/`).map((key) => key.slice(11))
          state.run({ type: 'prune', directoryId, names })
        }
      }
      for (const kind of ['c/', 'e/', 'v/', 'p/', 'x/\0']) expect(state.keys(kind)).toEqual([])
      checkLedger(state)
    },
  )
})

test('a version keeps the retention of the folder in which it ended, wherever the folder is moved', async () => {
  const state = new NamespaceState()
  put(state, '/long/dir/a', 'one')
  put(state, '/short/b', 'short')
  state.run({ type: 'setFolderWindow', place: place('/long'), windowMs: 4 * WEEK_MS })
  state.run({ type: 'setFolderWindow', place: place('/short'), windowMs: 1000 })
  put(state, '/long/dir/a', 'two')
  put(state, '/short/b', 'other')
  state.run({ type: 'rename', from: place('/long/dir'), to: place('/short/dir'), into: false })
  const versions: number[] = []
  for await (const page of pastVersions(state)) versions.push(...page.map(({ number }) => number))
  const droppedAfter = (ms: number) => {
    state.timeMs += ms
    return state.run({ type: 'dropVersions', versions, expiredOnly: true }).dropped
  }
  expect([0, 1000, 3 * WEEK_MS, WEEK_MS].map(droppedAfter)).toEqual([0, 1, 0, 1])
  checkLedger(state)
})

test('a version dated without a clock does not expire because of the time missing from its date', async () => {
  const state = new NamespaceState()
  put(state, '/a', 'one')
  state.doubt = { confirmedMs: state.timeMs, isTimeEstimated: true }
  remove(state, '/a')
  state.doubt = undefined
  const versions = (await allOf(state)).map(({ number }) => number)
  const droppedAfter = (ms: number) => {
    state.timeMs += ms
    return state.run({ type: 'dropVersions', versions, expiredOnly: true }).dropped
  }
  // The clock is set, and shows that the machine had been off for three weeks before the removal.
  expect([3 * WEEK_MS, WEEK_MS - 1000, 1000].map(droppedAfter)).toEqual([0, 0, 1])
  checkLedger(state)
})

test('a version dated without a clock survives a small time step while an earlier jump is distrusted', async () => {
  const state = new NamespaceState()
  state.run({ type: 'setUndoWindow', windowMs: 10_000 })
  put(state, '/a', 'one')
  const confirmedMs = state.timeMs - WEEK_MS
  state.doubt = { confirmedMs, isTimeEstimated: true }
  remove(state, '/a')
  state.doubt = { confirmedMs, isTimeEstimated: false }
  const versions = (await allOf(state)).map(({ number }) => number)
  const droppedAfter = (ms: number) => {
    state.timeMs += ms
    return state.run({ type: 'dropVersions', versions, expiredOnly: true }).dropped
  }
  // The estimate was 50 s behind.
  expect([50_000, 9_000, 1_000].map(droppedAfter)).toEqual([0, 0, 1])
})

describe("a folder's longer retention", () => {
  const LONG_MS = 4 * WEEK_MS
  const move = (state: NamespaceState, from: string, to: string) =>
    state.run({ type: 'rename', from: place(from), to: place(to), into: false, by: BY })
  const restoreTo = (state: NamespaceState, past: number, to: string) =>
    state.run({ type: 'restore', items: [{ past, place: place(to) }], by: BY })
  const escapes: Record<string, (state: NamespaceState) => Promise<unknown> | unknown> = {
    'a file is moved out': (state) => move(state, '/long/dir/a', '/out'),
    'its folder is moved out': (state) => move(state, '/long/dir', '/out'),
    'its folder is moved out, and the file from there': (state) => {
      move(state, '/long/dir', '/between')
      move(state, '/between/a', '/out')
    },
    'its folder is moved into the one that is removed': (state) => {
      state.run({ type: 'mkdir', place: place('/out/in'), parents: true, attributes: ATTRIBUTES })
      move(state, '/long/dir', '/out/in/dir')
    },
    'its folder is moved to where nothing is kept': (state) => {
      state.run({ type: 'setUndoWindow', windowMs: 0 })
      move(state, '/long/dir', '/out')
    },
    'a file is restored elsewhere': async (state) => {
      remove(state, '/long/dir/a')
      restoreTo(state, (await allOf(state))[0]!.number, '/out')
    },
    'its folder is restored elsewhere': async (state) => {
      remove(state, '/long/dir')
      restoreTo(state, (await allOf(state))[0]!.number, '/out')
    },
  }
  const expire = async (state: NamespaceState, afterMs: number) => {
    state.timeMs += afterMs
    const versions = (await allOf(state)).map(({ number }) => number)
    state.run({ type: 'dropVersions', versions, expiredOnly: true })
    checkLedger(state)
    return (await allOf(state)).length
  }

  test.each(Object.keys(escapes))('still applies after %s', async (name) => {
    const state = new NamespaceState()
    put(state, '/long/dir/a', 'one')
    state.run({ type: 'setFolderWindow', place: place('/long'), windowMs: LONG_MS })
    await escapes[name]!(state)
    remove(state, '/out')
    expect([await expire(state, 3 * WEEK_MS), isStored(state, 'one')]).toEqual([1, true])
    expect(await expire(state, WEEK_MS)).toBe(0)
  })

  /** `/out` has come from `/long`, and has the file `a`. */
  const afterMove = () => {
    const state = new NamespaceState()
    for (const path of ['/long/dir/a', '/longer/b']) put(state, path, path)
    state.run({ type: 'setFolderWindow', place: place('/long'), windowMs: LONG_MS })
    state.run({ type: 'setFolderWindow', place: place('/longer'), windowMs: 2 * LONG_MS })
    move(state, '/long/dir', '/out')
    return state
  }
  const keptMs = async (state: NamespaceState, path: string) => {
    remove(state, path)
    return undoWindows(state).keptUntilMs((await allOf(state))[0]!) - state.timeMs
  }

  test('is not a rule of a folder that was moved out, and expires on its own', async () => {
    const state = afterMove()
    expect([...undoWindows(state).folders.values()]).toEqual([LONG_MS, 2 * LONG_MS])
    state.timeMs += LONG_MS
    expect(await keptMs(state, '/out/a')).toBe(WEEK_MS)
  })

  test('does not shorten the retention of a later location', async () => {
    const state = afterMove()
    move(state, '/out', '/longer/out')
    expect(await keptMs(state, '/longer/out/a')).toBe(2 * LONG_MS)
  })

  test('is overridden by a retention that an admin sets on the folder', async () => {
    const state = afterMove()
    state.run({ type: 'setFolderWindow', place: place('/out'), windowMs: 1000 })
    expect(await keptMs(state, '/out/a')).toBe(1000)
  })

  test('stays with a version whose folder is replaced', async () => {
    const state = afterMove()
    put(state, '/other/c', 'c')
    remove(state, '/out/a')
    move(state, '/other', '/out')
    expect(await expire(state, 3 * WEEK_MS)).toBe(1)
  })

  test.each(['moved', 'removed'])(
    'applies to older versions in a folder that is %s',
    async (how) => {
      const state = new NamespaceState()
      for (const text of ['one', 'two']) put(state, '/long/dir/a', text)
      state.run({ type: 'setFolderWindow', place: place('/long'), windowMs: LONG_MS })
      if (how === 'moved') move(state, '/long/dir', '/out')
      else remove(state, '/long/dir')
      await expire(state, 3 * WEEK_MS)
      expect(isStored(state, 'one')).toBe(true)
      await expire(state, WEEK_MS)
      expect(isStored(state, 'one')).toBe(false)
    },
  )
})

describe('the list of kept files', () => {
  const pathsBelow = async (state: NamespaceState, path: string) => {
    const paths: string[] = []
    for await (const page of KeptFiles.current(
      state,
      statEntry(state, place(path)).directoryId!,
      {},
    ))
      paths.push(...page.map((file) => file.path))
    return paths.sort()
  }

  test('of a folder includes only what is below it', async () => {
    const state = new NamespaceState()
    for (const path of ['/a/f', '/a/b/g', '/c/h']) put(state, path, path)
    expect(await pathsBelow(state, '/a')).toEqual(['/a/b/g', '/a/f'])
    expect(await pathsBelow(state, '/')).toEqual(['/a/b/g', '/a/f', '/c/h'])
  })

  test('includes the files of a tree near the maximum depth', async () => {
    const state = new NamespaceState()
    const names = '/d'.repeat(20)
    put(state, '/0/f', 'deep')
    for (let round = 1; round <= 97; round++) {
      const above = place(`/${round}${names}`)
      state.run({ type: 'mkdir', place: above, parents: true, attributes: ATTRIBUTES })
      state.run({ type: 'rename', from: place(`/${round - 1}`), to: above, into: true, by: BY })
    }
    const paths = await pathsBelow(state, '/')
    expect(paths.map((path) => path.split('/').length)).toEqual([97 * 21 + 3])
  })
})
