/** Defines the `undo`, `versions`, `restore` and `trash` commands. */

import { versionOption } from '../options.js'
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
        'undo the changes of all nodes since then: 30m, 2d, 2026-12-24T18:00',
      )
      .option('--change <number>', 'undo this change, even if another node made it'),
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
      'bring back a removed file or folder, or version <n> of a file',
      'restore /notes.txt 17 --to /notes-old.txt',
    )
      .option('--to <path>', 'restore it to another path')
      .addOption(versionOption('the target')),
    async () => (await past()).restore,
  )
  const trash = group('trash', 'what was removed and can still be restored', 'trash ls')
  act(
    leaf(trash, 'ls', 'list removed files and folders, the newest first', 'trash ls').option(
      '--all',
      'also list the earlier versions of files',
    ),
    async () => (await past()).trashList,
  )
  act(
    leaf(
      trash,
      'empty [path]',
      'free the space of removed files and folders for good; lists them and asks first',
      'trash empty',
    )
      .option('--all', 'also free the space of the earlier versions of files')
      .option('--keep-history', 'leave the files that sealed states contain')
      .option('--force', 'do not ask'),
    async () => (await past()).trashEmpty,
  )
  act(
    leaf(
      trash,
      'keep [duration] [folder]',
      'show or set for how long the cluster, or one folder, keeps removed and replaced files; 0: not at all; default: as the folder above',
      'trash keep 30d',
    )
      .option('--force', 'do not ask if kept files end sooner because of it')
      .addOption(versionOption('the folder')),
    async () => (await past()).trashKeep,
  )
}
