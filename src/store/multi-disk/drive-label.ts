/** Reads the model and serial number that are printed on a physical drive, on Linux. */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'

export interface DriveLabel {
  /** For example `WDC WD40EFRX-68N32N0, serial WD-WCC7K1234567`. */
  hardware?: string
  serial?: string
}

/** Maximum length of the model, and of the serial number. Labels are sent in every report. */
const CHARS_MAX = 40
/** Length of the header of the SCSI page that holds the serial number. */
const PAGE_HEADER_BYTES = 4

/**
 * Returns as much of a drive's label as the system knows. It needs no privileges, and doesn't wake
 * the drive. Never rejects.
 *
 * @param drives kernel names such as `sda`. With several, as in a RAID, there is no label, because
 *   any of them may be at fault
 * @param root the folder that contains `sys` and `run`
 */
export async function labelOf(drives: readonly string[], root = '/'): Promise<DriveLabel> {
  if (drives.length !== 1) return {}
  const read = (...path: string[]) => readFile(join(root, ...path), 'latin1').catch(() => '')
  const attribute = (name: string) => read('sys/block', drives[0]!, name)
  // udev knows the whole model, and sees through USB enclosures. Containers have only sysfs.
  const udev = await read('run/udev/data', `b${(await attribute('dev')).trim()}`)
  const property = (name: string) => new RegExp(`^E:${name}=(.*)$`, 'm').exec(udev)?.[1] ?? ''
  const model = firstOf(property('ID_MODEL').replaceAll('_', ' '), await attribute('device/model'))
  const serial = firstOf(
    property('ID_SERIAL_SHORT'),
    await attribute('device/serial'),
    await attribute('serial'),
    (await attribute('device/vpd_pg80')).slice(PAGE_HEADER_BYTES),
  )
  const hardware = [model, serial && `serial ${serial}`].filter(Boolean).join(', ')
  return { ...(hardware && { hardware }), ...(serial && { serial }) }
}

function firstOf(...texts: string[]): string | undefined {
  const cleaned = texts.map((text) => text.replace(/[^!-~]+/g, ' ').trim())
  return cleaned.find(Boolean)?.slice(0, CHARS_MAX)
}
