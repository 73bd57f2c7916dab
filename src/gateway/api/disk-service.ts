/** The API methods that list, add and retire the disks of the node. */

import type { DiskService } from '../../contract/index.js'
import type { DiskControl } from '../services.js'
import type { ServiceMethods } from './methods.js'

export function diskService(disks: DiskControl): ServiceMethods<typeof DiskService> {
  return {
    listDisks: async (_, { options }) => ({ disks: await disks.list(options) }),
    addDisk: ({ path, capacityBytes }, { options }) =>
      disks.add(path, { ...options, capacityBytes }),
    retireDisk: ({ disk }, { options }) => disks.retire(disk, options),
  }
}
