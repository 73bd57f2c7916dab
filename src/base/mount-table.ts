/** Parses the Linux mount table. */

export interface MountEntry {
  /** The absolute path of the mount point. */
  point: string
  /** The device number of the file system, as `MAJOR:MINOR`. */
  device: string
  /** The file system type, for example `ext4` or `fuse.dps`. */
  type: string
  /** The mount source: a device path or a string specific to the file system. */
  source: string
  isReadOnly: boolean
  /** The superblock options of the file system, such as `lowerdir=/a:/b`. */
  superOptions: string[]
}

/**
 * Parses the mount table and returns its entries in order. A later mount hides an earlier one at
 * the same mount point.
 *
 * @param table the contents of `/proc/self/mountinfo`; see proc_pid_mountinfo(5)
 */
export function parseMountTable(table: string): MountEntry[] {
  return table.split('\n').flatMap((line) => {
    const [own = '', others = ''] = line.split(' - ')
    const [, , device = '', , point, options = ''] = own.split(' ')
    const [type = '', source = '', superOptions = ''] = others.split(' ')
    if (point === undefined) return []
    const isReadOnly = options.split(',').includes('ro')
    return {
      point: unescaped(point),
      device,
      type,
      source: unescaped(source),
      isReadOnly,
      superOptions: superOptions.split(',').map(unescaped),
    }
  })
}

/**
 * Decodes the octal escapes that the mount table uses for characters such as spaces and newlines.
 */
function unescaped(text: string): string {
  return text.replace(/\\(\d{3})/g, (_, digits) => String.fromCharCode(Number.parseInt(digits, 8)))
}
