/** `service install`, `service remove`: the system's service manager runs the node or the device. */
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

const POLL_MS = 100
/** Looks after which a service that has not even opened its data directory is given up: about 30 seconds. */
const UNSEEN_POLLS_MAX = 300
const NOTICED_POLLS = 30

export const serviceInstall: CliCommand = async (context, _args, options) => {
  const user = systemUserOf(context, options.system === true)
  const service = await managerOf(context, user)
  const { dataDir } = context.settings
  const kind = isDevice(dataDir) ? 'device' : 'node'
  const program = installedCommand()
  // For the node of another user, only the service manager knows the state.
  const isOwn = user === undefined || user === userInfo().username
  if (isOwn && !(await service.isRunning()) && (await findRunningNode(dataDir)) !== undefined) {
    throw new DpsError('FAILED_PRECONDITION', `a ${kind} is running on ${tilde(dataDir)} already`, {
      exitCode: 11,
      hint: 'stop it, then install the service: dps-node stop',
    })
  }
  const command = [...program, 'start', ...dataDirArguments(dataDir)]
  const notes = await service.install(command)
  const onWait = () => context.note(`note: the ${kind} is starting; Ctrl-C ends only this wait`)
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
        ? 'note: it is open to your network; the address and a login show with: dps-node web'
        : `note: ${HOW_TO_LET_OTHERS_IN}`,
    )
  } else if (found !== undefined) context.line('the device is running')
  else if (isOwn) context.note(`warning: the ${kind} has not started; see: ${service.logCommand}`)
  for (const note of notes) context.note(note)
  context.note(`note: its log shows with: ${service.logCommand}`)
}

export const serviceRemove: CliCommand = async (context, _args, options) => {
  const user = systemUserOf(context, options.system === true)
  const service = await managerOf(context, user)
  if (!(await service.isInstalled())) {
    const hint =
      user === undefined
        ? 'services of the whole machine are removed with: sudo dps-node service remove --system'
        : 'services of a user are removed with: dps-node service remove'
    const what = `no service is installed at ${tilde(service.path)}`
    throw new DpsError('NOT_FOUND', what, service instanceof Systemd ? { hint } : {})
  }
  await service.remove()
  if (context.json) context.value({ event: 'removed', unit: service.path })
  else context.line(`removed ${tilde(service.path)}; the data stays`)
}

/** The user that a service of the whole machine runs as. With sudo, that is the user who called it, not root. */
function systemUserOf({ io }: CommandContext, isSystem: boolean): string | undefined {
  return isSystem ? io.env.SUDO_USER || userInfo().username : undefined
}

/** @throws UNIMPLEMENTED if the manager doesn't answer */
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
    throw usageError('--system needs Linux', 'leave it out: the service then starts at your login')
  }
  const manager = Other === undefined ? new Systemd(init, systemUser) : new Other(init)
  const problem = await manager.problem()
  if (problem === undefined) return manager
  throw new DpsError('UNIMPLEMENTED', `services need ${problem}`, {
    hint: `no service can be installed or removed here. To have the node start with the machine, let the system run: dps-node start${dataDirFlag(context.settings.dataDir)}`,
  })
}

/** @throws FAILED_PRECONDITION when this program lies in npx's cache, which npm may empty */
function installedCommand(): string[] {
  const command = ownCommand()
  if (!/[\\/]_npx[\\/]/.test(command.at(-1)!)) return command
  throw new DpsError('FAILED_PRECONDITION', 'npx keeps this program only for a while', {
    hint: 'install its package with npm install -g, then repeat the command without npx',
  })
}

/** Empty for `~/.dps`, so that the node uses the home directory of the user it runs as. */
function dataDirArguments(dataDir: string): string[] {
  return dataDirFlag(dataDir) === '' ? [] : ['--data-dir', dataDir]
}

export interface ReadyOptions extends AbortOptions {
  /** Called once, when a process has been starting for some seconds. */
  onWait(): void
  /** Time between two looks. @default 100 */
  pollMs?: number
}

/**
 * Waits for as long as a process uses the data directory, because a node with millions of files needs minutes to start.
 * Returns undefined if none comes, or if it ends. The manager would restart a failing one for ever.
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
    // A first start takes the lock twice, so it is free for a moment.
    if (pid === undefined ? ++unseen > UNSEEN_POLLS_MAX : pid !== first) return undefined
    if (pid !== undefined && ++polls === NOTICED_POLLS) onWait()
  }
}
