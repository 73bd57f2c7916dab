/** Lets `mount` and `/etc/fstab` mount a cluster, with the type `fuse.dps-node`. */

/** Options of `mount` that are options of this program too. */
const SWITCHES: Readonly<Record<string, string>> = {
  ro: '--read-only',
  allow_other: '--allow-other',
}
const OWN = new Set(['data-dir', 'at', 'cache', 'consistency'])
const SOURCE = 'dps:'

/** Translates the arguments that `mount` gives this program: `dps:/PATH FOLDER -o OPTIONS`. Returns others unchanged. */
export function fromFstab(argv: readonly string[]): readonly string[] {
  const [source = '', folder, flag, given = ''] = argv
  if (!source.startsWith(SOURCE) || folder === undefined || flag !== '-o') return argv
  const options = given.split(',').flatMap((option) => {
    const [name = '', value] = option.split(/=(.*)/s)
    if (name in SWITCHES) return [SWITCHES[name]!]
    // The others are for the kernel, or for systemd.
    if (!OWN.has(name)) return []
    return value === undefined ? [`--${name}`] : [`--${name}`, value]
  })
  return ['mount', folder, '--path', source.slice(SOURCE.length) || '/', '--wait', ...options]
}
