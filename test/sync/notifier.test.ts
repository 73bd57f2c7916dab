/** Desktop notifications: when they are shown, and how hostile names reach the system's command. */
import { expect, test, vi } from 'vitest'
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../src/base/index.js'
import type { SyncPair, SyncStatus } from '../../src/sync/index.js'
import { notificationCommand, notifyDesktop } from '../../src/sync/pairs/desktop.js'
import { SyncNotifier } from '../../src/sync/pairs/notifier.js'
import { NEW_STATUS } from '../../src/sync/pairs/status.js'
import { cleanUp, tempDir } from '../support/temp.js'

function desktop() {
  const state = { nowMs: DAY_MS, isThere: true, shown: [] as string[] }
  const show = async ({ lines }: { lines: readonly string[] }) => {
    if (state.isThere) state.shown.push(lines.slice(0, -1).join('|'))
    return state.isThere
  }
  const notifier = new SyncNotifier(show, { now: () => state.nowMs })
  const pair = { id: 'p', local: '/home/mira/docs' } as SyncPair
  /** @returns what is shown while the pair has this status */
  const during = async (ms: number, status: Partial<SyncStatus>) => {
    for (const endMs = state.nowMs + ms; state.nowMs < endMs; state.nowMs += 5_000)
      await notifier.notifyDue([{ pair, status: { ...NEW_STATUS, ...status } }])
    return state.shown.splice(0)
  }
  return { state, during }
}

const ASKING = { state: 'asking', message: 'why' } as const

test('a problem is notified promptly, once, and again if it persists', async () => {
  const { during } = desktop()
  expect(await during(5_000, ASKING), 'too short').toEqual([])
  expect(await during(MINUTE_MS, {})).toEqual([])
  expect(await during(4 * HOUR_MS, ASKING)).toEqual(['“docs” is waiting for your answer: why'])
  expect(await during(HOUR_MS, ASKING)).toHaveLength(1)
  const problems = [{ path: 'b', reason: 'no free space' }]
  const rest = { conflictCount: 1, conflicts: ['a'], problemCount: 2, problems }
  expect(await during(DAY_MS, rest)).toEqual([
    "“docs” has 1 conflict copy: a|“docs” has 2 files that can't be synced: b: no free space",
  ])
})

test('a new question is notified immediately, but a growing one is not', async () => {
  const { during } = desktop()
  const told = []
  for (const id of ['first.a', 'first.b', 'second.a']) {
    const halt = { cause: 'mass-change', id } as SyncStatus['halt']
    told.push((await during(2 * MINUTE_MS, { ...ASKING, halt })).length)
  }
  expect(told).toEqual([1, 0, 1])
})

test('a flapping or growing problem does not cause a flood of notifications', async () => {
  const { during } = desktop()
  const shown = []
  for (let turn = 1; turn <= 120; turn++)
    shown.push(...(await during(30_000, { conflictCount: turn, problemCount: turn % 2 })))
  expect(shown).toHaveLength(4)
})

test('notifications are deferred until a desktop is available', async () => {
  const { state, during } = desktop()
  state.isThere = false
  await during(HOUR_MS, ASKING)
  state.isThere = true
  expect(await during(11 * MINUTE_MS, ASKING)).toHaveLength(1)
  vi.stubEnv('PATH', tempDir())
  cleanUp(() => void vi.unstubAllEnvs())
  expect(await notifyDesktop({ title: 't', lines: [] })).toBe(false)
})

test('a name is never interpreted as an option, a script, markup or another line', () => {
  const lines = ['-u <b>&"$(x)\\n\n\u202e\0', 'x'.repeat(999)]
  const rest = `\n${'x'.repeat(200)}…`
  const on = (platform: NodeJS.Platform) => notificationCommand({ title: 't', lines }, platform)
  const plain = `-u <b>&"$(x)\\n???${rest}`
  expect(on('linux').args.slice(1)).toEqual(['--', 't', `-u &lt;b&gt;&amp;"$(x)\\\\n???${rest}`])
  expect(on('darwin').args.slice(-3)).toEqual(['--', 't', plain])
  expect(on('win32').env).toEqual({ DPS_TOAST_TITLE: 't', DPS_TOAST_BODY: plain })
  expect(on('win32').args.join()).not.toContain('$(x)')
})
