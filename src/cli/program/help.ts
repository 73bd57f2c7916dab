/**
 * Builds the command lists in the help. `--help` shows the everyday commands, and `help all` shows
 * every command grouped by topic.
 */
import { Command, Help } from 'commander'
import { isSingleExecutable } from '../../base/index.js'

/** The everyday commands under their headings. With the other lines, they fit into 80x24. */
const EVERYDAY = {
  'Exchange files with a swarm of peers': [
    ['start', 'run a peer until Ctrl-C (the default command)'],
    ['start --bootstrap <addr>', 'run a peer and join a swarm through this multiaddr'],
    ['publish <file>', 'offer a file to other peers, and print its CID'],
    ['get <cid|ticket|path>', 'download from the swarm or from your drive'],
    ['demo', 'watch three peers use the DHT, Raft and the history'],
  ],
  'Keep one drive on all of your machines': [
    ['web', 'open your drive in a browser'],
    ['put <file> [path]', 'upload a file to the drive, or a folder with -r'],
    ['ls [path]', 'list a folder in the drive'],
    ['undo', 'undo the last change'],
    ['sync add <dir> <path>', 'keep a local folder in sync with the drive'],
    ['device invite', 'let a laptop use and sync with the drive'],
    ['cluster invite', 'let another machine join and store copies'],
    ['status', 'show whether your files are safe'],
    ['recover', "get the drive back if it doesn't work or lost files"],
  ],
}

/**
 * Returns the text of `--help`, which lists the everyday commands.
 *
 * @param program the command that the user ran this program with, such as `npx dps-node`
 */
export function firstHelp(program: string): string {
  const width = Math.max(
    ...Object.values(EVERYDAY).flatMap((rows) => rows.map(([usage]) => usage!.length)),
  )
  const sections = Object.entries(EVERYDAY).flatMap(([title, rows]) => [
    `${title}:`,
    ...rows.map(([usage, what]) => `  ${usage!.padEnd(width)}  ${what}`),
    '',
  ])
  return [
    `Usage: ${program} [command] [options]`,
    '',
    ...sections,
    `More: ${program} help all, ${program} help <command>`,
    ...(isSingleExecutable() ? [`Licences of bundled software: ${program} --licenses`] : []),
    '',
  ].join('\n')
}

/** Maps each heading of `help all` to the commands listed under it, separated by spaces. */
export const SUBJECTS: Readonly<Record<string, string>> = {
  'This node': 'start stop status id service config disk init reset diag',
  'Publishing and peers': 'publish pin swarm relay routing ping',
  Files: 'put get cat ls stat du find mkdir mv cp rm expire events',
  'Earlier versions and backup': 'undo versions restore trash history purge vault recover',
  'Devices and other programs': 'web sync device mount umount connect s3',
  People: 'user token share quota audit',
  Cluster: 'cluster node policy alerts',
  Other: 'demo version completion help',
  Maintenance: 'repair verify salvage rebalance scrub gc bench',
}

/**
 * Returns the text of `help all`. As a side effect, it sorts the program's commands into the order
 * of {@link SUBJECTS}.
 */
export function allHelp(program: Command): string {
  const lists = Object.entries(SUBJECTS).map(([title, names]) => [title, names.split(' ')] as const)
  for (const command of program.commands) {
    const [title] = lists.find(([, names]) => names.includes(command.name())) ?? []
    if (title !== undefined) command.helpGroup(`${title}:`)
  }
  const order = lists.flatMap(([, names]) => names)
  const commands = program.commands as Command[]
  commands.sort((a, b) => order.indexOf(a.name()) - order.indexOf(b.name()))
  return Command.prototype.helpInformation.call(program)
}

/**
 * Formats a command's help notes as a bulleted list. Returns an empty string if there are none.
 *
 * @param width the line width, in characters
 */
export function notesText(notes: readonly string[], width: number): string {
  const wrapped = notes.map((note) => new Help().boxWrap(note, width - 4))
  const items = wrapped.map((note) => `  - ${note.replaceAll('\n', '\n    ')}\n`)
  return items.length === 0 ? '' : `\nNotes:\n${items.join('')}`
}
