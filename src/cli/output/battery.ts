/** Detects whether this machine is a laptop. */
import { execFile } from 'node:child_process'
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'

const POWER_SUPPLIES = '/sys/class/power_supply'
const COMMAND_MS = 5_000

/**
 * Checks whether this machine has a built-in battery. Returns false if that can't be determined.
 *
 * @param supplies the folder in which Linux lists the power supplies
 */
export async function hasBattery(supplies = POWER_SUPPLIES): Promise<boolean> {
  try {
    if (process.platform === 'darwin') {
      return (await outputOf('pmset', ['-g', 'batt'])).includes('InternalBattery')
    }
    if (process.platform === 'win32') {
      // PCSystemType 2 means "mobile". Listing the batteries instead would also find a server's
      // UPS.
      const script = '(Get-CimInstance Win32_ComputerSystem).PCSystemType'
      return (await outputOf('powershell', ['-NoProfile', '-Command', script])).trim() === '2'
    }
    for (const name of await readdir(supplies)) {
      const read = (file: string) =>
        readFile(join(supplies, name, file), 'utf8').then(
          (text) => text.trim(),
          () => '',
        )
      // Ignore the batteries of peripherals such as mice, which have the scope "Device".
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
