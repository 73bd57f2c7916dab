import { expect, test } from 'vitest'
import { isEnded, leaseNameOf } from '../../src/write/index.js'
import { SoloAuthority } from '../support/namespace.js'

test('uploads: the name of a lease tells whether its upload has ended', async () => {
  const authority = new SoloAuthority()
  const open = { type: 'openUpload' as const, holder: 'me', ttlMs: 60_000 }
  const { uploadId } = await authority.execute(open)
  const lease = leaseNameOf({ uploadId, clusterId: 'mine' })
  const has = async (name: string) => isEnded(await authority.read(), 'mine', name)
  expect(await has(lease)).toBe(false)
  await authority.execute({ type: 'closeUploads', uploadIds: [uploadId], expiredOnly: false })
  expect(await has(lease)).toBe(true)
  // This node has left the cluster of that upload.
  expect(await has(leaseNameOf({ uploadId: 1, clusterId: 'another' }))).toBe(true)
  // Peers on the allow list may use other names. Their leases only expire.
  expect(await has('a name of its own')).toBe(false)
})
