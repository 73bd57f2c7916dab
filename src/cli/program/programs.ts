/** Defines the `s3` and `connect` commands, which give other programs access to the drive. */
import type { Command } from 'commander'
import { showPastOfPath } from './access.js'
import type { Build } from './build.js'

/** Registers `connect` and the `s3` subcommands, which manage access keys and public buckets. */
export function addProgramCommands({ program, act, leaf, group }: Build): void {
  const withLimits = (command: Command) =>
    command
      .option(
        '--path <path>',
        'limit access to this folder or bucket; / is the whole drive, which is the default until there are other users',
      )
      .option('--read-only', 'allow only read access')
      .addOption(showPastOfPath())
  act(
    withLimits(
      leaf(
        program,
        'connect <program>',
        'print a configuration for S3 (aws, rclone, restic) or WebDAV (finder, explorer, davfs2)',
        'connect rclone >> ~/.config/rclone/rclone.conf',
      ),
    ),
    async () => (await import('../programs/connect.js')).connect,
  )
  const s3 = group('s3', 'manage access for S3 clients', 's3 key create')
  const keys = group('key', 'manage S3 access keys', 's3 key ls', s3)
  const load = async () => await import('../programs/s3-keys.js')
  act(
    withLimits(
      leaf(keys, 'create', 'create an access key', 's3 key create --path /photos --read-only'),
    ).option(
      '--user <name>',
      "limit the key to this user's permissions, and revoke it when the user is removed",
    ),
    async () => (await load()).keyCreate,
  )
  act(leaf(keys, 'ls', 'list the access keys', 's3 key ls'), async () => (await load()).keyList)
  act(
    leaf(
      keys,
      'rm <id>',
      'remove an access key; programs that use it lose their access',
      's3 key rm AKJ3XO5TQ7NMZC2LH4VD',
    ),
    async () => (await load()).keyRemove,
  )
  const open = group(
    'public',
    'manage buckets that anyone can use without a key',
    's3 public ls',
    s3,
  )
  const loadPublic = async () => await import('../programs/s3-public.js')
  act(
    leaf(open, 'ls', 'list the public buckets, and what anyone can do in them', 's3 public ls'),
    async () => (await loadPublic()).publicList,
  )
  act(
    leaf(open, 'rm <bucket>', 'make a bucket and all its objects private', 's3 public rm photos'),
    async () => (await loadPublic()).publicRemove,
  )
}
