/** The `start` command, which runs a node until it receives a signal or `dps-node stop`. */
import {
  cgroupMemory,
  commandIn,
  DpsError,
  humanBytes,
  MEMORY_BYTES_MIN,
  memoryFor,
  needsClone,
  raceSignal,
  setMemoryBudget,
} from '../../base/index.js'
import { findRunningNode, isDevice } from '../../client/index.js'
import {
  envNameOf,
  lostSettingsError,
  packageVersion,
  type Settings,
  saveSetting,
  updateConfigCopy,
} from '../../config/index.js'
import type { DpsNode } from '../../node/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { diskMemberSpawner } from '../api/disk-member-spawner.js'
import { startDevice } from '../device/start.js'
import { keepHeapSmallIfTight } from '../local/garbage.js'
import { needsFolder } from '../output/called-as.js'
import { EXIT_INTERRUPTED, StopError, tilde } from '../output/errors.js'
import { columns, shown } from '../output/format.js'
import { superviseSync } from '../sync/background.js'
import { serveDisk } from './disk-member.js'
import { ensureDataDir } from './init.js'
import { remoteAccessLines } from './remote-access.js'

/**
 * Implements `start`: runs the node or device of the data directory in the foreground, together
 * with background sync, until it is stopped.
 */
export const start: CliCommand = async (context, _, options) => {
  if (options.diskMember) return await serveDisk(context)
  const { settings, signal } = context
  await limitMemory(context)
  // Ignore write errors on stdout. It may be redirected to a file on a full disk, and the node must
  // run in order to free space there.
  context.out.isEssential = false
  const asDevice = isDevice(settings.dataDir)
  const hasLanFlag = context.sources.get('api.lan') === 'flag'
  if (!asDevice) checkMode(settings)
  else if (hasLanFlag) context.refuseDevice('start --lan')
  if ((await findRunningNode(settings.dataDir)) !== undefined) {
    const hint = hasLanFlag
      ? settings.api.lan
        ? 'to open the running node to your network, run: dps-node web --lan'
        : 'to close the running node to your network, run: dps-node web --no-lan'
      : 'stop it with: dps-node stop, or choose another data directory with: --data-dir DIR'
    throw new DpsError(
      'FAILED_PRECONDITION',
      `a ${asDevice ? 'device' : 'node'} is already running on ${tilde(settings.dataDir)}`,
      { exitCode: 11, hint },
    )
  }
  if (!asDevice) await ensureDataDir(settings)
  // Don't fall back to the defaults. They could expose the node to the network, or let it delete
  // data that the lost settings retained.
  const corruption = await lostSettingsError(settings.dataDir, { ignoresEdits: true })
  if (corruption !== undefined) throw corruption
  const loss = await lostSettingsError(settings.dataDir)
  if (loss === undefined) await updateConfigCopy(settings.dataDir)
  else context.noteAsIs(`warning: ${loss.message}; ${loss.hint}`)
  if (asDevice) return await startDevice(context, logOf(context))
  const { createNode } = await import('../../node/index.js')
  const node = await createNode({
    ...settings,
    log: logOf(context),
    commandForm: context.commandForm,
    spawnDiskMember: diskMemberSpawner(context),
    save: (key, value) => saveForNextStart(context, key, value),
  })
  try {
    // Signals don't interrupt startup, because a partially started node can't be stopped cleanly.
    await node.start()
  } catch (error) {
    await node.stop().catch(() => {})
    throw error
  }
  let code = EXIT_INTERRUPTED
  const stopSync = superviseSync(context, logOf(context))
  try {
    if (!signal.aborted) {
      if (hasLanFlag) await keepLan(context)
      await announceReady(context, node)
      // On this event, `bin/load.cjs` caches the compiled code for the next start.
      process.emit('dps-node-ready' as 'exit', 0)
      code = 0
      await raceSignal(node.stopped, signal)
    }
  } catch (error) {
    // A signal is the normal way to stop a node. The caller reports all other errors.
    if (!signal.aborted) throw error
  } finally {
    await stopSync()
    await node.stop().catch((error) => {
      throw new StopError(error)
    })
  }
  // Exit with an error, because a service manager only restarts a node that has failed.
  if (node.failure !== undefined) throw node.failure
  return code
}

/**
 * Applies the `node.memory` budget to the caches and the JavaScript heap, and warns if it can't be
 * met. With `auto`, V8 derives its own heap limit from the machine or container.
 */
async function limitMemory(context: CommandContext): Promise<void> {
  const { memoryBytes: heapBytes } = context.settings.node
  setMemoryBudget(heapBytes)
  const options = { semiSpaceBytes: memoryFor('semiSpace'), heapBytes }
  const isApplied = await context.io.applyRuntimeOptions?.(options, context.signal)
  await keepHeapSmallIfTight()
  const { limitBytes } = cgroupMemory()
  // The kernel rounds a limit down to whole pages.
  if (limitBytes < MEMORY_BYTES_MIN - 2 ** 20) {
    context.noteAsIs(
      `warning: this container or service is limited to ${humanBytes(limitBytes)} of memory, so the system may kill the node. Raise its limit to at least 256 MB`,
    )
  }
  if (isApplied === false && heapBytes > 0 && !context.signal.aborted) {
    context.noteAsIs(
      'warning: node.memory limits the caches, but not the JavaScript heap. Limiting the heap requires Node.js 22.15 or newer, started without a dynamic loader or an IPC channel',
    )
  }
}

