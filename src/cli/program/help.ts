/**
 * Builds the command lists in the help. `--help` shows the everyday commands, and `help all` shows
 * every command grouped by topic.
 */
import { Command, Help } from 'commander'
import { isSingleExecutable } from '../../base/index.js'
import { columns } from '../output/format.js'

const START_HERE = [
  ['start', 'run dps-node on this machine until Ctrl-C'],
  ['web', 'open your drive in a browser'],
  ['put <file> [path]', 'upload a file to the drive, or a folder with -r'],
  ['ls [path]', 'list a folder in the drive'],
  ['get <path|cid>', 'download a file or folder'],
  ['sync add <dir> <path>', 'keep a local folder in sync with the drive'],
  ['undo', 'undo the last change'],
  ['status', 'show whether your files are safe'],
  ['device invite', 'let a laptop use and sync with the drive'],
  ['cluster invite', 'let another machine join the drive and store copies'],
]

/**
 * Returns the text of `--help`, which lists the everyday commands.
 *
 * @param program the command that the user ran this program with, such as `npx dps-node`
 */
export function firstHelp(program: string): string {
  const more = [
    [`${program} help all`, 'list all commands and the global options'],
    [`${program} help put`, "show one command's options and an example"],
    [`${program} recover`, "get the drive back if it doesn't work, or is missing files"],
    ...(isSingleExecutable()
      ? [[`${program} --licenses`, 'show the licences of bundled software']]
      : []),
  ]
  const indented = (rows: string[][]) => columns(rows).map((line) => `  ${line}`)
  return [
    `Usage: ${program} [command] [options]`,
    '',
    'Peer-to-peer storage: one drive on all of your machines.',
    'Without a command, it starts the node.',
    '',
    'Start here:',
    ...indented(START_HERE),
    '',
    'More:',
    ...indented(more),
    '',
  ].join('\n')
}

/** Maps each heading of `help all` to the commands listed under it, separated by spaces. */
export const SUBJECTS: Readonly<Record<string, string>> = {
  Files: 'put get cat ls stat du find mkdir mv cp rm expire events',
  'Earlier versions and backup': 'undo versions restore trash history purge vault recover salvage',
  'Devices and other programs': 'web sync device mount umount connect s3',
  People: 'user token share quota audit',
  'This node': 'start stop status service config disk init reset id gc diag bench',
  Cluster: 'cluster node alerts',
  'Copies and repair': 'policy repair rebalance scrub verify',
  'Content and peers': 'publish pin swarm routing ping',
  Other: 'demo version completion help',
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
