/** The state that is made from an exported history. */
import { sign } from 'node:crypto'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { systemClock, systemTimers } from '../../src/base/index.js'
import { buildFromHistory } from '../../src/metadata/cluster/rebuild.js'
import { openWithFullLog } from '../../src/metadata/cluster/recover.js'
import { lastSealed } from '../../src/metadata/history/export.js'
import {
  contentOf,
  History,
  namespaceTotals,
  policyUses,
  readCluster,
  type View,
} from '../../src/metadata/index.js'
import { TOTALS_KEY } from '../../src/metadata/namespace/keys.js'
import { usageOf } from '../../src/metadata/namespace/usage.js'
import { PREFIX, rangeOf, textOfKey } from '../../src/metadata/state-machine/keys.js'
import { latestRollback } from '../../src/metadata/state-machine/rollbacks.js'
import { readUser } from '../../src/metadata/users/records.js'
import { silentLog } from '../../src/observability/index.js'
import { ExportedHistory } from '../../src/signed-history/index.js'
import { SIGNERS } from '../signed-history/support.js'
import { tempDir } from '../support/temp.js'
import { LocalNodes } from './local-nodes.js'
import { ATTRIBUTES, copiesAt, fileId, place } from './namespace-support.js'

const [{ peerId: signer, key }] = SIGNERS as [(typeof SIGNERS)[0]]
const signerOf = () => ({
  peerId: signer,
  sign: (bytes: Uint8Array) => new Uint8Array(sign(null, bytes, key)),
})

const COPIED = [
  PREFIX.segments,
  PREFIX.directories,
  PREFIX.entries,
  PREFIX.expiries,
  PREFIX.publicFiles,
  PREFIX.blocks,
  PREFIX.policies,
  PREFIX.policyUses,
]

async function rowsOf(view: View): Promise<Map<string, string>> {
  const rows = new Map<string, string>()
  for (const prefix of COPIED) {
    for await (const page of view.range(rangeOf(prefix))) {
      for (const [key, value] of page) rows.set(textOfKey(key), textOfKey(value))
    }
  }
  rows.delete(TOTALS_KEY)
  return rows
}