/**
 * Saves a setting to `config.toml` on behalf of the running node.
 *
 * @throws FAILED_PRECONDITION if an environment variable would override the saved value
 */
async function saveForNextStart(
  { settings, sources }: CommandContext,
  key: string,
  value: unknown,
) {
  if (sources.get(key) === 'env') {
    throw new DpsError('FAILED_PRECONDITION', `${key} is set by an environment variable`, {
      hint: `change or remove ${envNameOf(key)}, then restart the node`,
    })
  }
  await saveSetting(settings.dataDir, key, value)
}

/**
 * Saves `--lan` or `--no-lan` to `config.toml`. Unlike other flags, this one persists, because
 * links and phones must keep working after a restart and when the node runs as a service.
 */
async function keepLan(context: CommandContext): Promise<void> {
  const { dataDir, api } = context.settings
  await saveSetting(dataDir, 'api.lan', api.lan).catch(({ message }: Error) =>
    context.note(
      `warning: --${api.lan ? '' : 'no-'}lan could not be saved, so it applies only until the node stops: ${message}`,
    ),
  )
}

/**
 * Returns the log settings for `start`. On a terminal, only warnings and errors are logged, unless
 * the user chose a log level or `--verbose`.
 */
function logOf({ settings: { log }, sources, err, verbose }: CommandContext): Settings['log'] {
  const isChosen = verbose || (sources.get('log.level') ?? 'default') !== 'default'
  return err.isTTY && !isChosen ? { ...log, level: 'warn' } : log
}

async function announceReady(context: CommandContext, node: DpsNode): Promise<void> {
  const { peerId } = node
  const addrs = node.addrs()
  const remote = await node.addressForOthers()
  if (context.json) {
    const forOthers = remote && { url: remote.url, ca: remote.ca }
    context.value({ event: 'ready', peerId, addrs, api: node.api.url, ...forOthers })
    return
  }
  const { commandForm: form, out, settings } = context
  const { mode } = settings.node
  // Print a login code only on a terminal, because piped output may end up in a log file.
  const drive = out.isTTY ? node.createLogin() : settings.api.publicUrl || node.api.url
  const next = [
    ['web', 'open the drive in a browser and log in'],
    remote === undefined
      ? ['web --lan', 'open it to other devices on your network']
      : remote.isLan && [
          'web --no-lan',
          'close it to your network; otherwise it stays open after restarts',
        ],
    ['put FILE', 'store a file'],
    ...(mode === 'local_only' ? [] : [['cluster invite', 'add another machine to the drive']]),
    ['--help', 'see more commands'],
  ]
    .filter((row) => row !== false)
    .map(([words, what]) => [`  ${commandIn(form, words!)}`, `# ${what}`])
  const folder = needsFolder(form.program) ? `, in ${shown(tilde(context.io.cwd))}` : ''
  const lines = [`Your drive ${context.bold(drive)}`, '', `In another terminal${folder}:`]
  lines.push(...columns(next), '')
  const bootstrap = mode === 'cluster_only' ? undefined : bootstrapAddress(addrs)
  if (bootstrap !== undefined) {
    const where = needsClone(form) ? ' in their clone' : ''
    lines.push(
      `To fetch files you publish without joining your drive, others can run this${where}:`,
      `  ${form.program} --bootstrap ${bootstrap}`,
      '',
    )
  }
  lines.push(
    `Version    dps-node ${packageVersion()}`,
    `Data       ${shown(tilde(settings.dataDir))}`,
    `Peer ID    ${peerId}`,
    // On a terminal, a dozen addresses would scroll the first line off the screen.
    ...(context.verbose || !out.isTTY ? addrs.map((addr) => `Listening  ${addr}`) : []),
  )
  if (remote !== undefined) {
    const login = out.isTTY ? () => new URL(node.createLogin()).hash : undefined
    // Print this last, because the QR code fills the screen.
    lines.push('', ...(await remoteAccessLines(context, remote, login)), '')
  }
  lines.push('Daemon is ready')
  for (const line of lines) context.line(line)
}

/** Returns the address that is most likely to work from another machine. */
export function bootstrapAddress(addrs: readonly string[]): string | undefined {
  const rank = (addr: string) => {
    if (/^\/(ip4\/127\.|ip6\/::1\/)/.test(addr)) return 3
    if (/^\/(ip4\/169\.254\.|ip6\/fe80:)/i.test(addr)) return 2
    return addr.startsWith('/ip6/') ? 1 : 0
  }
  // Prefer TCP, because every node supports it and only some support QUIC.
  const tcp = addrs.filter((addr) => addr.includes('/tcp/'))
  return [...(tcp.length > 0 ? tcp : addrs)].sort((a, b) => rank(a) - rank(b))[0]
}

/**
 * Checks that the settings are consistent with `node.mode`.
 *
 * @throws FAILED_PRECONDITION if the mode is `cloud` and no zone is set
 */
export function checkMode({ node: { mode, zone } }: Settings): void {
  if (mode !== 'cloud' || zone !== '') return
  throw new DpsError('FAILED_PRECONDITION', 'cloud mode requires a zone for this machine', {
    hint: 'set it with: dps-node config set node.zone ZONE',
  })
}
