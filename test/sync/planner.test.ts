// @module-tag slow
/** The planner of two-way sync, without a disk or a cluster. See `Editor.edit` for the notation. */
import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { type PlanRules, planSync, SIDES, type SyncPlan } from '../../src/sync/plan/index.js'
import { type Editor, Pair, RULES } from './trees.js'

const COPY = '(conflict, laptop, 2026-12-26)'
const UPLOAD_ONLY = { writable: { local: false, remote: true } }
const DOWNLOAD_ONLY = { writable: { local: true, remote: false } }
const WITHOUT_X: Partial<PlanRules> = { isExcluded: (path) => path === 'x' }

const words = (text: string) => text.split(' ').filter(Boolean)
const textOf = (editor: Editor) => editor.list().join(' ').replaceAll(` ${COPY}`, '~')

/** A pair that was synced, and then changed on both sides. */
function pairWith(base: string, local: string, remote: string): Pair {
  const pair = new Pair()
  for (const edit of words(base)) pair.remote.edit(edit)
  pair.sync()
  for (const edit of words(local)) pair.local.edit(edit)
  for (const edit of words(remote)) pair.remote.edit(edit)
  return pair
}

// `~` stands for the label of a conflict copy.
test.for<[name: string, base: string, local: string, remote: string, both: string, steps: string]>([
  ['downloads a new file', '', '', 'a=1', 'a=1', 'create local'],
  ['downloads an edit', 'a=1', '', 'a=2', 'a=2', 'update local'],
  ['uploads a new file', '', 'a=1', '', 'a=1', 'create remote'],
  ['uploads an edit', 'a=1', 'a=2', '', 'a=2', 'update remote'],
  ['sends nothing for equal edits', 'a=1', 'a=2', 'a=2', 'a=2', ''],
  [
    'keeps both of two edits',
    'a.txt=1',
    'a.txt=2',
    'a.txt=3',
    'a~.txt=2 a.txt=3',
    'conflict local, create local, create remote',
  ],
  [
    'keeps a file and a folder with one name',
    '',
    'a=1',
    'a/',
    'a~=1 a/',
    'create local, create remote, move local',
  ],
  ['removes in the cluster', 'a/ a/b=1', '-a', '', '', 'remove remote'],
  ['removes on the disk', 'a=1', '', '-a', '', 'remove local'],
  [
    'lets a remote edit beat a removal',
    'a/ a/b=1 a/c=2',
    '-a',
    'a/b=3',
    'a/ a/b=3',
    'create local, create local, remove remote',
  ],
  [
    'lets a local edit beat a removal',
    'a/ a/b=1',
    'a/b=2',
    '-a',
    'a/ a/b=2',
    'create remote, create remote',
  ],
  ['forgets what both have removed', 'a=1', '-a', '-a', '', ''],
  ['does a local move and a remote edit', 'a=1', 'a>b', 'a=2', 'b=2', 'move remote, update local'],
  ['does a remote move and a local edit', 'a=1', 'a=2', 'a>b', 'b=2', 'move local, update remote'],
  ["lets the cluster's move win", 'a=1', 'a>b', 'a>c', 'c=1', 'move local'],
  [
    "lets the cluster's move win in a cycle",
    'a/ b/',
    'a>b/a',
    'b>a/b',
    'a/ a/b/',
    'move local, move local',
  ],
])('planner: %s', ([, base, local, remote, both, steps]) => {
  const pair = pairWith(base, local, remote)
  pair.sync()
  expect([textOf(pair.local), textOf(pair.remote)]).toEqual([both, both])
  expect(
    pair.actions
      .map(({ type, side }) => `${type} ${side}`)
      .sort()
      .join(', '),
  ).toBe(steps)
  expect(pair.tree.unsettled.size).toBe(0)
})

test.for<
  [name: string, Partial<PlanRules>, edits: [string, string, string], local: string, remote: string]
