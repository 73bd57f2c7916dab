/** Finds out whether this machine is a laptop. */
import { execFile } from 'node:child_process'
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'

const POWER_SUPPLIES = '/sys/class/power_supply'
const COMMAND_MS = 5_000

/**
 * Whether this machine runs on a battery of its own. False if that can't be found out.
 *
 * @param supplies the folder in which Linux lists the power supplies
 */
export async function hasBattery(supplies = POWER_SUPPLIES): Promise<boolean> {
  try {
    if (process.platform === 'darwin') {
      return (await outputOf('pmset', ['-g', 'batt'])).includes('InternalBattery')
    }
    if (process.platform === 'win32') {
      // 2 means "mobile". A list of batteries would also contain the UPS of a server.
      const script = '(Get-CimInstance Win32_ComputerSystem).PCSystemType'
      return (await outputOf('powershell', ['-NoProfile', '-Command', script])).trim() === '2'
    }
    for (const name of await readdir(supplies)) {
      const read = (file: string) =>
        readFile(join(supplies, name, file), 'utf8').then(
          (text) => text.trim(),
          () => '',
        )
      // The battery of a mouse has the scope "Device".
      if ((await read('type')) === 'Battery' && (await read('scope')) !== 'Device') return true
    }
    return false
  } catch {
    return false
  }
}

async function outputOf(program: string, args: string[]): Promise<string> {
  return (await promisify(execFile)(program, args, { timeout: COMMAND_MS })).stdout
}
