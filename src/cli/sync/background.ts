/**
 * Syncing in the background. A device does it in its own process. A node starts another one for it, because sync calls the
 * file system synchronously: a slow folder must not delay Raft.
 */
import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { type Part, raceSignal, toDpsError } from '../../base/index.js'
import type { Settings } from '../../config/index.js'
import type { DevicePartInit } from '../../device/index.js'
import { PairFiles, pairsWatcher } from '../../sync/index.js'
import type { CommandContext } from '../api/context.js'
import { collectGarbageAtOnce } from '../local/garbage.js'
import { machineName, pairFilesOf } from './select.js'

/** A process that hangs in a call of the file system is killed after this time. Sync may end at any moment. */
const STOP_MS = 5_000

export async function syncOfDevice({
  client,
  log,
  dataDir,
  name,
  report,
}: DevicePartInit): Promise<Part> {
  await collectGarbageAtOnce()
  const { SyncDaemon } = await import('../../sync/index.js')
  return new SyncDaemon({
    client,
    log,
    files: new PairFiles(dataDir),
    device: name,
    report: (pairs) =>
      report(
        pairs.map(({ pair, status }) => ({
          path: pair.remote,
          state: pair.isPaused ? 'paused' : status.state,
          files: status.files,
          pending: status.pending,
          conflicts: status.conflictCount,
          problems: status.problemCount,
          message: status.message,
        })),
      ),
  })
}

/** Keeps `sync run --serve` running while the data directory of this node has pairs. @returns the function that ends it */
export function superviseSync(context: CommandContext, log: Settings['log']): () => Promise<void> {
  const { dataDir } = context.settings
  const files = new PairFiles(dataDir)
  let child: ChildProcess | undefined
  const isRunning = () =>
    child?.pid !== undefined && child.exitCode === null && child.signalCode === null
  const warn = (error: unknown) =>
    context.noteAsIs(`warning: no folder is synced: ${toDpsError(error).message}`)
  const start = async () => {
    const { spawn } = await import('node:child_process')
    const words = [
      process.argv[1]!,
      'sync',
      'run',
      '--serve',
      '--data-dir',
      dataDir,
      '--log-level',
      log.level,
    ]
    const env = {
      ...context.io.env,
      DPS_NODE: '',
      DPS_TOKEN: '',
      DPS_LOG_FORMAT: log.format,
      DPS_NODE_NAME: machineName(context),
    }
    child = spawn(process.execPath, words, {
      env,
      stdio: ['pipe', 'ignore', 'inherit'],
      windowsHide: true,
    })
    child.on('error', warn).stdin?.on('error', () => {})
  }
  const end = async () => {
    if (!isRunning()) return
    const timer = setTimeout(() => child!.kill('SIGKILL'), STOP_MS)
    child!.stdin!.end()
    await raceSignal(once(child!, 'exit'), AbortSignal.timeout(2 * STOP_MS)).catch(() => {})
    clearTimeout(timer)
  }
  const step = async () => {
    if (files.ids().length === 0) await end()
    else if (!isRunning()) await start()
  }
  const watcher = pairsWatcher(files, step, warn)
  watcher.start()
  return () => watcher.stop().then(end)
}

/** Syncs until its stdin ends, as it does when the node is killed. */
export async function serveSync(context: CommandContext): Promise<void> {
  const { client } = await context.running()
  const { SyncDaemon } = await import('../../sync/index.js')
  const components = { client, files: pairFilesOf(context), device: machineName(context) }
  const daemon = await SyncDaemon.withOwnLog(components, context.settings.log)
  await daemon.start()
  await raceSignal(once(context.io.stdin.resume(), 'end'), context.signal).catch(() => {})
  await daemon.stop()
}
