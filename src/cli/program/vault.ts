/** Defines the `vault` subcommands. */

import { type Command, Option } from 'commander'
import { durationArgument, pastTime, sizeArgument } from '../options.js'
import type { FolderListChange } from '../vault/setup.js'
import type { Build } from './build.js'

const adding = (path: string, before?: FolderListChange | false): FolderListChange =>
  before
    ? { ...before, paths: [...before.paths, path] }
    : { paths: [path], keepsOthers: before !== false }

/** Adds the options that locate an S3 store. */
export function withStore(command: Command): Command {
  return command
    .option('--endpoint <url>', 'URL of the S3 server (default: AWS_ENDPOINT_URL, or AWS itself)')
    .option('--region <name>', 'S3 region (default: AWS_REGION, or us-east-1)')
    .option(
      '--endpoint-ca <file>',
      'CA certificate of the S3 server, if it is not signed by a public authority',
    )
}

function withExclusions(command: Command): Command {
  return command
    .option(
      '--except <folder>',
      'exclude this folder or bucket from the backup; may be repeated, and adds to earlier ones',
      adding,
    )
    .option(
      '--no-except',
      'clear the list of excluded folders; a following --except starts a new one',
    )
}

function withSettings(command: Command): Command {
  return withExclusions(withStore(command))
    .option(
      '--path <folder>',
      'back up only this folder; may be repeated, and adds to earlier ones',
      adding,
    )
    .option('--no-path', 'back up all folders again; a following --path starts a new list')
    .option(
      '--limit <size>',
      'upload at most this many bytes per second; 0 means no limit',
      sizeArgument('--limit'),
    )
    .option(
      '--lock <duration>',
      'use Object Lock so that nobody, not even you, can delete the backup for this long; 0 means no lock',
      (text) => (text === '0' ? 0 : durationArgument('--lock')(text)),
    )
    .option(
      '--overflow',
      'when the disks fill up, move the least recently used files to this vault, which then holds their only copy',
    )
}

function withChoice(command: Command): Command {
  return withStore(command)
    .option('--at <time>', 'use the last snapshot up to this time (default: the newest)', (text) =>
      pastTime('--at', text),
    )
    .option('--snapshot <id>', 'use the snapshot with this id')
}

/** Registers the `vault` subcommands, which set up, run, check and restore encrypted backups. */
export function addVaultCommands({ act, leaf, group }: Build): void {
  const vault = group(
    'vault',
    'manage encrypted off-site backups in S3-compatible storage or a folder',
    'vault add offsite s3://bucket/home',
  )
  const add = (usage: string, doc: string, example: string) =>
    leaf(vault, usage, doc, `vault ${example}`)
  const setup = async () => await import('../vault/setup.js')
  const status = async () => await import('../vault/status.js')
  const tasks = async () => await import('../vault/tasks.js')
  const restore = async () => await import('../vault/restore.js')
  act(
    withSettings(
      add(
        'add <name> <location>',
        'back up to s3://BUCKET/PREFIX or a folder, by default within an hour of each change. Shows the 24 recovery words once. Prompts for the S3 credentials, or takes them from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY',
        'add offsite s3://bucket/home --endpoint https://s3.example.com',
      ),
    ),
    async () => (await setup()).vaultAdd,
  )
  act(add('ls', 'list the vaults', 'ls'), async () => (await status()).vaultList)
  act(
    add(
      'status [name]',
      'show the age of the latest complete backup, and when a restore was last tested',
      'status',
    ),
    async () => (await status()).vaultStatus,
  )
  act(add('run [name]', 'back up now', 'run'), async () => (await tasks()).vaultRun)
  act(
    add(
      'check [name]',
      'test a restore by reading all file names, some files and up to 1 GiB of packs',
      'check',
    ).option('--all', 'read all packs'),
    async () => (await tasks()).vaultCheck,
  )
  act(
    add(
      'prune [name]',
      'delete data that no retained snapshot needs; also runs automatically once a day',
      'prune',
    )
      .option('--dry-run', 'list what would be deleted and why, without changing anything')
      .option('--all', 'also rewrite packs that are still mostly in use')
      .option('--force', 'discard damaged data, after listing it and asking for confirmation')
      .option(
        '--abandoned',
        'discard data that belongs only to a former cluster or a diverged history, after listing it and asking for confirmation',
      )
      .option('--yes', "don't ask for confirmation"),
    async () => (await tasks()).vaultPrune,
  )
  act(
    withSettings(
      add(
        'set <name>',
        "change a vault's settings; omitted options are left unchanged",
        'set offsite --limit 2MB',
      ),
    )
      .option(
        '--no-overflow',
        'stop moving files to this vault, and bring back the ones already moved',
      )
      .option(
        '--location <location>',
        'new location of the vault, after you have moved or copied it',
      )
      .option('--login', 'use a different access key'),
    async () => (await setup()).vaultSet,
  )
  act(
    add('rm <name>', 'stop backing up to a vault; the data in it is not deleted', 'rm offsite'),
    async () => (await setup()).vaultRemove,
  )
  act(
    withStore(
      add(
        'snapshots <location>',
        'list the snapshots in a vault. Needs the recovery words, but no running node',
        'snapshots s3://bucket/home',
      ),
    ),
    async () => (await restore()).vaultSnapshots,
  )
  act(
    withChoice(
      add(
        'restore <location> [paths...]',
        'restore files from a snapshot to a local folder (default: all files). Needs the recovery words, but no running node',
        'restore s3://bucket/home /photos --to restored',
      ),
    )
      .requiredOption(
        '--to <folder>',
        'the folder to restore to; existing files are never overwritten',
      )
      .addOption(
        new Option(
          '--unnamed',
          'restore the cold files that are not in any snapshot instead, named by their CIDs',
        ).conflicts(['at', 'snapshot']),
      ),
    async () => (await restore()).vaultRestore,
  )
  act(
    withChoice(
      add(
        'rebuild <location>',
        'for scripts: restore the files, users and policies onto this new node, but not passwords or tokens. Needs the recovery words; you normally want "recover" instead',
        'rebuild s3://bucket/home',
      ).option('--allow-partial', "rebuild even if the files won't all fit"),
    ),
    async () => (await import('../recover/single-steps.js')).vaultRebuild,
  )
  act(
    withExclusions(
      withStore(
        add(
          'take-over <name> [location]',
          'resume backing up to an existing vault, after a rehearsed recovery or "vault rm". Needs the recovery words',
          'take-over offsite',
        ),
      ),
    ).option(
      '--force',
      'continue even if the vault has newer snapshots than this cluster, or its new location is missing cold files',
    ),
    async () => (await setup()).vaultTakeOver,
  )
}
