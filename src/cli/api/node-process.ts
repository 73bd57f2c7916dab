/**
 * Checks that a command may use a data directory, and waits for another process that has locked it.
 */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import {
  type AbortOptions,
  DpsError,
  delay,
  FEATURE_LEVEL,
  isOthersFolder,
  refuseNewerData,
} from '../../base/index.js'
import {
  checkDataFormat,
  deviceFileOf,
  findRunningNode,
  isDevice,
  type RunningNode,
} from '../../client/index.js'
import { tilde } from '../output/errors.js'

export interface AwaitOptions extends AbortOptions {
  /**
   * Called once if the wait lasts longer than one second, with the PID of the process that holds
   * the lock.
   */
  onWait(pid: number): void
  /**
   * Maximum time to wait, in milliseconds.
   * @default 30_000
   */
  timeoutMs?: number
}

const POLL_MS = 25
const NOTICED_MS = 1_000
/**
 * Matches the commands that write to a node's data directory directly, or that stop the node in
 * order to open the directory.
 */
const CHANGES_DATA_DIR = /^(start|sync|config|reset|service install)/

/**
 * Finds the running node with {@link findRunningNode}. While another process holds the data
 * directory (a node that is starting or stopping, or another command), waits until a node responds
 * or the directory is released.
 *
 * @throws FAILED_PRECONDITION (exit code 11) if neither happens before the timeout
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
    // Read the clock only when there is something to wait for, because Node.js loads `performance`
    // lazily.
    startedAt ??= performance.now()
    const waitedMs = performance.now() - startedAt
    if (waitedMs > timeoutMs) {
      const kill = process.platform === 'win32' ? 'taskkill /f /pid' : 'kill'
      throw new DpsError('FAILED_PRECONDITION', `${tilde(dataDir)} is in use by process ${pid}`, {
        exitCode: 11,
        hint: `wait for it to exit, or stop it with: ${kill} ${pid}`,
      })
    }
    if (waitedMs > NOTICED_MS && !noticed) {
      noticed = true
      onWait(pid)
    }
    await delay(POLL_MS, signal && { signal })
  }
}

/**
 * Returns the PID of another process that is using the data directory, or undefined if there is
 * none.
 */
export async function processUsing(dataDir: string): Promise<number | undefined> {
  // Without a lock file the directory is not in use, and we can avoid loading the store module.
  if (!existsSync(join(dataDir, 'lock'))) return undefined
  const { DataDir } = await import('../../store/index.js')
  return DataDir.processUsing(dataDir)
}

/**
 * Checks that this program can use a data directory, before a command runs. A device's directory is
 * raised to the feature level of the newest program that has used it, whereas a node's directory
 * has the level of its cluster. Commands that only call a node, such as an older mount, work at any
 * level.
 *
 * @param command the command name, such as "sync add"
 * @throws FAILED_PRECONDITION if the directory has a different format or a higher feature level
 */
export async function admitCommand(command: string, dataDir: string): Promise<void> {
  const level = checkDataFormat(dataDir)
  const ofDevice = isDevice(dataDir)
  if (ofDevice || CHANGES_DATA_DIR.test(command)) refuseNewerData(dataDir, level)
  if (!ofDevice || level >= FEATURE_LEVEL) return
  // The owner could not read a version file that root has written.
  if (isOthersFolder(dataDir) && command !== 'start') return
  const { DataDir } = await import('../../store/index.js')
  // Ignore a failure, because commands that free space must still run on a full disk. The next
  // command retries.
  await DataDir.raiseLevel(dataDir, FEATURE_LEVEL).catch(() => {})
}

/**
 * Returns the name of this device, or undefined if the data directory belongs to a node or the
 * device file is corrupt.
 */
export function deviceNameOf(dataDir: string): string | undefined {
  try {
    return deviceFileOf(dataDir).readSync().value?.name
  } catch {
    return undefined
  }
}
