/**
 * The `disk restore` command, which restores a drive onto a fresh installation from the protected
 * disks of a previous one.
 */
import { resolve } from 'node:path'
import { DpsError, delay } from '../../base/index.js'
import { ApiClient, hasDataDir } from '../../client/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { diskMemberSpawner } from '../api/disk-member-spawner.js'
import { tilde } from '../output/errors.js'
import { count } from '../output/format.js'
import { dataLossWarnings } from './reset.js'
import { stopNode } from './status.js'

const POLL_MS = 250
/** Codes of the problems that a restore can't overcome by waiting. */
const BLOCKING = ['disk-missing', 'disk-stopped', 'disks-share-device', 'disk-setup-failed']
/** Timeout for the restore. It allows enough time to copy a large metadata state from the disks. */
const RESTORE_MS = 30 * 60_000

/**
 * Implements `disk restore`: restores the drive and its settings from protected disks, then lists
 * any missing disks and the remaining manual steps.
 */
export const diskRestore: CliCommand = async (context, given, { force = false }) => {
  context.requireOwnNode('disk restore')
  const { dataDir } = context.settings
  const folders = [...new Set(given.flat().map((each) => resolve(context.io.cwd, String(each))))]
  const { prepareRestore } = await import('../../machine/index.js')
  const restoreInto = await prepareRestore(folders)
  if (hasDataDir(dataDir)) await eraseEmptyNode(context)
  await restoreInto(dataDir, { force: force === true })
  const missing = await joinDisks(context)
  if (context.json) context.value({ event: 'restored', dataDir, disks: folders, missing })
  else context.line(`restored the drive and its settings from ${count(folders.length, 'disk')}`)
  for (const path of missing) {
    context.note(
      `warning: the disk that was at ${path} is missing, and some files may need it. After starting the node, add the disk's folder with: dps-node disk add DIR`,
    )
  }
  context.note("this machine's synced folders and pins were not restored; add them again")
  context.note(
    'if a spare machine is no longer listed, invite it again; to list the machines, run: dps-node node ls',
  )
  context.note('start the node with: dps-node start')
}

/**
 * Stops the node and erases its data directory, provided that it holds no data.
 *
 * @throws FAILED_PRECONDITION if erasing it would lose a drive
 */
async function eraseEmptyNode(context: CommandContext): Promise<void> {
  const { dataDir } = context.settings
  if ((await dataLossWarnings(context)).length > 0) {
    const message = `${tilde(dataDir)} is not a fresh installation, so nothing was changed`
    throw new DpsError('FAILED_PRECONDITION', message, {
      hint: 'to restore anyway, stop the node and move that folder elsewhere. If you only left out a disk, start the node and run: dps-node disk add DIR',
    })
  }
  await stopNode(context)
  await context.close()
  const { DataDir } = await import('../../store/index.js')
  await DataDir.erase(dataDir, { identity: true })
}

/**
 * Runs the node until it has rejoined the cluster that is stored on its protected disks. Clients
 * can't reach the node during this time, so they never see an empty drive.
 *
 * @returns the previous paths of the disks that are still missing
 */
async function joinDisks(context: CommandContext): Promise<string[]> {
  const { settings, signal } = context
  const { createNode } = await import('../../node/index.js')
  const node = await createNode({
    ...settings,
    node: { ...settings.node, mode: 'cluster_only' },
    network: {
      ...settings.network,
      listen: ['/ip4/127.0.0.1/tcp/0'],
      isDefaultListen: false,
      mdns: false,
    },
    api: { ...settings.api, listen: '127.0.0.1:0', lan: false },
    log: { ...settings.log, level: 'fatal' },
    spawnDiskMember: diskMemberSpawner(context),
  })
  let client: ApiClient | undefined
  try {
    await node.start()
    client = new ApiClient(node.api)
    for (const untilMs = performance.now() + RESTORE_MS; performance.now() < untilMs; ) {
      const { health, disks } = await client.node.status({}, { signal })
      const { problems = [] } = health ?? {}
      if (problems.every(({ code }) => code !== 'restoring'))
        return disks.filter(({ state }) => state === 'missing').map(({ path }) => path)
      const { message, hint } = problems.find(({ code }) => BLOCKING.includes(code)) ?? {}
      if (message) throw new DpsError('FAILED_PRECONDITION', message, { ...(hint && { hint }) })
      await delay(POLL_MS, { signal })
    }
    throw new DpsError('DEADLINE_EXCEEDED', 'the restore did not finish in time', {
      hint: 'it will continue when you start the node: dps-node start',
    })
  } finally {
    client?.close()
    await node.stop()
  }
}
