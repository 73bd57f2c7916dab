/** Defines the `purge` command and the `history` subcommands. */

import { intoSharedOption, versionOption, wholeNumber } from '../options.js'
import type { Build } from './build.js'

/**
 * Registers `purge` and the `history` subcommands, which inspect, verify, restore and export the
 * signed history.
 */
export function addHistoryCommands({ program, act, leaf, group }: Build): void {
  act(
    leaf(
      program,
      'purge <cid|path>',
      'permanently delete a file and all its earlier versions, after listing them and asking for confirmation. The history records only that a purge took place',
      'purge /letters/private.txt',
    )
      .option('--dry-run', 'only list what would be deleted')
      .option('--force', "don't ask for confirmation"),
    async () => (await import('../cluster/retention.js')).purge,
  )
  const history = group(
    'history',
    'work with the version history: signed blocks, each a snapshot of all paths in the drive',
    'history ls',
  )
  const commands = async () => await import('../cluster/history.js')
  const rebuilding = async () => await import('../cluster/rebuild.js')
  const retentionCommands = async () => await import('../cluster/retention.js')
  act(
    leaf(history, 'ls', 'list the blocks, newest first', 'history ls -n 10').option(
      '-n, --count <count>',
      'stop after this many blocks',
      wholeNumber('--count', 1, 1_000_000_000),
    ),
    async () => (await commands()).historyList,
  )
  act(
    leaf(
      history,
      'show <height>',
      'show a block, given by height or hash, and who signed it',
      'history show 12',
    ).option(
      '--qr',
      'also show a short text and a QR code that you can print and later use with "history verify --against"',
    ),
    async () => (await commands()).historyShow,
  )
  act(
    leaf(
      history,
      'diff <from> [to]',
      'list the paths that differ between two blocks or times ([to] defaults to the newest block)',
      'history diff 2d',
    ),
    async () => (await commands()).historyDiff,
  )
  act(
    leaf(
      history,
      'verify [file]',
      'verify the blocks, signatures and snapshots on this node or in an exported file. On a node, also check that their files still exist',
      'history verify',
    ).option(
      '--against <text>',
      'check that the chain contains this block, given as the text from "history show --qr"',
    ),
    async () => (await commands()).historyVerify,
  )
  act(
    leaf(
      history,
      'restore <block> [path]',
      'restore a path to how it was at a block or time (default: the whole drive)',
      'history restore 2d /photos',
    )
      .option('--to <path>', 'restore to this path instead')
      .addOption(intoSharedOption())
      .addOption(versionOption('the target')),
    async () => (await commands()).historyRestore,
  )
  act(
    leaf(
      history,
      'export <file>',
      'export the blocks and snapshots to a file that can be verified anywhere; "-" writes to stdout. To back up file contents, see "vault"',
      'history export history.jsonl',
    ).option('--force', 'overwrite an existing file'),
    async () => (await commands()).historyExport,
  )
  const keys = async () => await import('../cluster/history-key.js')
  const key = group('key', 'encrypt the stored and exported history', 'history key create', history)
  act(
    leaf(
      key,
      'create',
      'start encrypting the history, or replace its key; prints the new key as 24 words',
      'history key create',
    ),
    async () => (await keys()).keyCreate,
  )
  act(
    leaf(
      key,
      'show',
      'print the key as 24 words, so that you can write them down',
      'history key show',
    ),
    async () => (await keys()).keyShow,
  )
  act(
    leaf(
      key,
      'add',
      'add a key to this node so that it can read an encrypted export; reads the words from stdin',
      'history key add',
    ),
    async () => (await keys()).keyAdd,
  )
  act(
    leaf(
      history,
      'find <cid|path>',
      'list the blocks and paths that contained a CID, or the past CIDs of a path',
      'history find /notes.txt',
    ),
    async () => (await retentionCommands()).historyFind,
  )
  const retention = group(
    'retention',
    'manage how long history snapshots are kept',
    'history retention show',
    history,
  )
  act(
    leaf(
      retention,
      'show',
      'show how long history snapshots are kept, and whether their files still exist',
      'history retention show',
    ),
    async () => (await retentionCommands()).retentionShow,
  )
  act(
    leaf(
      retention,
      'set',
      'change how long snapshots are kept; omitted options are left unchanged',
      'history retention set --daily 90d --monthly 520w',
    )
      .option('--all <duration>', 'keep all snapshots for this long')
      .option(
        '--hourly <duration>',
        'keep the last snapshot of each hour for this long; 0 keeps none',
      )
      .option('--daily <duration>', 'keep the last snapshot of each day for this long')
      .option('--weekly <duration>', 'keep the last snapshot of each week for this long')
      .option('--monthly <duration>', 'keep the last snapshot of each month for this long')
      .option(
        '--lock <duration>',
        'prevent anyone from deleting these snapshots and their files for this long. A lock can never be shortened or removed',
      )
      .option('--force', "don't ask for confirmation if this would delete existing snapshots"),
    async () => (await retentionCommands()).retentionSet,
  )
  act(
    leaf(
      history,
      'import <file>',
      'add the files from an exported history to this cluster; existing files are kept',
      'history import history.jsonl --to /old',
    )
      .option('--to <path>', 'the folder to import into (default: /)')
      .addOption(intoSharedOption()),
    async () => (await rebuilding()).historyImport,
  )
  act(
    leaf(
      history,
      'rebuild',
      'create a new cluster from an exported history, after all members have lost their metadata',
      'history rebuild --from history.jsonl',
    ).requiredOption('--from <file>', 'the exported file, or the CID of a published one'),
    async () => (await rebuilding()).historyRebuild,
  )
  act(
    leaf(
      history,
      'seal',
      'create a block now instead of waiting for the next one (see history.interval)',
      'history seal',
    ),
    async () => (await commands()).historySeal,
  )
}
