// @module-tag slow
/**
 * The database of a pair is corrupt or rolled back in a way that LevelDB's checksums don't reveal.
 */
import * as fs from 'node:fs'
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { PairDatabase } from '../../src/sync/adapters/index.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { type Computer, Drive } from './computer.js'

let peer: LocalPeer
beforeAll(async () => {
  peer = await startPeer('corrupt-database')
})

const FILES = { notes: 'notes', plan: 'plan' }

async function synced() {
  const drive = new Drive(peer)
  const a = await drive.computer('a')
  a.write(FILES)
  await a.sync()
  return { drive, a }
}

/** Replaces each record through LevelDB, as a compaction of a corrupt table does, and restarts. */
async function rewrite(computer: Computer, change: (text: string, key: string) => string) {
  const database = await PairDatabase.open(computer.database)
  const records: [string, string][] = []
  for await (const page of database.records()) records.push(...page)
  await database.write(records.map(([key, text]) => [key, change(text, key)]))
  await database.close()
  computer.restart()
}

test('a flipped bit in a recorded name causes no moves or deletions', async () => {
  const { drive, a } = await synced()
  await rewrite(a, (text) => text.replace('"plan"', '"plao"'))
  await drive.expectEverywhere([a], FILES)
})

test('a stale record among current ones overwrites nothing', async () => {
  const { drive, a } = await synced()
  const before = new Map<string, string>()
  await rewrite(a, (text, key) => before.set(key, text).get(key)!)
  a.write({ plan: 'later' })
  await a.sync()
  await rewrite(a, (text, key) => (text.includes('"plan"') ? before.get(key)! : text))
  a.write({ plan: FILES.plan })
  await drive.expectEverywhere([a], { ...FILES, plan: 'later', [a.copyOf('plan')]: FILES.plan })
})

test('an intact database is trusted after a restart, even without a checksum', async () => {
  const { drive, a } = await synced()
  a.restart()
  a.remove('plan')
  await drive.expectEverywhere([a], { notes: 'notes' })
  await rewrite(a, (text) => text.replace(/#\d+"/, '"'))
  a.write({ notes: 'edited' })
  await drive.expectEverywhere([a], { notes: 'edited' })
  a.restart()
  a.remove('notes')
  await drive.expectEverywhere([a], {})
})

test('a log that has lost only its last save makes the pair ask for confirmation', async () => {
  const { drive, a } = await synced()
  await drive.put({ plan: 'later' })
  await a.pass()
  const log = join(a.database, fs.readdirSync(a.database).find((name) => name.endsWith('.log'))!)
  fs.truncateSync(log, fs.statSync(log).size - 1)
  // With the older base, this edit would look unchanged, and be overwritten.
  a.write({ plan: FILES.plan })
  expect((await a.sync()).halt).toEqual({ cause: 'restored', part: 'database' })
  await a.answer('merge')
  await drive.expectEverywhere([a], { ...FILES, plan: 'later', [a.copyOf('plan')]: FILES.plan })
})

const FAULTS: Record<string, (path: string) => void> = {
  deleted: (path) => fs.rmSync(path),
  emptied: (path) => fs.truncateSync(path),
  halved: (path) => fs.truncateSync(path, Math.floor(fs.statSync(path).size / 2)),
}

test.for(
  ['CURRENT', 'MANIFEST', '.log'].flatMap((file) =>
    Object.keys(FAULTS).map((fault) => [file, fault] as const),
  ),
)('a database whose %s file is %s loses no files', async ([file, fault]) => {
  const { drive, a } = await synced()
  await drive.put({ plan: 'later' })
  await a.pass()
  FAULTS[fault]!(join(a.database, fs.readdirSync(a.database).find((name) => name.includes(file))!))
  a.restart()
  a.write({ plan: FILES.plan })
  if ((await a.sync()).halt) await a.answer('merge')
  await drive.expectEverywhere([a], { ...FILES, plan: 'later', [a.copyOf('plan')]: FILES.plan })
})
