// @module-tag slow
/** Commands that change how a node or the cluster takes care of its data. */
import { readdirSync, readFileSync, renameSync, rmSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { type CliOptions, cli, fakeNode, jsonLines, tempDir } from './support.js'

test.each([['reset'], ['cluster', 'join', '-']])(
  '%s: Ctrl-C stops waiting for a response',
  async (...argv) => {
    const node = await fakeNode({})
    const dataDir = await tempDir()
    await cli(['init', '--data-dir', dataDir])
    let signal: (name: NodeJS.Signals) => void
    const next = () => new Promise<never>(() => signal('SIGINT'))
    const options: CliOptions = {
      stdinTty: true,
      stdin: { [Symbol.asyncIterator]: () => ({ next }) },
      onStart: (send) => (signal = send),
    }
    const running = argv.includes('reset')
      ? cli([...argv, '--data-dir', dataDir], options)
      : node.cli(argv, options)
    expect(await running).toMatchObject({ code: 130, exits: [] })
  },
)

test('reset: lists what exists only on this node, and deletes nothing without confirmation', async () => {
  const dataDir = await tempDir()
  const run = (argv: string[], options = {}) => cli([...argv, '--data-dir', dataDir], options)
  const file = join(await tempDir(), 'diary.txt')
  await writeFile(file, 'x')
  await run(['init'])
  await run(['publish', '--store', file])
  await run(['history', 'key', 'create'])
  const identity = readFileSync(join(dataDir, 'identity.key'))

  const refused = await run(['reset'])
  expect(refused.code).toBe(1)
  expect(refused.stderr).toContain('1 pin on this node may have no copy elsewhere: diary.txt')
  expect(refused.stderr).toMatch(/error: this will delete all data.*nothing was changed/s)
  const declined = await run(['reset'], { stdinTty: true, stdin: [Buffer.from('n\n')] })
  expect(declined.code).toBe(1)
  expect((await run(['pin', 'ls'])).stdout).toContain('diary.txt')

  const confirmed = await run(['reset'], { stdinTty: true, stdin: [Buffer.from('y\n')] })
  expect([confirmed.code, confirmed.stdout]).toEqual([0, `deleted all data in ${dataDir}\n`])
  expect(await run(['init'])).toMatchObject({ code: 0, stderr: '' })
  expect((await run(['pin', 'ls'])).stdout).toBe('')
  expect(readFileSync(join(dataDir, 'identity.key'))).toEqual(identity)

  await run(['reset', '--identity', '--force'])
  expect(readdirSync(dataDir)).toEqual(['config.toml'])
})

test('a data directory with a missing key is rejected, and works again once the key is restored', async () => {
  const dataDir = await tempDir()
  const run = (...args: string[]) =>
    cli([...args, '--data-dir', dataDir], { stdin: [Buffer.from('a letter')] })
  await run('init')
  expect((await run('put', '-', '/letter')).code).toBe(0)
  const [key, kept] = [join(dataDir, 'identity.key'), join(await tempDir(), 'key')]
  renameSync(key, kept)
  rmSync(`${key}.copy`)
  expect((await run('gc')).stderr).toMatch(/identity.key was lost or replaced.*salvage/s)
  renameSync(kept, key)
  expect((await run('cat', '/letter')).stdout).toBe('a letter')
})

test('history retention set: changes only the given values', async () => {
  const HOUR = 3_600_000
  let retention = {
    allMs: 0,
    hourlyMs: 48 * HOUR,
    dailyMs: 720 * HOUR,
    weeklyMs: 0,
    monthlyMs: 0,
    lockMs: 0,
  }
  const contents = {
    states: 0,
    unreadStates: 0,
    incompleteStates: 0,
    purged: 0,
    deleted: 0,
    lost: 0,
  }
  const history = {
    retention: async () => ({ ...retention, ranMs: 0, countedMs: 0 }),
    setRetention: async (given: typeof retention) => {
      retention = given
      return 0
    },
    contents: async () => ({ ...contents, files: [] }),
  }
  const { cli } = await fakeNode({
    history,
    namespace: { past: { windows: async () => [] } as never },
  })
  const { code, stdout } = await cli([
    'history',
    'retention',
    'set',
    '--daily',
    '90d',
    '--lock',
    '10d',
  ])
  expect(code).toBe(0)
  expect(stdout).toBe(
    [
      'All states      not kept',
      'Hourly states   kept for 2d',
      'Daily states    kept for 90d',
      'Weekly states   not kept',
      'Monthly states  not kept',
      'Lock            snapshots cannot be deleted for 10d',
      'Contents        there are no history snapshots yet\n',
    ].join('\n'),
  )
  const shown = await cli(['history', 'retention', 'show', '--json'])
  expect(jsonLines(shown.stdout)).toEqual([{ ...retention, foldersNotKept: [], contents }])
  expect((await cli(['history', 'retention', 'set'])).code).toBe(2)
  const wrong = await cli(['history', 'retention', 'set', '--daily', 'soon'])
  expect([wrong.code, wrong.stderr]).toEqual([2, expect.stringContaining('--daily')])
  expect(retention.dailyMs).toBe(90 * 24 * HOUR)
})

test('scrub pause and resume: show the new state and how to revert it', async () => {
  let isPaused = false
  const scrubber = {
    status: () => ({
      state: isPaused ? ('paused' as const) : ('on' as const),
      periodMs: 30 * 86_400_000,
      startedMs: 1_800_000_000_000,
      done: 0.456,
      checked: 1_234,
      damaged: 2,
      lastEndedMs: undefined,
      damagedDisks: [],
    }),
    setPaused: async (paused: boolean) => {
      isPaused = paused
    },
  }
  const { cli } = await fakeNode({ scrubber })
  const paused = await cli(['scrub', 'pause'])
  expect(paused.stdout).toContain('paused; resume it with: dps-node scrub resume')
  expect(paused.stdout).toContain('45 %, 1,234 chunks read, 2 damaged')
  expect((await cli(['scrub', 'resume'])).stdout).toContain('every 30d')
  expect(isPaused).toBe(false)
  const [json] = jsonLines((await cli(['scrub', 'status', '--json'])).stdout)
  expect(json).toMatchObject({ checked: 1_234, damaged: 2, lastEnded: null })
})
