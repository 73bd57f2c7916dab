// @module-tag full
/** Version 0.5.0 knows no discovery keys, but tickets work in both directions. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { buildRelease, hasRelease } from '../support/earlier-release.js'
import { spawnNode } from '../support/processes.js'
import { tempDir } from '../support/temp.js'
import { publishTemporarily, runTemporary } from '../support/temporary-peers.js'

const RELEASE = '0.5.0'

function folderWith(text: string): string {
  const folder = join(tempDir(), 'album')
  mkdirSync(join(folder, 'below'), { recursive: true })
  writeFileSync(join(folder, 'below', 'file'), text)
  return folder
}

const textIn = (folder: string) => readFileSync(join(folder, 'below', 'file'), 'utf8')

test.skipIf(!hasRelease(RELEASE))(`tickets work with a peer of ${RELEASE}`, async () => {
  const bin = await buildRelease(RELEASE)
  const old = await publishTemporarily(['-r', folderWith('from the old one')], { bin })
  const [withoutNode, withNode] = [join(tempDir(), 'album'), join(tempDir(), 'album')]
  expect(await runTemporary(['get', old.ticket, '-o', withoutNode])).toMatchObject({ code: 0 })
  const node = await spawnNode()
  await node.ok(['get', old.ticket, '-o', withNode])
  expect([withoutNode, withNode].map(textIn)).toEqual(['from the old one', 'from the old one'])

  // An update reads the folders and files below the ticket's root by their own CIDs.
  const next = await publishTemporarily(['-r', folderWith('the next version')], { bin })
  await node.ok(['get', '--force', next.ticket, '-o', join(withNode, '..')])
  expect(textIn(withNode)).toBe('the next version')

  const current = await publishTemporarily(['-r', folderWith('from the new one')])
  const out = join(tempDir(), 'album')
  expect(await runTemporary(['get', current.ticket, '-o', out], { bin })).toMatchObject({ code: 0 })
  expect(textIn(out)).toBe('from the new one')
})
