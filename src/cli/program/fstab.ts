/** Lets mount(8) and `/etc/fstab` mount a drive, using the file system type `fuse.dps-node`. */

/** Maps mount(8) options to the equivalent flags of this program. */
const SWITCHES: Readonly<Record<string, string>> = {
  ro: '--read-only',
  allow_other: '--allow-other',
}
const OWN = new Set(['data-dir', 'at', 'cache', 'consistency'])
const SOURCE = 'dps:'

/**
 * Translates the arguments that mount(8) passes to this program, `dps:/PATH FOLDER -o OPTIONS`,
 * into a `mount` command. Any other arguments are returned unchanged.
 */
export function fromFstab(argv: readonly string[]): readonly string[] {
  const [source = '', folder, flag, given = ''] = argv
  if (!source.startsWith(SOURCE) || folder === undefined || flag !== '-o') return argv
  const options = given.split(',').flatMap((option) => {
    const [name = '', value] = option.split(/=(.*)/s)
    if (name in SWITCHES) return [SWITCHES[name]!]
    // Ignore the remaining options, which are meant for the kernel or systemd.
    if (!OWN.has(name)) return []
    return value === undefined ? [`--${name}`] : [`--${name}`, value]
  })
  return ['mount', folder, '--path', source.slice(SOURCE.length) || '/', '--wait', ...options]
}
