/** Defines the `undo`, `versions`, `restore` and `trash` commands. */

import { intoSharedOption, versionOption } from '../options.js'
import type { Build } from './build.js'

/**
 * Registers the commands for earlier versions and removed files: `undo`, `versions`, `restore` and
 * `trash`.
 */
export function addVersionCommands({ program, act, leaf, group }: Build): void {
  const past = async () => await import('../namespace/past-versions.js')
  act(
    leaf(program, 'undo [path]', 'undo your last change', 'undo --since 2h /photos')
      .option(
        '--since <time>',
        'undo all changes, from any machine, since this time: 30m, 2d, 2026-12-24T18:00',
      )
      .option('--change <number>', 'undo this change, even if it was made on another machine')
      .addOption(intoSharedOption()),
    async () => (await past()).undo,
  )
  act(
    leaf(program, 'versions <path>', 'list the earlier versions of a file', 'versions /notes.txt'),
    async () => (await past()).versions,
  )
  act(
    leaf(
      program,
      'restore <path> [n]',
      'restore a removed file or folder, or version <n> of a file',
      'restore /notes.txt 17 --to /notes-old.txt',
    )
      .option('--to <path>', 'restore to a different path')
      .addOption(intoSharedOption())
      .addOption(versionOption('the target')),
    async () => (await past()).restore,
  )
  const trash = group('trash', 'manage removed files that can still be restored', 'trash ls')
  act(
    leaf(trash, 'ls', 'list removed files and folders, newest first', 'trash ls').option(
      '--all',
      'also list the earlier versions of files',
    ),
    async () => (await past()).trashList,
  )
  act(
    leaf(
      trash,
      'empty [path]',
      'permanently delete removed files and folders, after listing them and asking for confirmation',
      'trash empty',
    )
      .option('--all', 'also delete the earlier versions of files')
      .option('--keep-history', 'keep the files that are in history snapshots')
      .option('--force', "don't ask for confirmation"),
    async () => (await past()).trashEmpty,
  )
  act(
    leaf(
      trash,
      'keep [duration] [folder]',
      'show or set how long the drive, or one folder, keeps removed and replaced files; 0 keeps none, and "default" inherits from the parent folder',
      'trash keep 30d',
    )
      .option('--force', "don't ask for confirmation if this would delete existing versions sooner")
      .addOption(versionOption('the folder')),
    async () => (await past()).trashKeep,
  )
}
