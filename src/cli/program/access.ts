/** Defines the `user`, `token`, `share`, `quota` and `audit` commands. */
import { Option } from 'commander'
import { LINK_DAYS } from '../../base/index.js'
import { durationArgument, sizeArgument, versionOption, wholeNumber } from '../options.js'
import type { Build } from './build.js'

const ROLES = ['reader', 'writer', 'admin']

/** Option parser that collects the values of a repeatable option into an array. */
export const repeated = (value: string, previous: string[] = []) => [...previous, value]

/** Registers the access control commands: `user`, `token`, `share`, `quota` and `audit`. */
export function addAccessCommands({ program, act, leaf, group }: Build): void {
  const user = group('user', 'the people who may use the drive', 'user ls')
  const users = async () => await import('../access/users.js')
  const role = () =>
    new Option(
      '--role <role>',
      'reader: reads files; writer: also changes them; admin: also manages people and nodes',
    ).choices(ROLES)
  const readPath = () =>
    new Option(
      '--read-path <path>',
      'a folder that the user may read but not change; may be repeated',
    ).argParser((value, previous: string[] | false) => repeated(value, previous || []))
  const userQuota = () =>
    new Option(
      '--quota <size>',
      'the most that all files in the writable folder of the user may have; 0: no limit',
    ).argParser(sizeArgument('--quota'))
  act(
    leaf(user, 'ls', 'list the users with their roles, folders and quotas', 'user ls'),
    async () => (await users()).userList,
  )
  act(
    leaf(
      user,
      'add <name>',
      'create a user, who logs in to the web app with a password; prints a new one',
      'user add mira --read-path /photos',
    )
      .addOption(role().default('writer'))
      .option(
        '--path <path>',
        'a folder that the user may use; may be repeated; / is everything (default: /NAME, or / for an admin)',
        repeated,
      )
      .addOption(readPath())
      .addOption(userQuota())
      .option('--password-stdin', 'read the password from stdin'),
    async () => (await users()).userAdd,
  )
  act(
    leaf(
      user,
      'set <name>',
      'change the role, the folders, the quota or the password of a user',
      'user set mira --role reader',
    )
      .addOption(role())
      .option(
        '--path <path>',
        'a folder that the user may use; may be repeated; / is everything',
        repeated,
      )
      .addOption(readPath())
      .option('--no-read-path', 'empty that list; a folder inside a writable one becomes writable')
      .addOption(userQuota())
      .option('--new-password', 'print a new password; the user must log in again everywhere')
      .option('--password-stdin', 'read the new password from stdin')
      .option('--end-tokens', 'end all tokens and links of the user, which outlive a new password'),
    async () => (await users()).userSet,
  )
  act(
    leaf(user, 'rm <name>', 'remove a user; sessions and tokens end at once', 'user rm mira'),
    async () => (await users()).userRemove,
  )
  const token = group('token', 'what programs log in with', 'token ls')
  const tokens = async () => await import('../access/tokens.js')
  act(
    leaf(token, 'ls', 'list the tokens with their rights', 'token ls'),
    async () => (await tokens()).tokenList,
  )
  act(
    leaf(
      token,
      'create [label]',
      'print a new token, which has at most your own rights',
      'token create backup --path /backup --ttl 90d',
    )
      .option('--path <path>', 'only this folder; may be repeated (default: everything)', repeated)
      .option('--read-only', 'the token can change nothing')
      .option('--ttl <duration>', 'the token expires after this time', durationArgument('--ttl')),
    async () => (await tokens()).tokenCreate,
  )
  act(
    leaf(token, 'rm <id>', 'remove a token; it stops working at once', 'token rm 3f9c2ab1d0'),
    async () => (await tokens()).tokenRemove,
  )
  const shares = async () => await import('../access/shares.js')
  const maxSize = () =>
    new Option(
      '--max-size <size>',
      'guests add at most this much in all; 0: no limit (default: 1GB)',
    ).argParser(sizeArgument('--max-size'))
  const maxFiles = () =>
    new Option(
      '--max-files <number>',
      'guests add at most so many files; 0: no limit (default: 1000)',
    ).argParser(wholeNumber('--max-files', 0, 1e9))
  const share = leaf(
    program,
    'share [path]',
    'print a link with which guests read a folder or file, or add files',
    'share /photos --ttl 7d',
  )
    .option('--upload', 'guests add files, and see none')
    .addOption(maxSize())
    .addOption(maxFiles())
    .option('--new-password', 'guests need a password, which is printed')
    .option(
      '--ttl <duration>',
      `the link ends after this time, or "never" (default: ${LINK_DAYS}d)`,
      (text) => (text === 'never' ? 0 : durationArgument('--ttl')(text)),
    )
  act(share, async () => (await shares()).share)
  act(leaf(share, 'ls', 'list the links', 'share ls'), async () => (await shares()).shareList)
  act(
    leaf(
      share,
      'set <id>',
      'change how much guests may add with a link',
      'share set 3f9c2ab1d0 --max-size 10GB',
    )
      .addOption(maxSize())
      .addOption(maxFiles())
      // The parent command `share` has options with the same names and parses them first, so copy
      // their values.
      .hook('preAction', (set) => {
        for (const [name, value] of Object.entries(share.opts())) set.setOptionValue(name, value)
      }),
    async () => (await shares()).shareSet,
  )
  act(
    leaf(share, 'rm <id>', 'remove a link; it ends at once', 'share rm 3f9c2ab1d0'),
    async () => (await shares()).shareRemove,
  )
  const quota = group('quota', 'how large folders may become', 'quota ls')
  const quotas = async () => await import('../namespace/quotas.js')
  act(
    leaf(quota, 'ls', 'list the folders with a quota, and what they use of it', 'quota ls'),
    async () => (await quotas()).quotaList,
  )
  act(
    leaf(
      quota,
      'set <path> <size>',
      'refuse new files when the folder has this size, with everything below it',
      'quota set /photos 100GiB',
    ).addOption(versionOption('<path>')),
    async () => (await quotas()).quotaSet,
  )
  act(
    leaf(quota, 'rm <path>', 'let a folder grow without a limit', 'quota rm /photos').addOption(
      versionOption('<path>'),
    ),
    async () => (await quotas()).quotaRemove,
  )
  act(
    leaf(
      quota,
      'cancel-uploads <path>',
      'end the unfinished uploads that count for a quota',
      'quota cancel-uploads /photos',
    ),
    async () => (await quotas()).quotaCancelUploads,
  )
  act(
    leaf(
      program,
      'audit',
      'show who has changed rights and members, and what else this node has done or refused',
      'audit --user mira --since 7d',
    )
      .option(
        '-n, --count <count>',
        'show so many, the newest',
        wholeNumber('--count', 1, 1000),
        50,
      )
      .option('--since <time>', 'a time, or how long ago: 2026-12-22, "2026-12-22 09:00", 7d')
      .option(
        '--user <name>',
        'only what this person did, or a program with a token of this person',
      )
      .option('--path <path>', 'only changes of this file or folder, and of what is below it')
      .option('--refused', 'only refused attempts'),
    async () => (await import('../access/audit.js')).audit,
  )
}