>([
  ['leaves a held item alone', { isHeld: () => true }, ['a=1', '-a', ''], '', 'a=1'],
  [
    'removes nothing that may have moved',
    { isSurelyGone: () => false },
    ['a=1', '-a', ''],
    '',
    'a=1',
  ],
  [
    'keeps in a backup what was removed',
    { ...UPLOAD_ONLY, keepsRemoved: true },
    ['a=1', '-a', ''],
    '',
    'a=1',
  ],
  [
    'makes conflict copies of an upload-only pair in the cluster',
    UPLOAD_ONLY,
    ['a=1', 'a=2', 'a=3'],
    'a=2',
    'a~=3 a=2',
  ],
  [
    'ends a cycle in a download-only pair',
    DOWNLOAD_ONLY,
    ['a/ b/', 'a>b/a', 'b>a/b'],
    'a/ a/b/',
    'a/ a/b/',
  ],
  [
    'never takes an unselected folder for removed',
    WITHOUT_X,
    ['x/ x/a=1', '-x', ''],
    '',
    'x/ x/a=1',
  ],
  [
    'evicts a folder that has moved to an unselected place',
    WITHOUT_X,
    ['a/ a/b/ a/b/c=1', '', 'a>x'],
    '',
    'x/ x/b/ x/b/c=1',
  ],
  [
    'uploads an edit before it evicts the file',
    WITHOUT_X,
    ['a/ a/b=1', 'a/b=2', 'a>x'],
    '',
    'x/ x/b=2',
  ],
  [
    'takes a move into a new unselected folder for a copy',
    WITHOUT_X,
    ['a=1', 'x/ a>x/a', ''],
    'a=1 x/ x/a=1',
    'a=1',
  ],
  [
    'makes conflict copies of a download-only pair on the disk',
    DOWNLOAD_ONLY,
    ['', 'a=1', 'a=2'],
    'a~=1 a=2',
    'a=2',
  ],
  [
    'ends a cycle through an interim name',
    {},
    ['a/ b/', 'a>b/a', 'a>.dps-moving-1 b>.dps-moving-1/b'],
    'a~/ a~/b/',
    'a~/ a~/b/',
  ],
  [
    'permanently gives up an interim name',
    {},
    ['.dps-moving-1=1', '.dps-moving-1=2', '-.dps-moving-1'],
    'dps-moving-1~=2',
    'dps-moving-1~=2',
  ],
])('planner: %s', ([, rules, edits, local, remote]) => {
  const pair = pairWith(...edits)
  pair.sync(rules)
  expect([textOf(pair.local), textOf(pair.remote)]).toEqual([local, remote])
})

test('planner: does not create a second conflict copy with the same content', () => {
  const pair = pairWith('', 'a=1', 'a=2')
  pair.sync()
  pair.local.write('a', '1')
  pair.remote.write('a', '3')
  pair.sync()
  expect(textOf(pair.remote)).toBe('a~=1 a=3')
})

test('planner: does not rely on a conflict copy that is being replaced', () => {
  const pair = pairWith('', 'a=1', 'a=2')
  pair.sync()
  pair.local.write(`a ${COPY}`, '3')
  pair.local.write('a', '1')
  pair.remote.write('a', '4')
  pair.sync({ isHeld: (item) => item.local?.content === '3' })
  pair.sync()
  expect(contentsOf(pair.remote).sort()).toEqual(['1', '3', '4'])
})

test('planner: reports a forbidden name, and counts nothing below it as pending', () => {
  const pair = pairWith('', '', 'aux/ aux/a=1 b=2')
  const plan = pair.sync({ nameProblem: (name) => (name === 'aux' ? 'reserved' : undefined) })
  expect(textOf(pair.local)).toBe('b=2')
  expect(plan.obstacles.map(({ item }) => item.remote!.name)).toEqual(['aux'])
  expect(plan.pending.items).toBe(0)
})

function contentsOf(editor: Editor): string[] {
  return editor.list().flatMap((line) => line.split('=').slice(1))
}

