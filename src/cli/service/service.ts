/**
 * The `service install` and `service remove` commands, which register and unregister the node or
 * device with the system's service manager.
 */
import { userInfo } from 'node:os'
import { type AbortOptions, DpsError, delay } from '../../base/index.js'
import { findRunningNode, isDevice, type RunningNode } from '../../client/index.js'
import { HOW_TO_LET_OTHERS_IN } from '../access/shares.js'
import { type CliCommand, type CommandContext, dataDirFlag } from '../api/context.js'
import { processUsing } from '../api/node-process.js'
import { ownCommand } from '../api/own-command.js'
import { stopNode } from '../node/status.js'
import { tilde, usageError } from '../output/errors.js'
import { Launchd } from './launchd.js'
import type { ServiceManager } from './manager.js'
import { Systemd } from './systemd.js'
import { TaskScheduler } from './task-scheduler.js'
import { refuseUnsavedSettings } from './unsaved-settings.js'

const POLL_MS = 100
/**
 * Maximum number of polls (about 30 seconds in total) to wait for the service to open its data
 * directory.
 */
const UNSEEN_POLLS_MAX = 300
const NOTICED_POLLS = 30

/**
 * Implements `service install`: installs and starts the service, then waits until the node or
 * device is ready.
 */
export const serviceInstall: CliCommand = async (context, _args, options) => {
  const user = systemUserOf(context, options.system === true)
  const service = await managerOf(context, user)
  const { dataDir } = context.settings
  const kind = isDevice(dataDir) ? 'device' : 'node'
  const program = installedCommand()
  // If the node runs as another user, only the service manager knows its state.
  const isOwn = user === undefined || user === userInfo().username
  if (isOwn && !(await service.isRunning()) && (await findRunningNode(dataDir)) !== undefined) {
    throw new DpsError('FAILED_PRECONDITION', `a ${kind} is already running on ${tilde(dataDir)}`, {
      exitCode: 11,
      hint: 'before installing the service, stop it with: dps-node stop',
    })
  }
  await refuseUnsavedSettings(context)
  const command = [...program, 'start', ...dataDirArguments(dataDir)]
  const notes = await service.install(command)
  const onWait = () =>
    context.note(
      `note: the ${kind} is starting; Ctrl-C stops waiting, but doesn't stop the service`,
    )
  const found = isOwn ? await untilReady(dataDir, { signal: context.signal, onWait }) : undefined
  const api = found?.isDevice ? undefined : found?.url
  if (context.json) {
    const ready = isOwn ? found !== undefined : null
    context.value({ event: 'installed', unit: service.path, api: api ?? null, ready })
    return
  }
  context.line(`installed ${tilde(service.path)}`)
  if (api !== undefined) {
    context.line(`API        ${api}`)
    context.note(
      context.settings.api.lan
        ? 'note: the drive is open to your network; to get its address and a login link, run: dps-node web'
        : `note: ${HOW_TO_LET_OTHERS_IN}`,
    )
  } else if (found !== undefined) context.line('the device is running')
  else if (isOwn) context.note(`warning: the ${kind} has not started; see: ${service.logCommand}`)
  for (const note of notes) context.note(note)
  context.note(`note: to view the log, run: ${service.logCommand}`)
}

/**
 * Implements `service remove`: stops and uninstalls the service, leaving the data directory
 * untouched.
 */
export const serviceRemove: CliCommand = async (context, _args, options) => {
  const user = systemUserOf(context, options.system === true)
  const service = await managerOf(context, user)
  if (!(await service.isInstalled())) {
    const hint =
      user === undefined
        ? 'to remove a system-wide service, run: sudo dps-node service remove --system'
        : 'to remove a per-user service, run: dps-node service remove'
    const what = `no service is installed at ${tilde(service.path)}`
    throw new DpsError('NOT_FOUND', what, service instanceof Systemd ? { hint } : {})
  }
  await service.remove()
  if (context.json) context.value({ event: 'removed', unit: service.path })
  else context.line(`removed ${tilde(service.path)}; your data was kept`)
}

/**
 * Returns the user that a system-wide service runs as, or undefined for a per-user service. Under
 * sudo, this is the invoking user rather than root.
 */
function systemUserOf({ io }: CommandContext, isSystem: boolean): string | undefined {
  return isSystem ? io.env.SUDO_USER || userInfo().username : undefined
}

/**
 * Returns the service manager for this operating system.
 *
 * @throws UNIMPLEMENTED if it doesn't respond
 */
async function managerOf(
  context: CommandContext,
  systemUser: string | undefined,
): Promise<ServiceManager> {
  const init = { env: context.io.env, signal: context.signal, stop: () => stopNode(context) }
  const managers: Partial<Record<NodeJS.Platform, typeof Launchd | typeof TaskScheduler>> = {
    darwin: Launchd,
    win32: TaskScheduler,
  }
  const Other = managers[process.platform]
  if (Other !== undefined && systemUser !== undefined) {
    throw usageError(
      '--system is only supported on Linux',
      'omit it to start the service when you log in',
    )
  }
  const manager = Other === undefined ? new Systemd(init, systemUser) : new Other(init)
  const problem = await manager.problem()
  if (problem === undefined) return manager
  throw new DpsError('UNIMPLEMENTED', `services require ${problem}`, {
    hint: `no service can be installed or removed here. To start the node at boot, configure your system to run: dps-node start${dataDirFlag(context.settings.dataDir)}`,
  })
}

/**
 * Returns the command that the service uses to start this program.
 *
 * @throws FAILED_PRECONDITION if the program is in npx's cache, which npm may clear at any time
 */
function installedCommand(): string[] {
  const command = ownCommand()
  if (!/[\\/]_npx[\\/]/.test(command.at(-1)!)) return command
  throw new DpsError('FAILED_PRECONDITION', "can't install a service from npx's temporary cache", {
    hint: 'install the package with npm install -g, then run the command again without npx',
  })
}

/**
 * Returns the `--data-dir` arguments for the service. They are omitted for `~/.dps`, so that the
 * node uses the home directory of the user it runs as.
 */
function dataDirArguments(dataDir: string): string[] {
  return dataDirFlag(dataDir) === '' ? [] : ['--data-dir', dataDir]
}

export interface ReadyOptions extends AbortOptions {
  /** Called once if the process is still starting after a few seconds. */
  onWait(): void
  /**
   * Interval between polls, in milliseconds.
   *
   * @default 100
   */
  pollMs?: number
}

/**
 * Waits until the service's node is ready, and returns it. There is no timeout while a process
 * holds the data directory, because a node with millions of files takes minutes to start.
 *
 * Returns undefined if no process appears or the process exits. It doesn't wait for a restart,
 * because the service manager would restart a failing node forever.
 */
export async function untilReady(
  dataDir: string,
  { onWait, pollMs = POLL_MS, ...options }: ReadyOptions,
): Promise<RunningNode | undefined> {
  let first: number | undefined
  for (let polls = 0, unseen = 0; ; await delay(pollMs, options)) {
    const found = await findRunningNode(dataDir)
    if (found !== undefined) return found
    const pid = await processUsing(dataDir)
    first ??= pid
    // The first start takes the lock twice, so the lock is briefly free in between.
    if (pid === undefined ? ++unseen > UNSEEN_POLLS_MAX : pid !== first) return undefined
    if (pid !== undefined && ++polls === NOTICED_POLLS) onWait()
  }
}
