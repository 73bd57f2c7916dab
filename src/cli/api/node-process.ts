/** Checks a data directory for a command, and waits for the process that uses it. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import {
  type AbortOptions,
  DpsError,
  delay,
  FEATURE_LEVEL,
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
  /** Called once, when the wait has taken a second. */
  onWait(pid: number): void
  /** @default 30_000 */
  timeoutMs?: number
}

const POLL_MS = 25
const NOTICED_MS = 1_000
/** Commands that write into a node's data directory themselves, or stop the node in order to open it. */
const CHANGES_DATA_DIR = /^(start|sync|config|reset|service install)/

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
  if (ofDevice || CHANGES_DATA_DIR.test(command)) refuseNewerData(dataDir, level)
  if (!ofDevice || level >= FEATURE_LEVEL) return
  const { DataDir } = await import('../../store/index.js')
  // On a full disk, the commands that free space must still run. The next command tries again.
  await DataDir.raiseLevel(dataDir, FEATURE_LEVEL).catch(() => {})
}

/** Returns the name of the device. Undefined if the data directory is that of a node, or its file is damaged. */
export function deviceNameOf(dataDir: string): string | undefined {
  try {
    return deviceFileOf(dataDir).readSync().value?.name
  } catch {
    return undefined
  }
}
