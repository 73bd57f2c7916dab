/** Defines the `sync` subcommands. */
import { type Command, Option } from 'commander'
import { pastTime, sizeArgument, wholeNumber } from '../options.js'
import { repeated } from './access.js'
import type { Build } from './build.js'

/** Registers the `sync` subcommands, which set up, run and inspect folder sync. */
export function addSyncCommands({ act, leaf, group }: Build): void {
  const sync = group(
    'sync',
    'keep local folders and folders of the drive equal, also offline',
    'sync add ~/Documents /documents',
  )
  const pairs = async () => await import('../sync/pairs.js')
  const states = async () => await import('../sync/status.js')
  act(
    pairOptions(
      leaf(
        sync,
        'add <local> <path>',
        'sync a local folder with a folder of the drive; files on both sides are merged',
        'sync add ~/Documents /documents',
      ),
    ).option('--paused', 'change nothing until "sync resume"'),
    async () => (await pairs()).syncAdd,
  )
  act(
    leaf(sync, 'ls', 'list the pairs with their settings', 'sync ls'),
    async () => (await states()).syncList,
  )
  act(
    leaf(
      sync,
      'status [folder]',
      'show what is synced; exit with 1 or 3 if it needs you',
      'sync status',
    ),
    async () => (await states()).syncStatus,
  )
  act(
    leaf(sync, 'conflicts [folder]', 'list the conflict copies', 'sync conflicts'),
    async () => (await states()).syncConflicts,
  )
  const recent = async () => await import('../sync/recent.js')
  act(
    leaf(sync, 'log [folder]', 'show what sync has done lately', 'sync log --since 2h')
      .option('--limit <n>', 'the last n lines (default: 50)', wholeNumber('--limit', 1, 1e6))
      .option('--since <time>', 'none before this: 2h, 2026-12-24T18:00', (text) =>
        pastTime('--since', text),
      ),
    async () => (await recent()).syncLog,
  )
  const trash = group('trash', 'what sync has removed or replaced here', 'sync trash ls', sync)
  act(
    leaf(trash, 'ls [folder]', 'list its files, the newest first', 'sync trash ls'),
    async () => (await recent()).syncTrashList,
  )
  act(
    leaf(
      trash,
      'restore <path> [version]',
      'bring back a file or folder; replaces nothing',
      'sync trash restore ~/Documents/plan.txt',
    ).option('--to <path>', 'restore it to another path in the pair'),
    async () => (await recent()).syncTrashRestore,
  )
  act(
    leaf(
      trash,
      'empty [folder]',
      'delete its files; asks if the drive never got some',
      'sync trash empty',
    ).option('--force', 'do not ask'),
    async () => (await recent()).syncTrashEmpty,
  )
  act(
    leaf(
      sync,
      'run [folder]',
      'sync once and exit; with 3 if some files are left',
      'sync run --dry-run',
    )
      .option('--dry-run', 'show what would be done, and change nothing')
      // A node or device starts one process with this hidden option for each pair.
      .addOption(new Option('--serve <id>').hideHelp()),
    async () => (await import('../sync/run.js')).syncRun,
  )
  act(
    pairOptions(
      leaf(
        sync,
        'set <folder>',
        'change the settings of a pair',
        'sync set ~/Documents --except archive',
      ),
    )
      .addOption(
        new Option('--two-way', 'sync in both directions').conflicts([
          'uploadOnly',
          'downloadOnly',
        ]),
      )
      .option('--no-keep-removed', 'sync removals again')
      .option(
        '--unignore <pattern>',
        'remove one pattern that "sync ls" lists; may be repeated',
        repeated,
      )
      .option('--all', 'select all subfolders again')
      .option('--local <folder>', 'the local folder was moved there')
      .option('--remote <path>', 'the folder of the drive was moved there'),
    async () => (await pairs()).syncSet,
  )
  act(
    leaf(
      sync,
      'pause [folder]',
      'stop syncing until "sync resume", also across restarts',
      'sync pause',
    ),
    async () => (await pairs()).syncPause,
  )
  act(
    leaf(
      sync,
      'resume [folder]',
      'go on after a pause, or answer the question of a pair',
      'sync resume ~/Documents --merge',
    )
      .option('--merge', 'keep the files of both sides, and delete nothing')
      .addOption(new Option('--apply', 'carry out what it has asked about').conflicts('merge')),
    async () => (await pairs()).syncResume,
  )
  act(
    leaf(sync, 'rm <folder>', 'end a pair; the files stay on both sides', 'sync rm ~/Documents'),
    async () => (await pairs()).syncRemove,
  )
}

function pairOptions(command: Command): Command {
  return command
    .option('--upload-only', 'never change the local folder')
    .addOption(new Option('--download-only', 'never change the drive').conflicts('uploadOnly'))
    .option(
      '--keep-removed',
      'in a one-way pair: files that are removed or replaced at the source stay in the copy',
    )
    .option('--only <subfolder>', 'sync no other subfolders; may be repeated', repeated)
    .option(
      '--except <subfolder>',
      'keep no local copy of this subfolder; may be repeated',
      repeated,
    )
    .option(
      '--ignore <pattern>',
      'never sync this on this computer, as in .gitignore; may be repeated',
      repeated,
    )
    .option(
      '--limit <size>',
      'bytes a second in each direction; 0: no limit',
      sizeArgument('--limit'),
    )
    .option('--ask', 'ask before very many files are removed or replaced (default)')
    .option('--no-ask', 'sync such changes like others, unless a disk may be missing')
}
