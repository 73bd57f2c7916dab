// @module-tag full
/** Thousands of overwritten and removed files come back with one command. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { jsonLines, spawnNode } from '../support/processes.js'
import { tempDir } from '../support/temp.js'

const FILES = 3000

/** Writes the folder `docs` with this text in front of each file. */
function writeDocs(folder: string, text: string): string {
  const docs = join(folder, 'docs')
  for (let i = 0; i < FILES; i++) {
    const sub = join(docs, `${i % 10}`)
    mkdirSync(sub, { recursive: true })
    writeFileSync(join(sub, `${i}.txt`), `${text} ${i}`)
  }
  return docs
}

test('undo: one command restores files overwritten by ransomware', async () => {
  const a = await spawnNode()
  const folder = tempDir()
  await a.ok(['put', '-r', '-q', writeDocs(folder, 'good'), '/'])
  const since = new Date().toISOString()
  await a.ok(['put', '-r', '-q', writeDocs(folder, 'encrypted'), '/'])
  await a.ok(['put', '-', '/docs/READ_ME.txt'], { input: 'pay' })
  await a.ok(['rm', '-r', '/docs/3'])
  expect((await a.ok(['cat', '/docs/7/7.txt'])).stdout).toBe('encrypted 7')

  const restored = jsonLines<{ event: string; path: string }>(
    (await a.ok(['undo', '--since', since, '--json'])).stdout,
  )
  // Two more: the folder that was removed, and the file that was added.
  expect(restored).toHaveLength(FILES + 2)
  for (const i of [0, 3, 1234, FILES - 1]) {
    expect((await a.ok(['cat', `/docs/${i % 10}/${i}.txt`])).stdout).toBe(`good ${i}`)
  }
  // The undo can be undone too: the encrypted files are past versions now.
  expect(
    (await a.ok(['versions', '/docs/7/7.txt', '--json'])).stdout.trim().split('\n'),
  ).toHaveLength(1)
  expect((await a.ok(['ls', '/docs'])).stdout).not.toContain('READ_ME.txt')
  expect((await a.run(['undo', '--since', since])).stdout).toBe('')
})
