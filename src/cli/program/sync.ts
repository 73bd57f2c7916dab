/** Defines the `sync` subcommands. */
import { type Command, Option } from 'commander'
import { pastTime, sizeArgument, wholeNumber } from '../options.js'
import { repeated } from './access.js'
import type { Build } from './build.js'

/** Registers the `sync` subcommands, which set up, run and inspect folder sync. */
export function addSyncCommands({ act, leaf, group }: Build): void {
  const sync = group(
    'sync',
    'keep local folders in sync with the drive, and usable offline',
    'sync add ~/Documents /documents',
  )
  const pairs = async () => await import('../sync/pairs.js')
  const states = async () => await import('../sync/status.js')
  act(
    pairOptions(
      leaf(
        sync,
        'add <local> <path>',
        'sync a local folder with a folder in the drive; existing files on both sides are merged',
        'sync add ~/Documents /documents',
      ),
    ).option('--paused', 'add the folder paused; nothing changes until "sync resume"'),
    async () => (await pairs()).syncAdd,
  )
  act(
    leaf(sync, 'ls', 'list the synced folders and their settings', 'sync ls'),
    async () => (await states()).syncList,
  )
  act(
    leaf(
      sync,
      'status [folder]',
      'show the sync status; exits with 1 or 3 if something needs your attention',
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
    leaf(sync, 'log [folder]', 'show recent sync activity', 'sync log --since 2h')
      .option('--limit <n>', 'show the last n lines (default: 50)', wholeNumber('--limit', 1, 1e6))
      .option('--since <time>', 'show only entries since this time: 2h, 2026-12-24T18:00', (text) =>
        pastTime('--since', text),
      ),
    async () => (await recent()).syncLog,
  )
  const trash = group(
    'trash',
    'manage the local files that sync has removed or replaced',
    'sync trash ls',
    sync,
  )
  act(
    leaf(trash, 'ls [folder]', 'list the files in the local trash, newest first', 'sync trash ls'),
    async () => (await recent()).syncTrashList,
  )
  act(
    leaf(
      trash,
      'restore <path> [version]',
      'restore a file or folder, without overwriting anything',
      'sync trash restore ~/Documents/plan.txt',
    ).option('--to <path>', 'restore to a different path in the synced folder'),
    async () => (await recent()).syncTrashRestore,
  )
  act(
    leaf(
      trash,
      'empty [folder]',
      'empty the local trash; asks first if some files never reached the drive',
      'sync trash empty',
    ).option('--force', "don't ask for confirmation"),
    async () => (await recent()).syncTrashEmpty,
  )
  act(
    leaf(
      sync,
      'run [folder]',
      'sync once and exit; exits with 3 if some files were not synced',
      'sync run --dry-run',
    )
      .option('--dry-run', 'show what would be done without changing anything')
      // A node or device starts one process with this hidden option for each pair.
      .addOption(new Option('--serve <id>').hideHelp()),
    async () => (await import('../sync/run.js')).syncRun,
  )
  act(
    pairOptions(
      leaf(
        sync,
        'set <folder>',
        'change the settings of a synced folder',
        'sync set ~/Documents --except archive',
      ),
    )
      .addOption(
        new Option('--two-way', 'sync in both directions').conflicts([
          'uploadOnly',
          'downloadOnly',
        ]),
      )
      .option('--no-keep-removed', 'turn off --keep-removed, so that removals are synced again')
      .option(
        '--unignore <pattern>',
        'remove an ignore pattern shown by "sync ls"; may be repeated',
        repeated,
      )
      .option(
        '--all',
        'sync all subfolders again, apart from any --only or --except in this command',
      )
      .option('--local <folder>', 'new location of the local folder, after you have moved it')
      .option(
        '--remote <path>',
        'new location of the folder in the drive, after you have moved it',
      ),
    async () => (await pairs()).syncSet,
  )
  act(
    leaf(
      sync,
      'pause [folder]',
      'stop syncing until "sync resume", even across restarts',
      'sync pause',
    ),
    async () => (await pairs()).syncPause,
  )
  act(
    leaf(
      sync,
      'resume [folder]',
      'resume after a pause, or decide how a halted folder should continue',
      'sync resume ~/Documents --merge',
    )
      .option('--merge', 'keep the files from both sides and delete nothing')
      .addOption(
        new Option('--apply', 'apply the changes that sync asked about').conflicts('merge'),
      ),
    async () => (await pairs()).syncResume,
  )
  act(
    leaf(
      sync,
      'rm <folder>',
      'stop syncing a folder; the files are kept on both sides',
      'sync rm ~/Documents',
    ),
    async () => (await pairs()).syncRemove,
  )
}

function pairOptions(command: Command): Command {
  return command
    .option('--upload-only', 'never change the local folder')
    .addOption(new Option('--download-only', 'never change the drive').conflicts('uploadOnly'))
    .option(
      '--keep-removed',
      'with one-way sync, keep files at the destination when they are removed or replaced at the source',
    )
    .option(
      '--only <subfolder>',
      'sync only this subfolder; may be repeated, and adds to earlier ones',
      repeated,
    )
    .option(
      '--except <subfolder>',
      "don't keep a local copy of this subfolder; may be repeated, and adds to earlier ones",
      repeated,
    )
    .option(
      '--ignore <pattern>',
      'ignore files that match this .gitignore pattern on this computer; may be repeated',
      repeated,
    )
    .option(
      '--limit <size>',
      'bandwidth limit in bytes per second, in each direction; 0 means no limit',
      sizeArgument('--limit'),
    )
    .option('--ask', 'ask before removing or replacing a large number of files (default)')
    .option('--no-ask', 'sync mass changes without asking, unless a disk may be missing')
}
