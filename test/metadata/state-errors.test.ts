/** From feature level 3 on, the wording of an error is not part of a command's result. */
import { expect, test } from 'vitest'
import { BUDGETS, PAST_BUDGET, quotaExceeded } from '../../src/metadata/namespace/quotas.js'
import { refusal, refusedBy, stateError } from '../../src/metadata/state-machine/index.js'
import { startPeer } from '../support/nodes.js'

const KINDS = { storesErrorKinds: true }
const quota = { path: '/Kid: a\n$1', limitBytes: 1000 }

test.each([
  [0, 'its limit is 1000 B', 'its files may have 1000 B'],
  [1, 'the limit for its unfinished uploads is 1000 B', 'its unfinished uploads may have 1000 B'],
  [
    2,
    'the limit for its files, earlier versions and trash is 2 KiB',
    'its files, earlier versions and trash may have 2 KiB',
  ],
  [
    3,
    'the limit for its files and their entire history is 9.8 KiB',
    'its files and all that the history keeps of it may have 9.8 KiB',
  ],
] as const)('errors: quota budget %i says "%s"', (at, limit, frozen) => {
  const error = quotaExceeded(quota, BUDGETS[at])
  const stored = refusedBy(error, KINDS)
  expect(stored).toMatchObject({ message: '', hint: '', kind: 'folderFull' })
  expect(refusal(stored)).toMatchObject({
    code: 'RESOURCE_EXHAUSTED',
    reason: 'QUOTA_EXCEEDED',
    message: `${quota.path} is full (${limit})`,
    hint: error.hint,
  })
  expect(refusedBy(error, {}).message).toBe(`no room in ${quota.path}: ${frozen} together`)
})

test('errors: a user who sees only a subfolder gets both remedies', () => {
  const { hint } = quotaExceeded({ path: '/a', limitBytes: 1 }, PAST_BUDGET, { scope: ['/a/b'] })
  expect(hint).toMatch(/^ask an admin to raise the quota of \/a, or empty your trash, including /)
})

test('errors: a kind from a newer member keeps its code and its arguments', () => {
  const stored = { ...refusedBy(stateError('notFound', '/a'), KINDS), kind: 'newKind' }
  expect(refusal(stored)).toMatchObject({
    code: 'NOT_FOUND',
    message: 'the change was rejected: newKind: /a',
  })
})

test('errors: a node shows the current wording of whole commands and of single items', async () => {
  const { client } = await startPeer('errors')
  await client.put({ text: 'a' }, '/a')
  const changed = /^\/a has changed since version 1: it is now at version \d+$/
  await expect
    .poll(() => client.namespace.removePath({ path: '/a', version: 1 }).catch((e) => e.message))
    .toMatch(changed)
  await client.put({ text: 'b' }, '/b')
  await expect(client.namespace.copy({ from: '/b', to: '/a', versionTo: 1 })).rejects.toThrow(
    changed,
  )
})

test('errors: unknown arguments give a generic text', () => {
  const stored = refusedBy(quotaExceeded(quota, BUDGETS[0]), KINDS)
  const { code, message } = refusal({ ...stored, args: stored.args!.map(() => 'newer') })
  expect(code).toBe('RESOURCE_EXHAUSTED')
  expect(message).toMatch(/^the change was rejected: folderFull: newer/)
})
