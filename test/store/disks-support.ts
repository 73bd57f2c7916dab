import { silentLog } from '../../src/observability/index.js'
import { DataDir, Disks } from '../../src/store/index.js'
import { cleanUp } from '../support/temp.js'

/** With a capacity, folders on the same disk can be added. */
export const OWNER = { peerId: 'p1', clusterId: 'c1', capacityBytes: 2 ** 40 }

/** @param runBytes so small that each chunk may go to another disk */
export async function openDisks(
  root: string,
  runBytes = 10_000,
  times = {},
  log = silentLog,
): Promise<Disks> {
  const limits = { capacityBytes: 0, reserveBytes: 0, repair: false, runBytes }
  const init = { paths: DataDir.pathsOf(root), peerId: OWNER.peerId, ...limits, ...times }
  const disks = new Disks({ log }, init)
  await disks.start()
  cleanUp(() => disks.stop())
  return disks
}
