/** Errors whose stored wording is frozen are reworded before users see them. */
import { expect, test } from 'vitest'
import { refusal, refusedBy } from '../../src/metadata/machine/index.js'
import {
  BUDGETS,
  folderFull,
  PAST_BUDGET,
  quotaExceeded,
} from '../../src/metadata/namespace/quotas.js'
import { checkVersion } from '../../src/metadata/namespace/reads.js'

const quota = { path: '/Kid: a\n$1', limitBytes: 1000 }

test.each([
  [0, 'its limit is 1000 B'],
  [1, 'the limit for its unfinished uploads is 1000 B'],
  [2, 'the limit for its files, earlier versions and trash is 2 KiB'],
  [3, 'the limit for its files and their entire history is 9.8 KiB'],
] as const)('wording: the error of quota budget %i says "%s"', (at, limit) => {
  const stored = refusedBy(folderFull(quota, BUDGETS[at]))
  const shown = refusal(stored)
  expect(shown.message).toBe(`${quota.path} is full (${limit})`)
  expect(shown).toMatchObject({ code: 'RESOURCE_EXHAUSTED', reason: 'QUOTA_EXCEEDED' })
  expect(shown.hint).not.toBe(stored.hint)
  expect(shown.hint?.split(': dps-node ')[1]).toBe(stored.hint.split(': dps-node ')[1])
  expect(refusedBy(quotaExceeded(quota, BUDGETS[at]))).toEqual(refusedBy(shown))
})

test.each([
  ['/a is not at version 3 any longer: it is gone', '/a has been moved or deleted since version 3'],
  [
    '/a is not at version 3 any longer: it is at version 5',
    '/a has changed since version 3: it is now at version 5',
  ],
  ['64 folders have a quota already', 'at most 64 folders can have their own quota'],
  ['64 folders have a policy of their own already', 'at most 64 folders can have their own policy'],
  [
    'remove it with all that is in it: dps-node rm -r /a',
    'to remove it and everything in it, run: dps-node rm -r /a',
  ],
  ['transaction 17 is over', 'the upload has expired'],
  ['/transaction 17 is over exists', '/transaction 17 is over exists'],
])('wording: "%s" is shown as "%s"', (message, shown) => {
  expect(refusal({ code: 'ABORTED', message, hint: '' }).message).toBe(shown)
})

test('wording: both remedies are reworded for a user who sees only a subfolder', () => {
  const { hint } = quotaExceeded({ path: '/a', limitBytes: 1 }, PAST_BUDGET, { scope: ['/a/b'] })
  expect(hint).toMatch(/^ask an admin to raise the quota of \/a, or empty your trash, including /)
})

test('wording: a version check before the command uses the same text as the command', () => {
  const emptyState = { get: () => undefined }
  expect(() => checkVersion(emptyState, { directoryId: 0, names: ['a'] }, 3)).toThrow(
    '/a has been moved or deleted since version 3',
  )
})
