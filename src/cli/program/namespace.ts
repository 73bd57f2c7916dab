/**
 * Defines the commands that work on paths in the drive. Commands that read either a path or a CID
 * are in `content.ts`.
 */

import { durationArgument, SettingOption, versionOption, wholeNumber } from '../options.js'
import type { Build } from './build.js'

/** Registers the file commands: `put`, `mkdir`, `mv`, `cp`, `find`, `rm`, `expire` and `events`. */
export function addNamespaceCommands({ program, act, leaf }: Build): void {
  const namespace = async () => await import('../namespace/namespace.js')
  act(
    leaf(
      program,
      'put <src> [path]',
      'upload a file or folder to the drive; <src> can also be "-" for stdin, or the CID of something published',
      'put -r Documents /docs',
    )
      .option(
        '-r, --recursive',
        'upload a folder as [path], updating it if it exists; with a trailing slash, upload it into [path]',
      )
      .option('-q, --quiet', 'print only the CIDs of files')
      .option(
        '--policy <name>',
        'how to store the files: default; public to announce them to other peers; 2-copies to keep 2 copies instead of 3; or 4+2 to spread them over 6 machines and tolerate the loss of any 2',
      )
      .option(
        '--ttl <duration>',
        'remove the file or new folder after this duration; it can then be restored like any removed file',
        durationArgument('--ttl'),
      )
      .option(
        '--move',
        'with -r, delete each original once it is stored on two disks, or on a disk and in a backup; lets you import a folder that is larger than the free space',
      )
      .option(
        '--force',
        'with --move, accept a copy on a single disk; without a terminal, implies --yes',
      )
      .option('--yes', "with --move or --policy, don't ask for confirmation")
      .option('--force-read', 'read all files, even those that have not changed')
      .addOption(versionOption('the target'))
      .addOption(
        new SettingOption(
          '--chunk-size <size>',
          'publish.chunk_size',
          'chunk size, from 64KiB to 4MiB, or auto',
        ),
      )
      .addOption(
        new SettingOption(
          '--chunker <kind>',
          'publish.chunker',
          'chunking algorithm: fixed or fastcdc',
        ),
      ),
    async () => (await namespace()).put,
  )
  act(
    leaf(program, 'mkdir <path...>', 'create folders', 'mkdir -p /backup/2026').option(
      '-p, --parents',
      "create missing parent folders, and don't fail if the folder exists",
    ),
    async () => (await namespace()).mkdir,
  )
  act(
    leaf(
      program,
      'mv <from> <to>',
      'move or rename a file or folder; if <to> is a folder, move into it',
      'mv /inbox/a.jpg /photos/',
    )
      .addOption(versionOption('<from>'))
      .addOption(versionOption('the target', '--if-target-version')),
    async () => (await namespace()).move,
  )
  act(
    leaf(
      program,
      'cp <from> <to>',
      'copy a file or folder within the drive; if <to> is a folder, copy into it',
      'cp -r /docs /docs-2026',
    )
      .option('-r, --recursive', 'copy a folder and everything in it')
      .addOption(versionOption('<from>'))
      .addOption(versionOption('the target', '--if-target-version')),
    async () => (await import('../namespace/copy.js')).copy,
  )
  act(
    leaf(
      program,
      'find <pattern> [path]',
      'find files and folders by words in their paths, or by a glob pattern',
      'find "*.pdf" /docs',
    )
      .option('-l, --long', 'also show type, size and modification time')
      .option(
        '--limit <number>',
        'stop after this many results',
        wholeNumber('--limit', 1, 999_999_999),
      )
      .option('--stale', "search this node's local state, which may be out of date"),
    async () => (await import('../namespace/find.js')).find,
  )
  act(
    leaf(program, 'rm <path...>', 'remove files and folders', 'rm -r /backup/2024')
      .option('-r, --recursive', 'remove folders and everything in them')
      .addOption(versionOption('<path>')),
    async () => (await namespace()).remove,
  )
  act(
    leaf(
      program,
      'expire <path> <after>',
      'schedule a file or folder for removal after a duration like 30d; "never" cancels it',
      'expire /inbox/scan.pdf 30d',
    ).addOption(versionOption('<path>')),
    async () => (await namespace()).expire,
  )
  act(
    leaf(
      program,
      'events',
      'print changes to files and folders as they happen, until Ctrl-C',
      'events --json',
    ).option(
      '--since <position>',
      'resume after this position, which --json prints with each change',
    ),
    async () => (await import('../namespace/events.js')).events,
  )
}
