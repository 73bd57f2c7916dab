/** Defines the `vault` subcommands. */
import { type Command, Option } from 'commander'
import { durationArgument, pastTime, sizeArgument } from '../options.js'
import type { Build } from './build.js'

const repeated = (value: string, before?: string[] | false) => [...(before || []), value]

function withStore(command: Command): Command {
  return command
    .option('--endpoint <url>', 'the S3 server (default: AWS_ENDPOINT_URL, or else AWS)')
    .option('--region <name>', 'its region (default: AWS_REGION, or else us-east-1)')
    .option('--endpoint-ca <file>', 'its certificate authority, if that is not a public one')
}

function withExclusions(command: Command): Command {
  return command
    .option(
      '--except <folder>',
      'leave this folder or bucket out of the backup; can be repeated, and replaces the earlier list',
      repeated,
    )
    .option('--no-except', 'exclude no folder')
}

function withSettings(command: Command): Command {
  return withExclusions(withStore(command))
    .option('--path <folder>', 'copy only the files below this folder; can be repeated', repeated)
    .option(
      '--limit <size>',
      'upload at most this many bytes a second; 0: no limit',
      sizeArgument('--limit'),
    )
    .option(
      '--lock <duration>',
      'Object Lock: nobody can delete the copy for this long, not even you; 0: no lock',
      (text) => (text === '0' ? 0 : durationArgument('--lock')(text)),
    )
    .option(
      '--overflow',
      'when the disks fill, move the files that were used least recently there. It then has their only copy',
    )
}

function withChoice(command: Command): Command {
  return withStore(command)
    .option('--at <time>', 'the last snapshot until this time (default: the newest)', (text) =>
      pastTime('--at', text),
    )
    .option('--snapshot <id>', 'this snapshot')
}

/** Registers the `vault` subcommands, which set up, run, check and restore encrypted backups. */
export function addVaultCommands({ act, leaf, group }: Build): void {
  const vault = group(
    'vault',
    'an encrypted off-site backup, in any S3 store or in a folder',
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
        'copy the files to s3://BUCKET/PREFIX or a folder, after each seal. Shows the 24 words once. The login is asked for, or taken from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY',
        'add offsite s3://bucket/home --endpoint https://s3.example.com',
      ),
    ),
    async () => (await setup()).vaultAdd,
  )
  act(add('ls', 'list the vaults', 'ls'), async () => (await status()).vaultList)
  act(
    add(
      'status [name]',
      'show how old the newest complete copy is, and when a restore was last tried',
      'status',
    ),
    async () => (await status()).vaultStatus,
  )
  act(
    add('run [name]', 'seal the files and copy them now', 'run'),
    async () => (await tasks()).vaultRun,
  )
  act(
    add(
      'check [name]',
      'try a restore: read all names, some files and up to 1 GiB of packs',
      'check',
    ).option('--all', 'read all packs'),
    async () => (await tasks()).vaultCheck,
  )
  act(
    add('prune [name]', 'free what no kept snapshot needs; also runs by itself each day', 'prune')
      .option('--dry-run', 'list what would be deleted, and why; changes nothing')
      .option('--all', 'also rewrite packs that are mostly needed')
      .option('--force', 'give up what is damaged; lists it, and asks')
      .option(
        '--abandoned',
        'give up what only a former cluster or a lost past has; lists it, and asks',
      )
      .option('--yes', "don't ask"),
    async () => (await tasks()).vaultPrune,
  )
  act(
    withSettings(
      add(
        'set <name>',
        'change a vault; what is not given stays as it is',
        'set offsite --limit 2MB',
      ),
    )
      .option('--no-overflow', 'move no more files there, and bring back those that have moved')
      .option('--location <location>', 'the place to which you have moved or copied it')
      .option('--login', 'use another access key'),
    async () => (await setup()).vaultSet,
  )
  act(
    add('rm <name>', 'stop copying to a vault; what it has stays there', 'rm offsite'),
    async () => (await setup()).vaultRemove,
  )
  act(
    withStore(
      add(
        'snapshots <location>',
        'list the snapshots in a vault. Needs its words, and no node',
        'snapshots s3://bucket/home',
      ),
    ),
    async () => (await restore()).vaultSnapshots,
  )
  act(
    withChoice(
      add(
        'restore <location> [paths...]',
        'write the files of a snapshot to a folder (default: all). Needs the words, and no node',
        'restore s3://bucket/home /photos --to restored',
      ),
    )
      .requiredOption('--to <folder>', 'where the files go; existing ones are never replaced')
      .addOption(
        new Option(
          '--unnamed',
          'instead of a snapshot, save the cold files that no snapshot lists, named by their CIDs',
        ).conflicts(['at', 'snapshot']),
      ),
    async () => (await restore()).vaultRestore,
  )
  act(
    withChoice(
      add(
        'rebuild <location>',
        'bring back the files, people and policies on this new node, but no passwords or tokens. Needs the words',
        'rebuild s3://bucket/home',
      ),
    ),
    async () => (await restore()).vaultRebuild,
  )
  act(
    withExclusions(
      withStore(
        add(
          'take-over <name> [location]',
          'go on copying to an existing vault, after "vault rebuild" or "vault rm". Needs the words',
          'take-over offsite',
        ),
      ),
    ).option(
      '--force',
      'also if the vault has newer snapshots than this cluster, or its new location lacks cold files',
    ),
    async () => (await setup()).vaultTakeOver,
  )
}
