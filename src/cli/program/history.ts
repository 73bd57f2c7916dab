/** Defines the `purge` command and the `history` subcommands. */

import { versionOption, wholeNumber } from '../options.js'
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
      'destroy a file for good, with all its earlier versions; lists them and asks first. The history records only that this happened',
      'purge /letters/private.txt',
    )
      .option('--dry-run', 'only list what would be destroyed')
      .option('--force', 'do not ask'),
    async () => (await import('../cluster/retention.js')).purge,
  )
  const history = group(
    'history',
    'signed blocks, each of which seals all paths of the cluster at one moment',
    'history ls',
  )
  const commands = async () => await import('../cluster/history.js')
  const rebuilding = async () => await import('../cluster/rebuild.js')
  const retentionCommands = async () => await import('../cluster/retention.js')
  act(
    leaf(history, 'ls', 'list the blocks, the newest first', 'history ls -n 10').option(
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
      'show a block and who signed it; also takes the hash of a block',
      'history show 12',
    ).option('--qr', 'also a short text and a QR code to print, for "history verify --against"'),
    async () => (await commands()).historyShow,
  )
  act(
    leaf(
      history,
      'diff <from> [to]',
      'list the paths that differ between two blocks or times (default: the newest block)',
      'history diff 2d',
    ),
    async () => (await commands()).historyDiff,
  )
  act(
    leaf(
      history,
      'verify [file]',
      'check the blocks, their signatures and the sealed states, on this node or in an exported file. On a node, also whether their files are still there',
      'history verify',
    ).option(
      '--against <text>',
      'check that the chain contains this block: the text of "history show --qr"',
    ),
    async () => (await commands()).historyVerify,
  )
  act(
    leaf(
      history,
      'restore <block> [path]',
      'bring a path back as it was in a block or at a time (default: everything)',
      'history restore 2d /photos',
    )
      .option('--to <path>', 'put it there instead')
      .addOption(versionOption('the target')),
    async () => (await commands()).historyRestore,
  )
  act(
    leaf(
      history,
      'export <file>',
      'write the blocks and sealed states to a file that can be checked anywhere; "-" is stdout. For the contents of files, see "vault"',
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
      'encrypt the history from now on, or replace the key; prints the new key as 24 words',
      'history key create',
    ),
    async () => (await keys()).keyCreate,
  )
  act(
    leaf(key, 'show', 'print the key as 24 words, to write them down', 'history key show'),
    async () => (await keys()).keyShow,
  )
  act(
    leaf(
      key,
      'add',
      'give this node a key, to read an encrypted file; reads the words from stdin',
      'history key add',
    ),
    async () => (await keys()).keyAdd,
  )
  act(
    leaf(
      history,
      'find <cid|path>',
      'list the blocks and paths in which a content existed, or the contents that a path had',
      'history find /notes.txt',
    ),
    async () => (await retentionCommands()).historyFind,
  )
  const retention = group(
    'retention',
    'for how long the states of the past are kept',
    'history retention show',
    history,
  )
  act(
    leaf(
      retention,
      'show',
      'show for how long the states of the past are kept, and whether their files are still there',
      'history retention show',
    ),
    async () => (await retentionCommands()).retentionShow,
  )
  act(
    leaf(
      retention,
      'set',
      'keep states for another time; what is not given stays as it is',
      'history retention set --daily 90d --monthly 520w',
    )
      .option('--all <duration>', 'keep all states for this long')
      .option('--hourly <duration>', 'keep the last state of each hour for this long; 0: none')
      .option('--daily <duration>', 'the same for each day')
      .option('--weekly <duration>', 'the same for each week')
      .option('--monthly <duration>', 'the same for each month')
      .option(
        '--lock <duration>',
        'for this long nobody can delete these states and their files. A lock can never be shortened or removed',
      )
      .option('--force', 'do not ask if kept states end because of it'),
    async () => (await retentionCommands()).retentionSet,
  )
  act(
    leaf(
      history,
      'import <file>',
      'add the files of an exported history to this cluster; existing files stay',
      'history import history.jsonl --to /old',
    ).option('--to <path>', 'the folder for the files (default: /)'),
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
      'make a block now, without waiting for the next one (history.interval)',
      'history seal',
    ),
    async () => (await commands()).historySeal,
  )
}
