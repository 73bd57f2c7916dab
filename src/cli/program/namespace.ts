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
      'store a file or folder under a path of the cluster; "-" is stdin, and a CID gives what was published a path',
      'put -r Documents /docs',
    )
      .option(
        '-r, --recursive',
        'put a folder as [path], and update it if it exists; with a slash at the end, into [path]',
      )
      .option('-q, --quiet', 'print only the CIDs of files')
      .option(
        '--policy <name>',
        'default, public to announce the files to the swarm, 2-copies for another number than 3, or 4+2 to store them on 6 nodes of which any 2 may fail',
      )
      .option(
        '--ttl <duration>',
        'remove the file or new folder after this time; it can then be restored like other removed files',
        durationArgument('--ttl'),
      )
      .option(
        '--move',
        'with -r: delete each file once two disks, or a disk and a vault, hold it, so that a folder larger than the free space fits',
      )
      .option('--force', 'with --move: one disk is enough; without a terminal, it implies --yes')
      .option('--yes', "with --move: don't ask")
      .option('--force-read', 'read all files, even those that have not changed')
      .addOption(versionOption('the target'))
      .addOption(
        new SettingOption(
          '--chunk-size <size>',
          'publish.chunk_size',
          'chunk size, 64KiB to 4MiB, or auto',
        ),
      )
      .addOption(new SettingOption('--chunker <kind>', 'publish.chunker', 'fixed or fastcdc')),
    async () => (await namespace()).put,
  )
  act(
    leaf(program, 'mkdir <path...>', 'create folders', 'mkdir -p /backup/2026').option(
      '-p, --parents',
      'also create missing parents; an existing folder is no error',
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
      'copy a file or folder inside the cluster; if <to> is a folder, copy into it',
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
      'find files and folders by words of their paths, or by a glob pattern',
      'find "*.pdf" /docs',
    )
      .option('-l, --long', 'also show kind, size and time')
      .option(
        '--limit <number>',
        'stop after this many results',
        wholeNumber('--limit', 1, 999_999_999),
      )
      .option('--stale', 'ask only this node, which may not know the latest changes'),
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
      'remove a file or folder after a time like 30d; "never" ends this',
      'expire /inbox/scan.pdf 30d',
    ).addOption(versionOption('<path>')),
    async () => (await namespace()).expire,
  )
  act(
    leaf(
      program,
      'events',
      'print each change of a file or folder of the cluster, until Ctrl-C',
      'events --json',
    ).option(
      '--since <position>',
      'continue after this position, which --json prints with each change',
    ),
    async () => (await import('../namespace/events.js')).events,
  )
}