describe('planner, on random trees', () => {
  /** The numbers choose among the paths that exist, so that most edits are possible. */
  const edit = fc.record({
    kind: fc.constantFrom('file', 'folder', 'folder', 'edit', 'remove', 'move', 'move', 'move'),
    source: fc.nat(30),
    folder: fc.nat(30),
    name: fc.constantFrom('a', 'b', 'x'),
  })
  const edits = (maxLength: number) => fc.array(edit, { maxLength, size: 'max' })
  const story = fc.record({
    base: edits(24),
    local: edits(8),
    remote: edits(8),
    failures: fc.array(fc.boolean(), { maxLength: 20, size: 'max' }),
  })
  type Story = typeof story extends fc.Arbitrary<infer T> ? T : never

  /** Each content is unique, and begins with the name of its list. */
  function play(editor: Editor, list: Story['base'], label: string): void {
    for (const [at, { kind, source, folder, name }] of list.entries()) {
      const lines = editor.list()
      const folders = ['', ...lines.filter((line) => line.endsWith('/'))]
      const free = folders[folder % folders.length] + name
      const path = lines[source % lines.length]?.replace(/\/$|=.*/, '') ?? name
      if (kind === 'file' || kind === 'edit')
        editor.write(kind === 'file' ? free : path, label + at)
      else if (kind === 'folder') editor.write(free)
      else if (kind === 'move') editor.move(path, free)
      else editor.remove(path)
    }
  }

  /** @param check gets the changed pair, and a function that syncs it while some actions fail */
  function forAll(
    check: (pair: Pair, sync: Pair['sync']) => void,
    sides: readonly ('local' | 'remote')[] = SIDES,
  ): void {
    const property = fc.property(story, (given) => {
      const pair = new Pair()
      play(pair.remote, given.base, 'base')
      pair.sync()
      for (const side of sides) play(pair[side], given[side], side)
      const failures = [...given.failures]
      check(pair, (rules) => pair.sync(rules, () => failures.pop() ?? false))
    })
    fc.assert(property, { numRuns: 400 })
  }

  test('both sides converge, and keep all content that neither side replaced or removed', () => {
    forAll((pair, sync) => {
      const [local, remote] = [contentsOf(pair.local), contentsOf(pair.remote)]
      const wanted = [...local, ...remote].filter(
        (each) => !each.startsWith('base') || (local.includes(each) && remote.includes(each)),
      )
      const { pending, obstacles } = sync()
      expect(pair.local.list()).toEqual(pair.remote.list())
      expect([pair.tree.unsettled.size, pending.items, obstacles.length]).toEqual([0, 0, 0])
      expect(contentsOf(pair.local)).toEqual(expect.arrayContaining(wanted))
      expect(textOf(pair.local)).not.toContain(RULES.interimPrefix)
    })
  })

  test.for(SIDES)('if only the %s side has changed, the other one follows it', (side) => {
    forAll(
      (pair, sync) => {
        const before = pair[side].list()
        sync()
        expect([pair.local.list(), pair.remote.list()]).toEqual([before, before])
        expect(pair.actions.filter((action) => action.side === side)).toEqual([])
      },
      [side],
    )
  })

  test.for([
    ['an upload-only', UPLOAD_ONLY, 'local', 'remote'],
    ['a download-only', DOWNLOAD_ONLY, 'remote', 'local'],
  ] as const)(
    '%s pair leaves its source alone, and copies everything new',
    ([, rules, from, to]) => {
      forAll((pair, sync) => {
        const before = pair[from].list()
        const all = [...contentsOf(pair.local), ...contentsOf(pair.remote)]
        expect(sync(rules).pending.items).toBe(0)
        expect(pair[from].list()).toEqual(before)
        const fresh = all.filter((each) => !each.startsWith('base'))
        expect(contentsOf(pair[to])).toEqual(expect.arrayContaining(fresh))
      })
    },
  )

  test('with `keepsRemoved`, nothing is removed', () => {
    forAll((pair, sync) => {
      sync({ keepsRemoved: true })
      expect(pair.actions.filter(({ type }) => type === 'remove')).toEqual([])
      expect(pair.local.list()).toEqual(pair.remote.list())
    })
  })

  test('without bases, the sides are merged and keep all content', () => {
    forAll((old) => {
      const pair = new Pair()
      for (const side of SIDES) for (const line of old[side].list()) pair[side].edit(line)
      const all = new Set([...contentsOf(pair.local), ...contentsOf(pair.remote)])
      pair.sync()
      expect(pair.local.list()).toEqual(pair.remote.list())
      expect(new Set(contentsOf(pair.local))).toEqual(all)
    })
  })

  test('with an unselected folder, all new local content is kept on one side', () => {
    forAll((pair, sync) => {
      const fresh = contentsOf(pair.local).filter((each) => each.startsWith('local'))
      expect(sync(WITHOUT_X).pending.items).toBe(0)
      const all = [...contentsOf(pair.local), ...contentsOf(pair.remote)]
      expect(all).toEqual(expect.arrayContaining(fresh))
    })
  })

  test('planning has no side effects, and is deterministic', () => {
    forAll(({ tree }) => {
      const summary = () => {
        const { actions, corrections, pending } = planSync(tree, RULES)
        const steps = actions.map(({ type, side, item }) => [type, side, item.key])
        return [steps, corrections.map(({ type }) => type), pending]
      }
      tree.unsaved.clear()
      expect(summary()).toEqual(summary())
      expect(tree.unsaved.size).toBe(0)
    })
  })
})

describe('with 10,200 new files', () => {
  const MANY = Array.from({ length: 10_200 }, (_, at) => `new-${at}=1`).join(' ')
  const namesIn = ({ actions }: SyncPlan) =>
    actions.map(({ item }) => (item.local ?? item.remote)!.name)

  test('a plan includes 10,000, including the newest and those in progress, and counts them all', () => {
    const { tree } = pairWith('', MANY, '')
    const plan = planSync(tree, { ...RULES, isRunning: ({ local }) => local!.name === 'new-10050' })
    expect(plan.actions.length).toBe(10_101)
    expect(namesIn(plan)).toEqual(expect.arrayContaining(['new-10050', 'new-10199']))
    expect(plan.pending).toEqual({ items: 10_200, sizeBytes: 10_200 })
  })

  test('an edit or new patterns are not delayed', () => {
    const others = MANY.replaceAll('new', 'other')
    const { tree } = pairWith('edited=1', 'edited=2', `${MANY} .dpsignore=1 ${others}`)
    expect(namesIn(planSync(tree, RULES))).toEqual(expect.arrayContaining(['edited', '.dpsignore']))
  })

  test('a removal waits until all remaining files fit in one plan', () => {
    const pair = pairWith('gone=1', `-gone ${MANY}`, '')
    const plan = planSync(pair.tree, RULES)
    expect(namesIn(plan)).not.toContain('gone')
    expect(plan.losses.remote.length).toBe(1)
    pair.sync()
    expect(pair.remote.list()).toEqual(words(MANY).sort())
  })
})
