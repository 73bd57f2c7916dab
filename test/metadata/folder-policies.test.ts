/** Files inherit folder policies, even if they already exist, are moved or are restored. */

import { expect, onTestFinished, test } from 'vitest'
import { systemTime } from '../../src/base/index.js'
import { cidOfBytes } from '../../src/content/index.js'
import {
  applyRetentionSettings,
  folderPolicyWorker,
  isPublic,
  pastVersions,
  policyAt,
  policyUses,
  retentionSettingsOf,
} from '../../src/metadata/index.js'
import { silentLog } from '../../src/observability/index.js'
import { SoloMetadata } from '../support/namespace.js'
import { eventually } from '../support/temp.js'
import { ATTRIBUTES, checkLedger, fileId, place, putText } from './namespace-support.js'

/** A leader that gives files the policies of their folders. */
async function leader(metadata = new SoloMetadata()) {
  const { state } = metadata
  const leading = { status: () => ({ leading: true }), onChange: () => () => {} }
  const worker = folderPolicyWorker({
    ...systemTime,
    metadata: Object.assign(metadata, leading) as never,
    log: silentLog,
  })
  await worker.start()
  onTestFinished(() => worker.stop())
  const apply = (path: string, policy: string) =>
    metadata.execute({ type: 'applyPolicy', place: place(path), policy })
  const move = (from: string, to: string) => {
    const places = { from: place(from), to: place(to) }
    return metadata.execute({ type: 'rename', ...places, into: false, by: 'me' })
  }
  /** The policies of these paths after all changes, with the path from which each one has it. */
  const shown = async (...paths: string[]) => {
    while (state.keys('k/').length > 0) await new Promise(setImmediate)
    checkLedger(state)
    return paths.map((path) => {
      const { policy, from } = policyAt(state, place(path))
      return from === undefined ? policy : `${policy} from ${from}`
    })
  }
  return { metadata, state, apply, move, shown }
}

test('folder policies: new and existing files inherit from the nearest folder that has one', async () => {
  const { state, apply, shown } = await leader()
  putText(state, '/a/x/1', 'one')
  putText(state, '/a/2', 'two')
  await apply('/a/2', '2-copies')
  await apply('/a', '4+2')
  putText(state, '/a/new/3', 'three')
  expect(await shown('/a', '/a/x/1', '/a/2', '/a/new/3', '/')).toEqual([
    ...['4+2 from /a', '4+2 from /a', '2-copies from /a/2', '4+2 from /a', 'default'],
  ])
  await apply('/a/x', '5-copies')
  await apply('/', 'public')
  await apply('/a', 'default')
  await apply('/a/2', 'default')
  expect(await shown('/a/x/1', '/a/2', '/a/new/3')).toEqual([
    ...['5-copies from /a/x', 'public from /', 'public from /'],
  ])
})

test('folder policies: files follow their folder when they are moved, copied or restored', async () => {
  const { metadata, state, apply, move, shown } = await leader()
  for (const path of ['/a/1', '/a/x/2', '/b/3']) putText(state, path, path)
  await apply('/a', '4+2')
  await shown()
  await move('/a/1', '/b/1')
  await move('/a/x', '/b/x')
  await move('/b/3', '/a/3')
  expect(await shown('/b/1', '/b/x/2', '/a/3')).toEqual(['default', 'default', '4+2 from /a'])
  const copied = [{ from: place('/a/3'), to: place('/b/3') }]
  await metadata.execute({ type: 'copy', items: copied, by: 'me' })
  await metadata.execute({ type: 'remove', place: place('/a'), recursive: true, by: 'me' })
  const past: number[] = []
  for await (const page of pastVersions(state)) past.push(...page.map(({ number }) => number))
  const items = [{ past: past.at(-1)!, place: place('/c') }]
  await metadata.execute({ type: 'restore', items, by: 'me' })
  expect(await shown('/b/3', '/c/3')).toEqual(['default', '4+2 from /c'])
})

test('folder policies: a second name with a weaker policy weakens nothing', async () => {
  const { state, apply, shown } = await leader()
  putText(state, '/strict/1', 'same')
  putText(state, '/weak/1', 'same')
  await apply('/strict', '5-copies')
  await apply('/weak', '1-copies')
  expect(await shown('/strict/1', '/weak/1')).toEqual([
    '5-copies from /strict',
    '1-copies from /weak',
  ])
})

test('folder policies: a policy is in use until no file or folder has it', async () => {
  const { metadata, state, apply, shown } = await leader()
  const policy = { needed: 1, shards: 2, announce: false }
  await expect(apply('/', 'photos')).rejects.toMatchObject({ code: 'NOT_FOUND' })
  await metadata.execute({ type: 'setPolicy', name: 'photos', policy })
  putText(state, '/a/1', 'one')
  await apply('/a', 'photos')
  await shown()
  expect(policyUses(state, 'photos')).toBe(2)
  expect(state.refusal({ type: 'removePolicy', name: 'photos' })).toBe('FAILED_PRECONDITION')
  await metadata.execute({ type: 'remove', place: place('/a/1'), recursive: false, by: 'me' })
  await apply('/a', 'default')
  expect(state.refusal({ type: 'removePolicy', name: 'photos' })).toBe('OK')
})

test('folder policies: a new leader ends the public access to a folder that is in the trash', async () => {
  const metadata = new SoloMetadata()
  const { state } = metadata
  const texts = ['/site/a', '/site/in/b', '/site/strict/own', '/site/shared']
  for (const path of ['/site', '/other']) {
    state.run({ type: 'mkdir', place: place(path), attributes: ATTRIBUTES, parents: false })
    state.run({ type: 'applyPolicy', place: place(path), policy: 'public' })
  }
  for (const path of texts) putText(state, path, path)
  putText(state, '/other/copy', '/site/shared')
  state.run({ type: 'applyPolicy', place: place('/site/strict'), policy: '5-copies' })
  state.run({ type: 'applyPolicy', place: place('/site/strict/own'), policy: 'public' })
  state.run({ type: 'remove', place: place('/site'), recursive: true, by: 'me' })
  const exposed = () => texts.filter((text) => isPublic(state, cidOfBytes(fileId(text))))
  expect(exposed()).toEqual(texts)

  const { shown } = await leader(metadata)
  await eventually('the trash is private', () => exposed().length <= 1)
  await shown()
  // The same content is still public at another path.
  expect(exposed()).toEqual(['/site/shared'])
  const past: number[] = []
  for await (const page of pastVersions(state)) past.push(...page.map(({ number }) => number))
  await metadata.execute({ type: 'restore', items: [{ past: past.at(-1)! }], by: 'me' })
  expect(await shown('/site', '/site/in/b', '/site/strict/own')).toEqual([
    ...['default', 'default', '5-copies from /site/strict'],
  ])
  expect(exposed()).toEqual([])
})

test("folder policies: a backup's settings restore redundancy, but no public access", async () => {
  const { metadata, state, apply, shown } = await leader()
  const policies = { '/site': 'public', '/mirror': 'wide', '/work': '4+2' }
  state.run({ type: 'setPolicy', name: 'wide', policy: { needed: 1, shards: 5, announce: true } })
  for (const [path, policy] of Object.entries(policies)) {
    putText(state, `${path}/a`, path)
    await apply(path, policy)
  }
  const saved = retentionSettingsOf(state)
  for (const path of Object.keys(policies)) await apply(path, 'default')
  expect(await applyRetentionSettings(metadata, saved)).toEqual([])
  expect(await shown('/site/a', '/mirror/a', '/work/a')).toEqual([
    ...['default', '5-copies from /mirror', '4+2 from /work'],
  ])
})