test('a rebuilt state has the same folders, files, segments, expiry times, policies, people and blocks', async () => {
  const node = await new LocalNodes({ signerOf }).start(signer)
  const { metadata, peerId } = node
  const twice = { needed: 1, shards: 2, announce: false }
  await metadata.execute({ type: 'setPolicy', name: 'twice', policy: twice })
  const password = {
    salt: new Uint8Array(16),
    hash: new Uint8Array(32).fill(7),
    log2N: 15,
    r: 8,
    p: 1,
  }
  const anna = { name: 'anna', role: 'reader', paths: ['/x'] } as const
  await metadata.execute({ type: 'setUser', isNew: true, ...anna, password })
  const { transactionId } = await metadata.execute({
    type: 'openTransaction',
    holder: peerId,
    ttlMs: 1e6,
  })
  const content = { kind: 'file', fileId: fileId('a'), sizeBytes: 7, policy: 'twice' } as const
  const items = ['/x/a', '/x/b'].map((path) => ({
    place: place(path),
    content,
    attributes: ATTRIBUTES,
    parents: true,
  }))
  await metadata.execute({ type: 'put', transactionId, items, closes: false })
  // This file shares the first one, and has two segments of its own.
  const segments = ['index', 'a', 'added'].map((text) => ({
    fileId: fileId(text),
    sizeBytes: 7,
    usedPercent: 100,
  }))
  const added = [0, 2].map((at) => ({
    ...segments[at]!,
    isIndex: at === 0,
    written: copiesAt([peerId]),
  }))
  await metadata.execute({
    type: 'addSegments',
    transactionId,
    policy: 'default',
    copies: 3,
    segments: added,
  })
  const changed = {
    ...content,
    fileId: fileId('changed'),
    policy: 'default',
    written: { segments },
  }
  const item = { place: place('/changed'), content: changed, attributes: ATTRIBUTES }
  await metadata.execute({ type: 'put', transactionId, items: [item], closes: true })
  await metadata.execute({ type: 'setExpiry', place: place('/x/a'), ttlMs: 1e9 })
  const history = new History(node)
  await history.seal()
  const file = join(tempDir(), 'history')
  let text = ''
  for await (const lines of history.export()) text += lines.join('')
  writeFileSync(file, text)

  const exported = await ExportedHistory.open(file)
  const to = join(tempDir(), 'raft.new')
  mkdirSync(to)
  const init = { to, peerId, name: '', zone: '', mode: 'hybrid' }
  const parts = { clock: systemClock, timers: systemTimers, log: silentLog }
  const { boot, clusterId } = await buildFromHistory(exported, lastSealed(exported), init, parts)
  exported.close()
  const rebuilt = await openWithFullLog({ log: to, state: to, boot }, parts)
  const before = await metadata.read()
  const rows = await rowsOf(before)
  expect([...rows.keys()].filter((key) => key.startsWith(PREFIX.expiries))).toHaveLength(1)
  expect(await rowsOf(rebuilt)).toEqual(rows)
  expect([...rows.keys()].filter((key) => key.startsWith(PREFIX.segments))).toHaveLength(1)
  expect(segments.map((each) => contentOf(rebuilt, each.fileId)?.policies)).toEqual([
    [{ policy: 'index:default', references: 1 }],
    [
      { policy: 'segment:default', references: 1 },
      { policy: 'twice', references: 2 },
    ],
    [{ policy: 'segment:default', references: 1 }],
  ])
  expect(namespaceTotals(rebuilt)).toEqual(namespaceTotals(before))
  expect(usageOf(rebuilt, 0).files).toEqual(usageOf(before, 0).files)
  expect(policyUses(rebuilt, 'twice')).toBe(2)
  const user = readUser(rebuilt, 'anna')
  expect(user).toMatchObject(anna)
  expect(user?.password).toBeUndefined()
  expect(latestRollback(rebuilt)).toMatchObject({ id: clusterId, index: rebuilt.appliedIndex })
  expect(readCluster(rebuilt)).toMatchObject({
    clusterId,
    formerIds: [readCluster(before)!.clusterId],
  })
  await rebuilt.close()
})

test('a rebuilt state has no public files, and they keep their redundancy', async () => {
  const node = await new LocalNodes({ signerOf }).start(signer)
  const { metadata, peerId } = node
  const policy = { needed: 1, shards: 5, announce: true }
  await metadata.execute({ type: 'setPolicy', name: 'open', policy })
  const opening = { type: 'openTransaction', holder: peerId, ttlMs: 1e6 } as const
  const { transactionId } = await metadata.execute(opening)
  const items = ['public', 'open'].map((name) => ({
    place: place(`/${name}`),
    content: { kind: 'file', fileId: fileId(name), sizeBytes: 7, policy: name } as const,
    attributes: ATTRIBUTES,
  }))
  await metadata.execute({ type: 'put', transactionId, items, closes: true })
  const history = new History(node)
  await history.seal()
  const file = join(tempDir(), 'history')
  let text = ''
  for await (const lines of history.export()) text += lines.join('')
  writeFileSync(file, text)

  const exported = await ExportedHistory.open(file)
  const to = tempDir()
  const init = { to, peerId, name: '', zone: '', mode: 'hybrid' }
  const parts = { clock: systemClock, timers: systemTimers, log: silentLog }
  const { boot } = await buildFromHistory(exported, lastSealed(exported), init, parts)
  exported.close()
  const rebuilt = await openWithFullLog({ log: to, state: to, boot }, parts)
  expect(['public', 'open'].map((name) => contentOf(rebuilt, fileId(name))?.policies)).toEqual([
    [{ policy: 'default', references: 1 }],
    [{ policy: '5-copies', references: 1 }],
  ])
  await rebuilt.close()
})
