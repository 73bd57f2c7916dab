/** API methods that list, add, protect and retire the node's disks. */

import type { DiskService } from '../../api-protocol/index.js'
import type { DiskControl } from '../services.js'
import type { ServiceMethods } from './methods.js'
import type { WholeMachine } from './whole-machine.js'

/** Implements the `DiskService` by delegating to `disks`. */
export function diskService(
  disks: DiskControl,
  machine: WholeMachine,
): ServiceMethods<typeof DiskService> {
  return {
    listDisks: { verb: 'read', run: (_, { options }) => machine.listDisks(options) },
    addDisk: {
      verb: 'local',
      run: ({ path, capacityBytes }, { options }) => disks.add(path, { ...options, capacityBytes }),
    },
    protectDisks: {
      verb: 'owner',
      run: ({ paths }, { options }) => disks.protect(paths, options),
    },
    previewProtection: {
      verb: 'owner',
      run: ({ paths }, { options }) => disks.preview(paths, options),
    },
    retireDisk: {
      verb: 'manage',
      run: ({ disk, mustBeOpen, mayLeavePins, force }, { options }) =>
        disks.retire(disk, { ...options, mustBeOpen, mayLeavePins, force }),
    },
  }
}
