/**
 * Runs the processes of protected disks. The host node starts one `start --disk-member` process per
 * disk, and another one for the disk's pin store if it has one.
 */
import { once } from 'node:events'
import { delay, toDpsError } from '../../base/index.js'
import type { NodeSettings } from '../../node/index.js'
import type { MemberMessage } from '../../protected-disks/index.js'
import type { PinProcessSettings } from '../../store/index.js'
import type { CommandContext } from '../api/context.js'
import { usageError } from '../output/errors.js'

/**
 * How long a disk member keeps running after a termination signal. Ctrl-C and service managers
 * signal all processes at once, but the host needs its members until it has finished stopping.
 */
const HOST_STOP_MS = 10_000
const BUSY_MS = 5_000

/**
 * Runs the member for one disk until its host closes the IPC channel or the disk disappears.
 * Returns the exit code.
 */
export async function serveDisk({ signal, io }: CommandContext): Promise<number> {
  if (process.send === undefined) throw usageError('--disk-member is for internal use only')
  const send = (message: MemberMessage) =>
    new Promise((resolve) => process.send!(message, undefined, {}, resolve))
  const fail = async (error: unknown) => {
    const { code, message, hint } = toDpsError(error)
    await send({ failure: { code, message, hint } })
    return 1
  }
  const hostEnded = process.connected ? once(process, 'disconnect') : Promise.resolve()
  const [settings] = ((await Promise.race([once(process, 'message'), hostEnded])) ?? []) as (
    | NodeSettings
    | PinProcessSettings
  )[]
  if (settings !== undefined && 'pinsAt' in settings) return await servePins(settings, hostEnded)
  if (settings?.diskOf === undefined) return 0
  const { machine, diskPath, hostDir } = settings.diskOf
  const { missingDisk, watchOwnDisk } = await import('../../protected-disks/index.js')
  const { createNode } = await import('../../node/index.js')
  const { locationOf } = await import('../../store/index.js')
  const node = await createNode(settings)
  try {
    const { gone } = await watchOwnDisk(diskPath, { machine, dataDir: hostDir })
    void gone.then(() => fail(missingDisk(diskPath))).then(io.exit)
    const stopReporting = whileDiskIsActive(() => void send({ isBusy: true }))
    await node.start().finally(stopReporting)
    const { drives } = await locationOf([diskPath])
    await send({ ready: { peerId: node.peerId, addrs: node.addrs(), api: node.api, drives } })
    const signalled = signal.aborted ? Promise.resolve() : once(signal, 'abort')
    await Promise.race([hostEnded, node.stopped, signalled.then(() => delay(HOST_STOP_MS))])
    return node.failure === undefined ? 0 : await fail(node.failure)
  } catch (error) {
    return await fail(error)
  } finally {
    await node.stop().catch(() => {})
  }
}

/** Runs a pin store. Its host kills this process after closing the store, so signals are ignored. */
async function servePins(
  settings: PinProcessSettings,
  hostEnded: Promise<unknown>,
): Promise<number> {
  const { servePinStore } = await import('../../store/index.js')
  const { processMemoryRelease } = await import('../../observability/index.js')
  servePinStore(
    {
      send: (message) => process.send!(message, undefined, {}, () => {}),
      onMessage: (listener) => process.on('message', listener),
    },
    settings,
  )
  for (const part of processMemoryRelease(async () => {})) await part.start()
  await hostEnded
  // The host has crashed. Its successor needs the store's lock, and a normal exit waits for the disk.
  process.kill(process.pid, 'SIGKILL')
  return 1
}

/**
 * Calls `report` every few seconds in which this process has read or written a disk. Returns a
 * function that stops it.
 */
function whileDiskIsActive(report: () => void): () => void {
  let last = 0
  const timer = setInterval(() => {
    const { fsRead, fsWrite } = process.resourceUsage()
    if (fsRead + fsWrite !== last) report()
    last = fsRead + fsWrite
  }, BUSY_MS)
  return () => clearInterval(timer)
}
