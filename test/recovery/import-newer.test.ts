/** Where the newer files of another branch are imported to. */
import { expect, test } from 'vitest'
import { targetFolders } from '../../src/recovery/import-newer.js'
import { ATTRIBUTES, NamespaceState, place } from '../metadata/namespace-support.js'

test('an import avoids a folder that is public through a bucket policy', async () => {
  const state = new NamespaceState()
  const folder = { place: place('/old-2'), attributes: ATTRIBUTES, parents: false }
  const { directoryId } = state.run({ type: 'mkdir', ...folder })
  const policy = { text: '{}', grants: [{ action: 'GetObject' as const, pattern: '*' }] }
  state.run({ type: 'setPublicAccess', directoryId: directoryId!, policy })
  expect((await targetFolders(state, '/old', {})).slice(0, 2)).toEqual(['/old', '/old-3'])
})
