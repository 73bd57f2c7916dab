/** Lets mount(8) and `/etc/fstab` mount a drive, using the file system type `fuse.dps-node`. */
import type { Option } from 'commander'
import { buildProgram } from './program.js'

const SOURCE = 'dps:'
/** The names that mount(8) and FUSE use for flags of `mount`. */
const ALIASES = new Map([
  ['ro', 'read-only'],
  ['allow_other', 'allow-other'],
])
/** Flags that make no sense in `/etc/fstab`. The path is given in the source. */
const NOT_IN_FSTAB = ['--path', '--options', '--reload']

/**
 * Translates the arguments that mount(8) passes to this program, `dps:/PATH FOLDER -o OPTIONS`,
 * into a `mount` command. Any other arguments are returned unchanged.
 *
 * An option that has the name of a flag of `mount` becomes that flag. All others are passed in
 * `--options`, which applies or refuses each of them.
 */
export function fromFstab(argv: readonly string[]): readonly string[] {
  const [source = '', folder, flag, given = ''] = argv
  if (!source.startsWith(SOURCE) || folder === undefined || flag !== '-o') return argv
  const known = mountFlags()
  const flags: string[] = []
  const others: string[] = []
  for (const option of given.split(',')) {
    const [name = '', value] = option.split(/=(.*)/s)
    const long = `--${ALIASES.get(name) ?? name}`
    const takesValue = known.find((each) => each.long === long)?.required
    if (takesValue !== (value !== undefined)) others.push(option)
    else flags.push(takesValue ? `${long}=${value}` : long)
  }
  const path = source.slice(SOURCE.length) || '/'
  return ['mount', folder, '--path', path, '--wait', ...flags, `--options=${others.join()}`]
}

function mountFlags(): Option[] {
  const program = buildProgram({
    first: 'mount',
    out: { write() {}, columns: 0 },
    colors: { out: false, err: false },
    invoke() {},
  })
  const dataDir = program.options.filter(({ long }) => long === '--data-dir')
  const own = program.commands.find((command) => command.name() === 'mount')!.options
  return [...dataDir, ...own.filter(({ long, hidden }) => !hidden && !NOT_IN_FSTAB.includes(long!))]
}
