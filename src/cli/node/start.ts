/** The `start` command, which runs a node until it receives a signal or `dps-node stop`. */
import {
  cgroupMemory,
  commandIn,
  DpsError,
  delay,
  humanBytes,
  isMemoryAmple,
  MEMORY_BYTES_MIN,
  memoryFor,
  needsClone,
  raceSignal,
  setMemoryBudget,
  toDpsError,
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
import type { DpsNode, SwarmState } from '../../node/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { diskMemberSpawner } from '../api/disk-member-spawner.js'
import { processUsing } from '../api/node-process.js'
import { startDevice } from '../device/start.js'
import { keepHeapSmallIfTight } from '../local/garbage.js'
import { needsFolder } from '../output/called-as.js'
import { EXIT_INTERRUPTED, StopError, tilde } from '../output/errors.js'
import { columns, localTime, shown } from '../output/format.js'
import { READY_LINE } from '../output/ready-line.js'
import { superviseSync } from '../sync/background.js'
import { isDetached, ownerExited, startInBackground } from './background.js'
import { serveDisk } from './disk-member.js'
import { ensureDataDir } from './init.js'
import { PeerReporter } from './peer-reporter.js'
import { anotherPeerCommand, startOnFreePorts } from './ports.js'
import { remoteAccessLines } from './remote-access.js'

const EXIT_IN_USE = 11
/** Interval at which the connections are checked for changes to report. */
const REPORT_MS = 500
/** How long `--background` waits for the first response of the bootstrap peers. */
const JOIN_MS = 5_000
const JOIN_POLL_MS = 50

/**
 * Implements `start`: runs the node or device of the data directory, together with background sync,
 * until it is stopped.
 */
export const start: CliCommand = async (context, _, options) => {
  if (options.diskMember) return await serveDisk(context)
  const { settings } = context
  const detaches = options.background === true && !isDetached(context)
  if (!detaches) await limitMemory(context)
  // Ignore write errors on stdout. It may be redirected to a file on a full disk, and the node must
  // run in order to free space there.
  context.out.isEssential = false
  const asDevice = isDevice(settings.dataDir)
  if (!asDevice) checkMode(settings)
  else if (hasLanFlag(context)) context.refuseDevice('start --lan')
  // `findNode` waits for a node that is still starting.
  if ((await (detaches ? context.findNode() : findRunningNode(settings.dataDir))) !== undefined) {
    const message = `a ${asDevice ? 'device' : 'node'} is already running on ${tilde(settings.dataDir)}`
    // Like a service manager, succeed if there is nothing to do. Settings would not take effect.
    if (!detaches || hasSettingFlags(context)) throw await alreadyRunning(context, message)
    context.noteAsIs(`note: ${message}`)
    return 0
  }
  if (!asDevice) await ensureDataDir(settings)
  if (detaches) return await startInBackground(context)
  // Don't fall back to the defaults. They could expose the node to the network, or let it delete
  // data that the lost settings retained.
  const corruption = await lostSettingsError(settings.dataDir, { ignoresEdits: true })
  if (corruption !== undefined) throw corruption
  const loss = await lostSettingsError(settings.dataDir)
  if (loss === undefined) await updateConfigCopy(settings.dataDir)
  else context.noteAsIs(`warning: ${loss.message}; ${loss.hint}`)
  if (asDevice) return await startDevice(context, logOf(context))
  return await runNode(context)
}

const hasLanFlag = ({ sources }: CommandContext) => sources.get('api.lan') === 'flag'

const hasSettingFlags = ({ sources }: CommandContext) =>
  [...sources].some(([key, source]) => source === 'flag' && !key.startsWith('output.'))

const inUseError = (message: string, hint: string, cause?: unknown) =>
  new DpsError('FAILED_PRECONDITION', message, { exitCode: EXIT_IN_USE, hint, cause })

/** Creates the error for a data directory whose node or device is running. */
async function alreadyRunning(context: CommandContext, message: string): Promise<DpsError> {
  const { dataDir, api } = context.settings
  if (isDevice(dataDir)) return inUseError(message, 'stop it with: dps-node stop')
  const hint = !hasLanFlag(context)
    ? `start another peer with: ${await anotherPeerCommand(context)}; or stop this one with: dps-node stop`
    : api.lan
      ? 'to open the running node to your network, run: dps-node web --lan'
      : 'to close the running node to your network, run: dps-node web --no-lan'
  return inUseError(message, hint)
}

/** Checks whether this command tells the user about peers, on a terminal or in its log. */
const reportsPeers = (context: CommandContext) => context.err.isTTY || isDetached(context)

async function startNode(context: CommandContext, settings: Settings): Promise<DpsNode> {
  const { createNode } = await import('../../node/index.js')
  const node = await createNode({
    ...settings,
    log: logOf(context),
    commandForm: context.commandForm,
    reportsPeers: reportsPeers(context),
    spawnDiskMember: diskMemberSpawner(context),
    save: (key, value) => saveForNextStart(context, key, value),
  })
  try {
    // Signals don't interrupt startup, because a partially started node can't be stopped cleanly.
    await node.start()
    return node
  } catch (error) {
    await node.stop().catch(() => {})
    const { exitCode, message } = toDpsError(error)
    if (exitCode !== EXIT_IN_USE || !(await processUsing(settings.dataDir))) throw error
    const hint = `wait for it to exit, or start another peer with: ${await anotherPeerCommand(context)}`
    throw inUseError(message, hint, error)
  }
}

async function runNode(context: CommandContext): Promise<number> {
  const { signal } = context
  const { started: node, notice } = await startOnFreePorts(context, (settings) =>
    startNode(context, settings),
  )
  let reporting: NodeJS.Timeout | undefined
  let code = EXIT_INTERRUPTED
  const stopSync = superviseSync(context, logOf(context))
  try {
    if (!signal.aborted) {
      if (hasLanFlag(context)) await keepLan(context)
      const reporter = new PeerReporter()
      const joined = isDetached(context) ? await awaitSwarm(context, node, reporter) : undefined
      await announceReady(context, node, { notice, joined })
      if (reportsPeers(context)) reporting = reportPeers(context, node, reporter)
      // On this event, `bin/load.cjs` caches the compiled code for the next start.
      process.emit('dps-node-ready' as 'exit', 0)
      code = 0
      await raceSignal(Promise.race([node.stopped, ownerExited(context)]), signal)
    }
  } catch (error) {
    // A signal is the normal way to stop a node. The caller reports all other errors.
    if (!signal.aborted) throw error
  } finally {
    clearInterval(reporting)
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
  const options = { semiSpaceBytes: memoryFor('semiSpace'), heapBytes, defersGc: isMemoryAmple() }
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

/** Prints the changes of the node's connections to stderr, until the returned timer is cleared. */
function reportPeers(
  context: CommandContext,
  node: DpsNode,
  reporter: PeerReporter,
): NodeJS.Timeout {
  return setInterval(() => {
    for (const line of reporter.report(node.swarm(), performance.now())) {
      const time = localTime(Date.now()).slice(11, 19)
      context.noteAsIs(context.json ? line : `${time}  ${line}`)
    }
  }, REPORT_MS)
}

/**
 * Waits a few seconds until each bootstrap peer has responded or failed, so that the next command
 * of a script finds the swarm. Warns about those that are not connected, and returns lines about
 * the connected peers.
 */
async function awaitSwarm(
  context: CommandContext,
  node: DpsNode,
  reporter: PeerReporter,
): Promise<string[]> {
  const { signal } = context
  const isPending = ({ isConnected, error }: SwarmState['wanted'][number]) => !isConnected && !error
  const isSettled = ({ peers, wanted }: SwarmState) =>
    !wanted.some(isPending) && peers.every(({ agent }) => agent !== undefined)
  const untilMs = performance.now() + JOIN_MS
  while (!isSettled(node.swarm()) && performance.now() < untilMs)
    await delay(JOIN_POLL_MS, { signal })
  const swarm = node.swarm()
  const lines = reporter.report(swarm, performance.now())
  for (const { target } of swarm.wanted.filter(isPending))
    lines.push(`warning: ${shown(target)} has not responded yet; still trying`)
  const isWarning = (line: string) => line.startsWith('warning: ')
  for (const line of lines.filter(isWarning)) context.noteAsIs(line)
  return lines.filter((line) => !isWarning(line))
}

/**
 * Prints that the node is ready, and how to use it.
 *
 * @param news.notice a line that says that default ports were replaced
 * @param news.joined lines about the connected peers. Set only for `--background`, which prints less
 */
async function announceReady(
  context: CommandContext,
  node: DpsNode,
  { notice, joined }: { notice: string | undefined; joined: string[] | undefined },
): Promise<void> {
  const { peerId } = node
  const addrs = node.addrs()
  const remote = await node.addressForOthers()
  if (context.json) {
    const forOthers = remote && { url: remote.url, ca: remote.ca }
    const notes = notice !== undefined && { notice }
    context.value({ event: 'ready', peerId, addrs, api: node.api.url, ...forOthers, ...notes })
    return
  }
  if (notice !== undefined) context.line(notice)
  if (joined !== undefined) {
    const address = bootstrapAddress(addrs)
    context.line(address === undefined ? `Peer ID    ${peerId}` : `Address    ${address}`)
    if (remote !== undefined) context.line(`Drive      ${remote.url}, open to other machines`)
    for (const line of [...joined, READY_LINE]) context.line(line)
    return
  }
  const { commandForm: form, out, settings } = context
  const { mode } = settings.node
  const isOpen = mode !== 'local_only' && mode !== 'cluster_only'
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
    ['put FILE', 'store a file in the drive'],
    isOpen && ['publish FILE', 'let other peers fetch a file by its CID'],
    mode !== 'local_only' && ['cluster invite', 'add another machine to the drive'],
    ['--help', 'see more commands'],
  ]
    .filter((row) => row !== false)
    .map(([words, what]) => [`  ${commandIn(form, words!)}`, `# ${what}`])
  const folder = needsFolder(form.program) ? `, in ${shown(tilde(context.io.cwd))}` : ''
  const lines = [`Your drive ${context.bold(drive)}`, '', `In another terminal${folder}:`]
  lines.push(...columns(next), '')
  const bootstrap = isOpen ? bootstrapAddress(addrs) : undefined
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
    lines.push('', ...(await remoteAccessLines(context, remote, login)))
  }
  lines.push(READY_LINE)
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
