/** The text of `--help`: the commands of daily use. `help all` lists the others. */
import { columns } from '../output/format.js'

const START_HERE = [
  ['start', 'run the node of this machine, until Ctrl-C'],
  ['web', 'open your drive in a browser'],
  ['put <file> [path]', 'store a file in the drive; with -r, a folder'],
  ['ls [path]', 'list a folder of the drive'],
  ['get <path|cid>', 'save a file or folder here'],
  ['sync add <dir> <path>', 'keep a local folder and a folder of the drive equal'],
  ['undo', 'undo the last change'],
  ['status', 'show whether your files are safe'],
  ['device invite', 'let a laptop use the drive, and sync with it'],
  ['cluster invite', 'let another machine join the drive, and keep copies'],
]

/** @param program how the user has called this program */
export function firstHelp(program: string): string {
  const more = [
    [`${program} help all`, 'all commands, and the options that they share'],
    [`${program} help put`, 'the options of one command, with an example'],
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
