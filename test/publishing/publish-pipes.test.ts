// @module-tag full
/** Publishing folders with named pipes. Needs `mkfifo`. */
import { execFileSync } from 'node:child_process'
import { lstat, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { expect, test } from 'vitest'
import { parseCid } from '../../src/content/index.js'
import { SmallReads } from '../../src/ingest/small-reads.js'
import { at, collect, summaryOf, tempFolder, world } from '../support/files.js'

test('publish: small files that changed or vanished since the listing are not read in a batch', async () => {
  const folder = await tempFolder()
  const listed = []
  for (const name of ['grown', 'same', 'gone', 'pipe', 'touched']) {
    const file = path.join(folder, name)
    await writeFile(file, name)
    listed.push({ path: file, stats: await lstat(file, { bigint: true }) })
  }
  execFileSync(
    'sh',
    ['-c', 'echo >> grown; rm gone pipe; mkfifo pipe; touch -t 202001010000 touched'],
    { cwd: folder },
  )
  const reads = new SmallReads()
  const contents = await reads.read(listed)
  reads.close()
  const texts = contents.map((bytes) => bytes && Buffer.from(bytes).toString())
  expect(texts).toEqual([undefined, 'same', undefined, undefined, undefined])
})

test('publish: reports special files, which it skips, and files that vanish', async () => {
  const { files } = await world()
  const folder = await tempFolder()
  await writeFile(path.join(folder, 'a'), 'a')
  execFileSync('mkfifo', [path.join(folder, 'pipe')])
  const events = await collect(files.publishPaths(at(folder), { recursive: true }))
  expect(events.filter(({ type }) => type === 'notice')).toMatchObject([{ code: 'SKIPPED' }])
  expect(await collect(files.list(parseCid(summaryOf(events).root)))).toHaveLength(1)
})
