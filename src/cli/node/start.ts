/** `start` runs a node until a signal or `dps-node stop` ends it. */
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
import { startDevice } from '../device/start.js'
import { keepHeapSmallIfTight } from '../local/garbage.js'
import { needsFolder } from '../output/called-as.js'
import { EXIT_INTERRUPTED, StopError, tilde } from '../output/errors.js'
import { columns, shown } from '../output/format.js'
import { superviseSync } from '../sync/background.js'
import { diskMemberSpawner, serveDisk } from './disk-member.js'
import { linesForOthers } from './for-others.js'
import { ensureDataDir } from './init.js'

export const start: CliCommand = async (context, _, options) => {
  if (options.diskMember) return await serveDisk(context)
  const { settings, signal } = context
  await limitMemory(context)
  // The output may go to a file on a full disk, and the node is needed to make room there.
  context.out.isEssential = false
  const asDevice = isDevice(settings.dataDir)
  const hasLanFlag = context.sources.get('api.lan') === 'flag'
  if (!asDevice) checkMode(settings)
  else if (hasLanFlag) context.refuseDevice('start --lan')
  if ((await findRunningNode(settings.dataDir)) !== undefined) {
    const hint = hasLanFlag
      ? settings.api.lan
        ? 'open the running one with: dps-node web --lan'
        : 'close the running one with: dps-node web --no-lan'
      : 'stop it with: dps-node stop, or choose another with: --data-dir DIR'
    throw new DpsError(
      'FAILED_PRECONDITION',
      `a ${asDevice ? 'device' : 'node'} is running on ${tilde(settings.dataDir)} already`,
      { exitCode: 11, hint },
    )
  }
  if (!asDevice) await ensureDataDir(settings)
  // The defaults could open the node to the network, or let it delete what its settings have kept.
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
    // A signal doesn't interrupt the start, because a half started node can't be stopped cleanly.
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
      // `bin/load.cjs` then keeps the compiled code for the next start.
      process.emit('dps-node-ready' as 'exit', 0)
      code = 0
      await raceSignal(node.stopped, signal)
    }
  } catch (error) {
    // A signal is the normal end of a node. The caller reports all other errors.
    if (!signal.aborted) throw error
  } finally {
    await stopSync()
    await node.stop().catch((error) => {
      throw new StopError(error)
    })
  }
  // A service manager restarts only a node that has failed.
  if (node.failure !== undefined) throw node.failure
  return code
}

/** Applies `node.memory` to the JavaScript heap. With `auto`, V8 derives its own limit from the machine or container. */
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
      `warning: this container or service may use only ${humanBytes(limitBytes)} of memory, so the system may kill the node. Raise its limit to at least 256 MB`,
    )
  }
  if (isApplied === false && heapBytes > 0 && !context.signal.aborted) {
    context.noteAsIs(
      'warning: node.memory limits the caches, but not the JavaScript heap. That needs Node.js 22.15 or newer, started neither by a dynamic loader nor with an IPC channel',
    )
  }
}

/** @throws FAILED_PRECONDITION if the environment would override the file */
async function saveForNextStart(
  { settings, sources }: CommandContext,
  key: string,
  value: unknown,
) {
  if (sources.get(key) === 'env') {
    throw new DpsError('FAILED_PRECONDITION', `the environment of the node sets ${key}`, {
      hint: `change or remove ${envNameOf(key)}, and restart the node`,
    })
  }
  await saveSetting(settings.dataDir, key, value)
}

/** Unlike other flags, `--lan` lasts: links and phones must still work after a restart, and in a service. */
async function keepLan(context: CommandContext): Promise<void> {
  const { dataDir, api } = context.settings
  await saveSetting(dataDir, 'api.lan', api.lan).catch(({ message }: Error) =>
    context.note(`warning: --${api.lan ? '' : 'no-'}lan counts only for this start: ${message}`),
  )
}

/** On a terminal, only warnings follow the first screen, unless the user has asked for more. */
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
  // A login code is printed only on a terminal, because a pipe may lead to a log file.
  const drive = out.isTTY ? node.createLogin() : settings.api.publicUrl || node.api.url
  const next = [
    ['web', 'open the drive in a browser, logged in'],
    remote === undefined
      ? ['web --lan', 'open it to the other devices in your network']
      : remote.isLan && [
          'web --no-lan',
          'close it to your network; until then, each start opens it',
        ],
    ['put FILE', 'store a file'],
    ...(mode === 'local_only' ? [] : [['cluster invite', 'add another machine to the drive']]),
    ['--help', 'see what else there is'],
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
      `To fetch what you publish, without joining your drive, others start${where} with:`,
      `  ${form.program} --bootstrap ${bootstrap}`,
      '',
    )
  }
  lines.push(
    `Version    dps-node ${packageVersion()}`,
    `Data       ${shown(tilde(settings.dataDir))}`,
    `Peer ID    ${peerId}`,
    // On a terminal, a dozen addresses would push the first line out of sight.
    ...(context.verbose || !out.isTTY ? addrs.map((addr) => `Listening  ${addr}`) : []),
  )
  if (remote !== undefined) {
    const login = out.isTTY ? () => new URL(node.createLogin()).hash : undefined
    // Last, because the QR code fills the screen.
    lines.push('', ...(await linesForOthers(context, remote, login)), '')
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
  // Every node speaks TCP, but only some speak QUIC.
  const tcp = addrs.filter((addr) => addr.includes('/tcp/'))
  return [...(tcp.length > 0 ? tcp : addrs)].sort((a, b) => rank(a) - rank(b))[0]
}

/** @throws FAILED_PRECONDITION if other settings don't fit the mode */
export function checkMode({ node: { mode, zone } }: Settings): void {
  if (mode !== 'cloud' || zone !== '') return
  throw new DpsError('FAILED_PRECONDITION', 'the mode cloud needs the zone of this machine', {
    hint: 'set it with: dps-node config set node.zone ZONE',
  })
}
