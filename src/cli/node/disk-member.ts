/**
 * Runs the processes of protected disks. The host node starts one `start --disk-member` process per
 * disk.
 */
import { once } from 'node:events'
import { delay, toDpsError } from '../../base/index.js'
import type { MemberMessage } from '../../machine/index.js'
import type { NodeSettings } from '../../node/index.js'
import type { CommandContext } from '../api/context.js'
import { ownCommand } from '../api/own-command.js'
import { usageError } from '../output/errors.js'
import { runtimeEnvironment } from '../output/runtime-options.js'

/**
 * How long a disk member keeps running after a termination signal. Ctrl-C and service managers
 * signal all processes at once, but the host needs its members until it has finished stopping.
 */
const HOST_STOP_MS = 10_000

/**
 * V8 options for disk members. They favour low memory use over speed, because a machine runs one
 * process per disk.
 */
const RUNTIME_OPTIONS = { semiSpaceBytes: 4 * 2 ** 20, heapBytes: 0 }

/** Returns the function that a node calls to spawn a disk member process. */
export function diskMemberSpawner({
  io,
  settings,
}: CommandContext): NodeSettings['spawnDiskMember'] & {} {
  const [program, ...script] = ownCommand()
  const words = [...script, 'start', '--disk-member', '--data-dir', settings.dataDir]
  return (memberSettings) => {
    // Load the module lazily, because most nodes never need it.
    const child = process.getBuiltinModule('node:child_process').spawn(program, words, {
      env: { ...runtimeEnvironment(io.env, RUNTIME_OPTIONS), DPS_NODE: '', DPS_TOKEN: '' },
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
      serialization: 'advanced',
      windowsHide: true,
    })
    // Send the settings over IPC rather than as arguments, because they contain secrets. If sending
    // fails, the process has exited, which is handled elsewhere.
    child.send(memberSettings, () => {})
    return child
  }
}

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
  const [settings] = ((await Promise.race([once(process, 'message'), hostEnded])) ??
    []) as NodeSettings[]
  if (settings?.diskOf === undefined) return 0
  const { machine, diskPath, hostDir } = settings.diskOf
  const { missingDisk, watchOwnDisk } = await import('../../machine/index.js')
  const { createNode } = await import('../../node/index.js')
  const { locationOf } = await import('../../store/index.js')
  const node = await createNode(settings)
  try {
    const { gone } = await watchOwnDisk(diskPath, { machine, dataDir: hostDir })
    void gone.then(() => fail(missingDisk(diskPath))).then(io.exit)
    await node.start()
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
