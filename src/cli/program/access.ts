/** Defines the `user`, `token`, `share`, `quota` and `audit` commands. */
import { Option } from 'commander'
import { LINK_DAYS } from '../../base/index.js'
import { durationArgument, sizeArgument, versionOption, wholeNumber } from '../options.js'
import type { Build } from './build.js'

const ROLES = ['reader', 'writer', 'admin']

/** Option parser that collects the values of a repeatable option into an array. */
export const repeated = (value: string, previous: string[] = []) => [...previous, value]

/** Returns the option that shows a new token, device or S3 key the past of its folders. */
export const showPastOfPath = () =>
  new Option(
    '--show-past',
    'with --path, also show the versions, trash and history from before now',
  )

/** Registers the access control commands: `user`, `token`, `share`, `quota` and `audit`. */
export function addAccessCommands({ program, act, leaf, group }: Build): void {
  const user = group('user', 'manage the users of the drive', 'user ls')
  const users = async () => await import('../access/users.js')
  const role = () =>
    new Option(
      '--role <role>',
      'reader: can read files; writer: can also change them; admin: can also manage users and machines',
    ).choices(ROLES)
  const readPath = (text = 'a folder that the user can read but not change; may be repeated') =>
    new Option('--read-path <path>', text).argParser((value, previous: string[] | false) =>
      repeated(value, previous || []),
    )
  const displayName = () =>
    new Option('--display-name <name>', 'the name that other people see, for example Zoë')
  const allowLinks = () =>
    new Option('--allow-links', 'let the user create links to folders that they can only read')
  const showPast = () =>
    new Option(
      '--show-past',
      'also show the versions, trash and history from before the user had access, in the folders that this command names, or else in all of theirs',
    )
  const userQuota = () =>
    new Option(
      '--quota <size>',
      "maximum total size of the files in the user's writable folder; 0 means no limit",
    ).argParser(sizeArgument('--quota'))
  act(
    leaf(user, 'ls', 'list the users with their roles, folders and quotas', 'user ls'),
    async () => (await users()).userList,
  )
  act(
    leaf(
      user,
      'add <name>',
      'create a user and print a generated password for the web app',
      'user add mira --read-path /photos',
    )
      .addOption(role().default('writer'))
      .option(
        '--path <path>',
        'a folder that the user can access; may be repeated; / is the whole drive (default: /NAME, or / for an admin)',
        repeated,
      )
      .addOption(readPath())
      .addOption(showPast())
      .addOption(displayName())
      .addOption(allowLinks())
      .addOption(userQuota())
      .option('--password-stdin', 'read the password from stdin'),
    async () => (await users()).userAdd,
  )
  act(
    leaf(
      user,
      'set <name>',
      "change a user's role, folders, name, quota or password",
      'user set mira --add-read-path /photos',
    )
      .addOption(role())
      .option(
        '--path <path>',
        'replace the writable folders; may be repeated; / is the whole drive',
        repeated,
      )
      .addOption(readPath('replace the read-only folders; may be repeated'))
      .option('--add-path <path>', 'add a writable folder, and keep the others', repeated)
      .option('--add-read-path <path>', 'add a read-only folder, and keep the others', repeated)
      .option('--remove-path <path>', 'remove a folder, and keep the others', repeated)
      .option(
        '--no-read-path',
        'clear the read-only folders; if they are inside a writable folder, they become writable',
      )
      .addOption(showPast().conflicts('hidePast'))
      .option('--hide-past', 'hide that past again, which is the default for a new folder')
      .addOption(displayName())
      .addOption(allowLinks())
      .option('--no-allow-links', 'take that back; existing links keep working')
      .addOption(userQuota())
      .option(
        '--new-password',
        "generate and print a new password, and revoke the user's logins and other credentials",
      )
      .option('--password-stdin', 'read the new password from stdin')
      .option('--keep-tokens', 'keep tokens, devices, links and S3 keys despite a new password')
      .addOption(
        new Option('--end-tokens', 'revoke them without changing the password').conflicts(
          'keepTokens',
        ),
      )
      .option('--force', "don't ask before giving the user more access"),
    async () => (await users()).userSet,
  )
  act(
    leaf(
      user,
      'rm <name>',
      'remove a user and immediately revoke their sessions and tokens',
      'user rm mira',
    ),
    async () => (await users()).userRemove,
  )
  const token = group('token', 'manage access tokens for programs', 'token ls')
  const tokens = async () => await import('../access/tokens.js')
  act(
    leaf(token, 'ls', 'list the tokens and their permissions', 'token ls'),
    async () => (await tokens()).tokenList,
  )
  act(
    leaf(
      token,
      'create [label]',
      'create and print a token that lets a program use files',
      'token create backup --path /backup --ttl 90d',
    )
      .option(
        '--path <path>',
        'limit access to this folder; may be repeated; / is the whole drive, which is the default until there are other users',
        repeated,
      )
      .option('--read-only', 'allow only read access')
      .addOption(showPastOfPath())
      .addOption(
        new Option(
          '--admin',
          'allow everything, including publishing and managing users and machines',
        ).conflicts(['path', 'readOnly', 'metrics']),
      )
      .addOption(new Option('--metrics', 'allow only reading /metrics').conflicts('path'))
      .option(
        '--ttl <duration>',
        'expire the token after this duration',
        durationArgument('--ttl'),
      ),
    async () => (await tokens()).tokenCreate,
  )
  act(
    leaf(token, 'rm <id>', 'revoke a token immediately', 'token rm 3f9c2ab1d0'),
    async () => (await tokens()).tokenRemove,
  )
  const shares = async () => await import('../access/shares.js')
  const maxSize = () =>
    new Option(
      '--max-size <size>',
      'maximum total size that guests can upload; 0 means no limit (default: 1GB)',
    ).argParser(sizeArgument('--max-size'))
  const maxFiles = () =>
    new Option(
      '--max-files <number>',
      'maximum number of files that guests can upload; 0 means no limit (default: 1000)',
    ).argParser(wholeNumber('--max-files', 0, 1e9))
  const share = leaf(
    program,
    'share [path]',
    'create a link that lets guests view a file or folder, or upload files',
    'share /photos --ttl 7d',
  )
    .option('--upload', "let guests upload files without seeing the folder's contents")
    .addOption(maxSize())
    .addOption(maxFiles())
    .option('--new-password', 'protect the link with a generated password, and print it')
    .option(
      '--ttl <duration>',
      `expire the link after this duration, or "never" (default: ${LINK_DAYS}d)`,
      (text) => (text === 'never' ? 0 : durationArgument('--ttl')(text)),
    )
  act(share, async () => (await shares()).share)
  act(leaf(share, 'ls', 'list the links', 'share ls'), async () => (await shares()).shareList)
  act(
    leaf(
      share,
      'set <id>',
      'change the upload limits of a link',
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
    leaf(share, 'rm <id>', 'revoke a link immediately', 'share rm 3f9c2ab1d0'),
    async () => (await shares()).shareRemove,
  )
  const quota = group('quota', 'limit the size of folders', 'quota ls')
  const quotas = async () => await import('../namespace/quotas.js')
  act(
    leaf(quota, 'ls', 'list the folders that have a quota, and their usage', 'quota ls'),
    async () => (await quotas()).quotaList,
  )
  act(
    leaf(
      quota,
      'set <path> <size>',
      'limit the total size of a folder, including its subfolders',
      'quota set /photos 100GiB',
    ).addOption(versionOption('<path>')),
    async () => (await quotas()).quotaSet,
  )
  act(
    leaf(quota, 'rm <path>', "remove a folder's quota", 'quota rm /photos').addOption(
      versionOption('<path>'),
    ),
    async () => (await quotas()).quotaRemove,
  )
  act(
    leaf(
      quota,
      'cancel-uploads <path>',
      'cancel the unfinished uploads that count towards a quota',
      'quota cancel-uploads /photos',
    ),
    async () => (await quotas()).quotaCancelUploads,
  )
  act(
    leaf(
      program,
      'audit',
      'show the audit log: changes to permissions and members, and other requests that this node handled or denied',
      'audit --user mira --since 7d',
    )
      .option(
        '-n, --count <count>',
        'number of most recent entries to show',
        wholeNumber('--count', 1, 1000),
        50,
      )
      .option(
        '--since <time>',
        'show only entries since this time: 2026-12-22, "2026-12-22 09:00", 7d',
      )
      .option('--user <name>', 'show only actions by this user or their tokens')
      .option('--path <path>', 'show only changes to this file or folder and anything below it')
      .option('--refused', 'show only denied requests'),
    async () => (await import('../access/audit.js')).audit,
  )
}
