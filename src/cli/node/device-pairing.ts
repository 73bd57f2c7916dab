/** The `device join` and `device leave` commands, which run on the device itself. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { DpsError, toDpsError } from '../../base/index.js'
import { isDevice } from '../../client/index.js'
import { hostNameAsName } from '../../node/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { deviceNameOf } from '../api/node-process.js'
import { tilde, usageError } from '../output/errors.js'
import { count, shown } from '../output/format.js'
import { confirmLoss, firstLine } from '../questions.js'
import { ensureDataDir } from './init.js'
import { checkMountsEnded, setJournalsAside } from './mount-journals.js'
import { stopNode } from './status.js'

/**
 * Implements `device join`: uses an invitation code to connect this computer to a drive as a
 * device, and stops any node that was running here.
 */
export const deviceJoin: CliCommand = async (context, [argument], options) => {
  const { settings, signal } = context
  const { dataDir } = settings
  if (isDevice(dataDir)) {
    throw new DpsError('FAILED_PRECONDITION', `${tilde(dataDir)} is already set up as a device`, {
      hint: 'to join with this code, first run: dps-node device leave',
    })
  }
  context.requireOwnNode('device join', 'run it without --node and DPS_NODE')
  const code = argument === '-' ? await firstLine(context) : String(argument)
  if (code === '') throw usageError('no code was provided on stdin')
  const { checkCode, joinCluster } = await import('../../paired-device/index.js')
  const name = options.name as string | undefined
  checkCode(code, name)
  await checkMountsEnded(context, options.force === true)
  if (hasNodeData(dataDir)) await checkOwnNode(context, options.force === true)
  await ensureDataDir(settings)
  const how = { name, defaultName: hostNameAsName(), addrs: settings.network.bootstrap, signal }
  const device = await joinCluster(dataDir, code, how)
  await setJournalsAside(context)
  // Stop the node only after joining, so that an invalid code leaves it running.
  const wasRunning = await stopNode(context)
  if (context.json) {
    context.value({ event: 'joined', ...device, stoppedNode: wasRunning })
    return
  }
  context.line(`joined ${device.clusterId} as the device ${device.name}`)
  if (wasRunning)
    context.note("stopped the node on this computer, because a device doesn't need one")
  context.note('commands on this computer now use that drive, for example: dps-node ls')
  context.note('to sync a folder with it, run: dps-node sync add ~/Documents /documents')
  context.note('to keep the device running, start it with: dps-node')
}

/**
 * Implements `device leave`: revokes this device's token, stops the device and pauses its synced
 * folders. With `--force`, it leaves even if the token can't be revoked.
 */
export const deviceLeave: CliCommand = async (context, _, options) => {
  const { settings, signal } = context
  const { dataDir } = settings
  if (!context.isDevice) {
    throw new DpsError('FAILED_PRECONDITION', `${tilde(dataDir)} is not set up as a device`, {
      hint: 'to remove a different device, run: dps-node device rm NAME',
    })
  }
  await checkMountsEnded(context, options.force === true)
  const name = deviceNameOf(dataDir) ?? ''
  const { forgetCluster, leaveCluster } = await import('../../paired-device/index.js')
  let isRevoked = true
  try {
    await leaveCluster(dataDir, { addrs: settings.network.bootstrap, signal })
  } catch (thrown) {
    signal.throwIfAborted()
    const { code, message, reason } = toDpsError(thrown)
    if (options.force !== true) {
      const hint = 'to leave without notifying the drive, run: dps-node device leave --force'
      throw new DpsError(code, message, { reason, hint, cause: thrown })
    }
    isRevoked = false
  }
  const wasRunning = await stopNode(context)
  await setJournalsAside(context)
  await forgetCluster(dataDir)
  if (context.json) context.value({ event: 'left', name, revoked: isRevoked })
  else context.line('left the drive; the files on this computer were kept')
  if (wasRunning) context.note('stopped dps-node on this computer')
  await (await import('../sync/pairs.js')).pauseAll(context)
  if (isRevoked) return
  context.note(
    `warning: the drive still lists this device; on a node, remove it with: dps-node device rm ${shown(name || 'NAME')}`,
  )
}

/** Checks whether a node has ever run in this data directory. */
function hasNodeData(dataDir: string): boolean {
  return existsSync(join(dataDir, 'raft'))
}

/**
 * Checks that this computer can give up its own node to become a device. The node's data is never
 * deleted, but it is inaccessible until the device leaves.
 *
 * @throws FAILED_PRECONDITION if the node belongs to a cluster with other members, or if it has
 *   files and the user declines
 */
async function checkOwnNode(context: CommandContext, force: boolean): Promise<void> {
  const call = { signal: context.signal }
  const { client } = await context.node()
  const { members, clusterId } = await client.cluster.clusterStatus({}, call)
  if (members.length > 1) {
    const what = `this computer is already a member of ${clusterId}, so it doesn't need to join as a device`
    throw new DpsError('FAILED_PRECONDITION', what, {
      hint: 'to make it a device, first run: dps-node cluster leave',
    })
  }
  const { onlyCopies } = await client.cluster.onlyCopies({}, call)
  let pins = 0
  for await (const _ of client.content.pinList({}, call)) pins++
  // Close any node running inside this process, because it holds the data directory.
  await context.close()
  if (onlyCopies + pins === 0) return
  const files = count(onlyCopies + pins, 'file')
  await confirmLoss(context, {
    warning: `the node on this computer has ${files} of its own. Its data will remain in ${tilde(context.settings.dataDir)}, but can't be read until this device leaves the drive`,
    force,
    hint: 'save the files with: dps-node get / -o FOLDER; then join with: dps-node device join CODE --force',
  })
}
