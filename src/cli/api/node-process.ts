/** Finds the node that runs on a data directory. */
import { existsSync, readFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import {
  type AbortOptions,
  checkVersionFile,
  DpsError,
  delay,
  FEATURE_LEVEL,
  refuseNewerData,
} from '../../base/index.js'
import { tilde } from '../output/errors.js'

export interface RunningNode {
  url: string
  token: string
  pid: number
  instanceId: string
  /** True if it is no node, but a running device. Then `url` answers only what `device/control.ts` asks. */
  isDevice?: true
}

// Loopback answers in microseconds, but a machine that swaps may take longer.
const PROBE_MS = 2_000

/** Returns the node that runs on `dataDir`. Undefined if none does, even if a crash left an `api.json`. */
export async function findRunningNode(dataDir: string): Promise<RunningNode | undefined> {
  const found = readApiFile(dataDir)
  if (found === undefined || !isAlive(found.pid)) return undefined
  return (await answers(found.url)) ? found : undefined
}

export interface AwaitOptions extends AbortOptions {
  /** Called once, when the wait has taken a second. */
  onWait(pid: number): void
  /** @default 30_000 */
  timeoutMs?: number
}

const POLL_MS = 25
const NOTICED_MS = 1_000

/**
 * As {@link findRunningNode}. But while another process uses the data directory (a node that starts or stops,
 * or another command), it waits until a node answers or the directory is free.
 *
 * @throws FAILED_PRECONDITION, exit 11, if neither happens in time
 */
export async function awaitNode(
  dataDir: string,
  { onWait, timeoutMs = 30_000, signal }: AwaitOptions,
): Promise<RunningNode | undefined> {
  let startedAt: number | undefined
  for (let noticed = false; ; ) {
    const found = await findRunningNode(dataDir)
    if (found !== undefined) return found
    const pid = await processUsing(dataDir)
    if (pid === undefined) return undefined
    // Read only now, because Node.js loads its clock at the first use.
    startedAt ??= performance.now()
    const waitedMs = performance.now() - startedAt
    if (waitedMs > timeoutMs) {
      const kill = process.platform === 'win32' ? 'taskkill /f /pid' : 'kill'
      throw new DpsError('FAILED_PRECONDITION', `${tilde(dataDir)} is in use by process ${pid}`, {
        exitCode: 11,
        hint: `wait until it has ended, or end it with: ${kill} ${pid}`,
      })
    }
    if (waitedMs > NOTICED_MS && !noticed) {
      noticed = true
      onWait(pid)
    }
    await delay(POLL_MS, signal && { signal })
  }
}

/** Returns the id of another process that uses the data directory. */
export async function processUsing(dataDir: string): Promise<number | undefined> {
  // Without a lock file nobody uses it, and the store module need not be loaded.
  if (!existsSync(join(dataDir, 'lock'))) return undefined
  const { DataDir } = await import('../../store/index.js')
  return DataDir.processUsing(dataDir)
}

export function readApiFile(dataDir: string): RunningNode | undefined {
  try {
    const parsed: unknown = JSON.parse(readFileSync(join(dataDir, 'api.json'), 'utf8'))
    if (typeof parsed !== 'object' || parsed === null) return undefined
    const { url, token, pid, instanceId, isDevice } = parsed as Record<string, unknown>
    if (typeof url !== 'string' || typeof token !== 'string') return undefined
    if (typeof pid !== 'number' || !Number.isInteger(pid) || pid <= 0) return undefined
    const kind = isDevice === true && ({ isDevice } as const)
    return { url, token, pid, instanceId: String(instanceId ?? ''), ...kind }
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    // The node belongs to another user. The answer "no node is running" would be wrong.
    if (code === 'EACCES' || code === 'EPERM') throw error
    return undefined
  }
}

export function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0)
    return true
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM'
  }
}

/** Whether something listens at `url`. The process id alone may belong to another program by now. */
function answers(url: string): Promise<boolean> {
  let target: URL
  try {
    target = new URL(url)
  } catch {
    return Promise.resolve(false)
  }
  return new Promise((resolve) => {
    const host = target.hostname.replace(/^\[(.*)\]$/, '$1')
    const socket = connect({ host, port: Number(target.port || 80) })
    const finish = (result: boolean) => {
      socket.destroy()
      resolve(result)
    }
    socket.setTimeout(PROBE_MS, () => finish(false))
    socket.once('connect', () => finish(true))
    socket.once('error', () => finish(false))
  })
}

export function hasDataDir(dataDir: string): boolean {
  return existsSync(join(dataDir, 'version.json'))
}

/**
 * Does without the store, which most commands don't load.
 *
 * @returns the feature level of the directory
 * @throws FAILED_PRECONDITION for another format
 */
export function checkDataFormat(dataDir: string): number {
  if (!hasDataDir(dataDir)) return FEATURE_LEVEL
  const text = readFileSync(join(dataDir, 'version.json'), 'utf8')
  return checkVersionFile(text, dataDir, { isDevice: isDevice(dataDir) })
}

/**
 * Checks a data directory before a command uses it. A device gets the feature level of the newest program that has
 * used it, and a node that of its cluster. Commands that only call a node, such as an older mount, work at any level.
 *
 * @param command its words, like "sync add"
 * @throws FAILED_PRECONDITION for another format, or a higher level
 */
export async function admitCommand(command: string, dataDir: string): Promise<void> {
  const level = checkDataFormat(dataDir)
  const ofDevice = isDevice(dataDir)
  if (ofDevice || /^(start|sync|config)/.test(command)) refuseNewerData(dataDir, level)
  if (!ofDevice || level >= FEATURE_LEVEL) return
  const { DataDir } = await import('../../store/index.js')
  // On a full disk, the commands that free space must still run. The next command tries again.
  await DataDir.raiseLevel(dataDir, FEATURE_LEVEL).catch(() => {})
}

/** Whether the data directory is that of a device, which runs no node. */
export function isDevice(dataDir: string): boolean {
  return existsSync(join(dataDir, 'device.json'))
}

/** Returns the name of the device. Undefined if the data directory is that of a node, or its file is damaged. */
export function deviceNameOf(dataDir: string): string | undefined {
  try {
    const { name } = JSON.parse(readFileSync(join(dataDir, 'device.json'), 'utf8'))
    return typeof name === 'string' ? name : undefined
  } catch {
    return undefined
  }
}
