/** Parses Linux's table of mounts. */

export interface MountEntry {
  /** The absolute path of the mount point. */
  point: string
  /** For example `ext4` or `fuse.dps`. */
  type: string
  /** The device, or whatever else the file system names. */
  source: string
  isReadOnly: boolean
  /** The options of the file system itself, such as `lowerdir=/a:/b`. */
  superOptions: string[]
}

/**
 * Returns the mounts in their order, in which a later one covers an earlier one at the same point.
 *
 * @param table the content of `/proc/self/mountinfo`; see proc_pid_mountinfo(5)
 */
export function parseMountTable(table: string): MountEntry[] {
  return table.split('\n').flatMap((line) => {
    const [own = '', others = ''] = line.split(' - ')
    const [, , , , point, options = ''] = own.split(' ')
    const [type = '', source = '', superOptions = ''] = others.split(' ')
    if (point === undefined) return []
    const isReadOnly = options.split(',').includes('ro')
    return {
      point: unescaped(point),
      type,
      source: unescaped(source),
      isReadOnly,
      superOptions: superOptions.split(',').map(unescaped),
    }
  })
}

/** The table writes spaces and line ends as octal numbers. */
function unescaped(text: string): string {
  return text.replace(/\\(\d{3})/g, (_, digits) => String.fromCharCode(Number.parseInt(digits, 8)))
}
