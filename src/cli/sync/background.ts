/**
 * Runs sync in the background. Devices and nodes both start one `sync run --serve ID` process per
 * pair.
 */
import { memoryFor, type Part, toDpsError } from '../../base/index.js'
import type { Settings } from '../../config/index.js'
import type { DevicePartInit } from '../../paired-device/index.js'
import { PairFiles, pairsWatcher } from '../../sync/index.js'
import type { CommandContext } from '../api/context.js'
import { ownCommand } from '../api/own-command.js'
import { runtimeEnvironment } from '../output/runtime-options.js'
import { machineName, pairFilesOf } from './select.js'

/** Creates the sync daemon of a device, as a component that the device starts and stops. */
export async function syncOfDevice(
  context: CommandContext,
  settings: Settings['log'],
  { client, log, report }: DevicePartInit,
): Promise<Part> {
  const { SyncDaemon } = await import('../../sync/index.js')
  return new SyncDaemon({
    ...(await processesOf(context, settings)),
    log,
    client,
    report,
  })
}

/**
 * Starts the sync daemon alongside a node as soon as the data directory has a pair.
 *
 * @returns a function that stops the daemon
 */
export function superviseSync(context: CommandContext, log: Settings['log']): () => Promise<void> {
  const files = new PairFiles(context.settings.dataDir)
  let daemon: Required<Part> | undefined
  const step = async () => {
    // Start a daemon even after the last pair was removed, because it must still report that its
    // earlier problems are resolved.
    if (daemon || (files.ids().length === 0 && files.readDaemon() === undefined)) return
    const { client } = await context.running()
    const { SyncDaemon } = await import('../../sync/index.js')
    const created = await SyncDaemon.withOwnLog(
      { ...(await processesOf(context, log)), client },
      log,
    )
    await created.start()
    daemon = created
  }
  const watcher = pairsWatcher(files, step, (error) =>
    context.noteAsIs(`warning: sync is not running: ${toDpsError(error).message}`),
  )
  watcher.start()
  return () => watcher.stop().then(() => daemon?.stop())
}

async function processesOf(context: CommandContext, log: Settings['log']) {
  const { spawn } = await import('node:child_process')
  const { dataDir, network } = context.settings
  const [program, ...script] = ownCommand()
  const words = [...script, 'sync', 'run', '--data-dir', dataDir, '--log-level', log.level]
  const env = {
    // Don't apply `node.memory` to a pair's heap, which grows with its number of files.
    ...runtimeEnvironment(context.io.env, { semiSpaceBytes: memoryFor('semiSpace'), heapBytes: 0 }),
    DPS_NODE: '',
    DPS_TOKEN: '',
    DPS_LOG_FORMAT: log.format,
    DPS_NODE_NAME: machineName(context),
    DPS_NETWORK_BOOTSTRAP: JSON.stringify(network.bootstrap),
    DPS_NETWORK_MDNS: String(network.mdns),
  }
  return {
    files: new PairFiles(dataDir),
    spawn: (id: string) =>
      spawn(program, [...words, '--serve', id], {
        env,
        stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
        windowsHide: true,
      }),
  }
}

/**
 * Implements `sync run --serve`: keeps one pair in sync until the process is stopped. Returns
 * immediately if the pair is paused or no longer exists.
 */
export async function serveSync(context: CommandContext, id: string): Promise<void> {
  const { signal, settings } = context
  const files = pairFilesOf(context)
  const pair = files.read(id)
  if (pair === undefined || pair.isPaused) return
  const { client } = await context.running()
  const { servePair } = await import('../../sync/index.js')
  await servePair({ client, files, device: machineName(context) }, pair, {
    ...settings.log,
    signal,
  })
}
