/**
 * Implements `start` on a device. A device runs no node, only the client services that connect to
 * the cluster.
 */
import { commandIn, raceSignal } from '../../base/index.js'
import { packageVersion, type Settings } from '../../config/index.js'
import { splitHostPort } from '../../node/index.js'
import type { DevicePartInit } from '../../paired-device/index.js'
import type { CommandContext } from '../api/context.js'
import { EXIT_INTERRUPTED, StopError, tilde } from '../output/errors.js'
import { columns, shown } from '../output/format.js'
import { READY_LINE } from '../output/ready-line.js'
import { syncOfDevice } from '../sync/background.js'

/**
 * Runs the device daemon, including sync, until it is stopped or interrupted. Returns the exit
 * code.
 */
export async function startDevice(context: CommandContext, log: Settings['log']): Promise<number> {
  const { settings, signal } = context
  const { dataDir, network } = settings
  const { DeviceDaemon } = await import('../../paired-device/index.js')
  const { level, format } = log
  const parts = async (init: DevicePartInit) => [await syncOfDevice(context, log, init)]
  const isPortSet = (context.sources.get('api.listen') ?? 'default') !== 'default'
  const port = isPortSet ? splitHostPort(settings.api.listen)!.port : 0
  const init = {
    dataDir,
    log: { level, format },
    addrs: network.bootstrap,
    mdns: network.mdns,
    version: packageVersion(),
    web: { port, webDir: settings.webDir, commandForm: context.commandForm },
    parts,
  }
  const device = await DeviceDaemon.start(init)
  try {
    if (signal.aborted) return EXIT_INTERRUPTED
    announceReady(context, device.name)
    // This event makes `bin/load.cjs` cache the compiled code for the next start.
    process.emit('dps-node-ready' as 'exit', 0)
    // A signal is the normal way to stop the daemon, so it isn't an error.
    await raceSignal(device.stopped, signal).catch(() => {})
    return 0
  } finally {
    await device.stop().catch((error) => {
      throw new StopError(error)
    })
  }
}

function announceReady(context: CommandContext, name: string): void {
  if (context.json) {
    context.value({ event: 'ready', device: name })
    return
  }
  const next = [
    ['sync add ~/Documents /documents', 'keep a folder in sync with the drive'],
    ['web', 'open the drive in a browser'],
    ['status', 'check the connection to the drive'],
    ['service install', 'start at every login (stop this process first)'],
  ].map(([words, what]) => [`  ${commandIn(context.commandForm, words!)}`, `# ${what}`])
  const lines = [
    `This computer is the device ${context.bold(shown(name))}`,
    '',
    'In another terminal:',
    ...columns(next),
    '',
    `Version    dps-node ${packageVersion()}`,
    `Data       ${shown(tilde(context.settings.dataDir))}`,
    READY_LINE,
  ]
  for (const line of lines) context.line(line)
}
