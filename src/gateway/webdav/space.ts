/**
 * Computes the used and free space of folders, which clients display as the size of the drive (RFC
 * 4331).
 */
import { shownFreeBytes, writablePaths } from '../../base/index.js'
import { mayUse } from '../access/principal.js'
import { roughly } from '../api/durability-service.js'
import type { PathInfo } from '../services.js'
import type { FolderSpace } from './properties.js'
import type { DavRequest } from './request.js'

/**
 * Returns a function that computes the used and free space of a folder. It caches policy lookups,
 * so it should only be used for one request.
 */
export function spaceReader({
  namespace,
  quotas,
  policies,
  call,
}: Pick<DavRequest, 'namespace' | 'quotas' | 'policies' | 'call'>): (
  folder: Pick<PathInfo, 'path' | 'id'>,
) => Promise<FolderSpace> {
  const usable = new Map<string, { usableBytes: number; overflows: boolean }>()
  const { principal, scope } = call
  return async ({ path: given, id: givenId }) => {
    // For a folder that merely leads to the caller's folders, report the first of those instead,
    // preferring a writable one.
    const [path] = mayUse(principal, given) ? [given] : [...writablePaths(principal), ...scope!]
    if (path === undefined) return { usedBytes: 0, freeBytes: 0 }
    const options = { ...call.options, stale: true }
    const { id, policy } = await namespace.stat(path, options).catch(() => {
      return { id: path === given ? givenId : undefined, policy: 'default' }
    })
    if (!usable.has(policy)) usable.set(policy, await policies.show(policy, options))
    const { usableBytes, overflows } = usable.get(policy)!
    const disks = shownFreeBytes(scope ? roughly(usableBytes) : usableBytes, overflows)
    if (id === undefined) return { usedBytes: 0, freeBytes: disks }
    const { usedBytes, roomBytes, sharedRoomBytes } = await quotas.space(id, scope)
    const shared = sharedRoomBytes === Infinity ? Infinity : roughly(sharedRoomBytes)
    return { usedBytes, freeBytes: Math.floor(Math.min(disks, roomBytes, shared)) }
  }
}
