/**
 * The `connect` command, which prints a configuration that lets another program access the drive.
 */
import { DpsError, shellWord, toDpsError } from '../../base/index.js'
import { requireCurrentNode } from '../../client/index.js'
import { withoutTrailingSlash } from '../access/folders.js'
import { HOW_TO_LET_OTHERS_IN, reachableUrl } from '../access/shares.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { clusterPath } from '../api/target.js'
import { newDavPassword } from '../device/web-access.js'
import { usageError } from '../output/errors.js'
import { createKey } from './s3-keys.js'

interface Recipe<Access> {
  /** Returns the configuration text that the command prints. */
  config(access: Access): string
  /** Instructions for making the program trust the cluster's certificate, saved as `ca.crt`. */
  trust: string
  /** The only bucket that the program needs, unless the user chooses another place. */
  path?: string
}

interface S3Access {
  id: string
  secret: string
  endpoint: string
  region: string
  /**
   * The bucket and folder that the key is restricted to, such as `photos/2026`. Empty if the key is
   * unrestricted.
   */
  prefix: string
  readOnly: boolean
}

const S3_PROGRAMS: Record<string, Recipe<S3Access>> = {
  aws: {
    config: (access) => `${assignments(variablesOf(access))}
# then, for example: aws s3 ls${access.prefix && ` ${shellWord(`s3://${access.prefix}/`)}`}`,
    trust: 'set AWS_CA_BUNDLE to its path',
  },

  rclone: {
    // rclone tries to create the bucket before writing, which a key that is restricted to a
    // subfolder isn't allowed to do.
    config: ({
      id,
      secret,
      endpoint,
      region,
      prefix,
    }) => `# add this to the file shown by "rclone config file"
[dps]
type = s3
provider = Other
access_key_id = ${id}
secret_access_key = ${secret}
endpoint = ${endpoint}
region = ${region}
force_path_style = true${prefix.includes('/') ? '\nno_check_bucket = true' : ''}
# then, for example: rclone lsd ${shellWord(`dps:${prefix}`)}`,
    trust: 'run rclone with --ca-cert ca.crt',
  },

  restic: {
    config(access) {
      const RESTIC_REPOSITORY = `s3:${access.endpoint}/${access.prefix || 'backups'}`
      return `${assignments({ ...variablesOf(access), RESTIC_REPOSITORY })}
# then, for example: restic ${access.readOnly ? '--no-lock snapshots' : 'init'}`
    },
    trust: 'run restic with --cacert ca.crt',
    path: '/backups',
  },
}

function variablesOf({ id, secret, endpoint, region }: S3Access): Record<string, string> {
  return {
    AWS_ACCESS_KEY_ID: id,
    AWS_SECRET_ACCESS_KEY: secret,
    AWS_ENDPOINT_URL: endpoint,
    // Set both variables, because each AWS SDK may read only one of them.
    AWS_REGION: region,
    AWS_DEFAULT_REGION: region,
  }
}

/**
 * Returns shell commands that set environment variables, for PowerShell on Windows and for a POSIX
 * shell elsewhere.
 */
function assignments(variables: Record<string, string>): string {
  const lineOf = ([name, value]: [string, string]) =>
    process.platform === 'win32'
      ? `$env:${name} = '${value.replaceAll("'", "''")}'`
      : `export ${name}=${shellWord(value)}`
  return Object.entries(variables).map(lineOf).join('\n')
}

interface DavAccess {
  /** The WebDAV URL, with a trailing slash. */
  address: string
  token: string
}

/** The user name for WebDAV logins. The node accepts any name when the password is a token. */
const USER = 'dps'

const DAV_PROGRAMS: Record<string, Recipe<DavAccess> & { needsTls?: boolean }> = {
  finder: {
    config: ({ address, token }) => `# in Finder, choose Go > Connect to Server
Address   ${address}
Name      ${USER}
Password  ${token}`,
    trust: 'open it in Keychain Access, and choose "Always Trust"',
  },

  explorer: {
    config: ({ address, token }) => `net use * "${address.slice(0, -1)}" /user:${USER} ${token}`,
    trust: 'run: certutil -user -addstore Root ca.crt',
    needsTls: true,
  },

  davfs2: {
    config: ({ address, token }) => `# add this line to /etc/davfs2/secrets
${address} ${USER} ${token}
# then, for example: mount -t davfs ${shellWord(address)} /mnt`,
    trust: 'set trust_ca_cert to its path in /etc/davfs2/davfs2.conf',
  },
}

const BASIC_WITHOUT_TLS = String.raw`Explorer sends passwords without TLS only if BasicAuthLevel is 2 in the registry key HKLM\SYSTEM\CurrentControlSet\Services\WebClient\Parameters, which applies to all servers; restart the WebClient service after changing it`

interface ConnectOptions {
  path?: string
  readOnly?: boolean
  showPast?: boolean
}

/**
 * Runs `connect`: creates an S3 key or a WebDAV token for the given program, and prints a
 * ready-to-use configuration. On a device, it offers only WebDAV, at the device's own listener.
 */
export const connect: CliCommand = async (context, [given], options) => {
  const program = String(given)
  const [s3, dav] = [S3_PROGRAMS, DAV_PROGRAMS].map((all) => Object.hasOwn(all, program))
  if (context.isDevice && !dav) {
    throw usageError(
      `a device offers only WebDAV, and has no configuration for '${program}'; supported programs: ${Object.keys(DAV_PROGRAMS).join(', ')}`,
      "for S3, run this command on one of the drive's machines; any WebDAV program can use the address and password from: dps-node connect finder",
    )
  }
  if (!s3 && !dav) {
    const names = Object.keys({ ...S3_PROGRAMS, ...DAV_PROGRAMS }).join(', ')
    throw usageError(`no configuration for '${program}'; supported programs: ${names}`)
  }
  const { config, trust, remove } = await (s3 ? connectS3 : connectDav)(context, program, options)
  if (context.json) context.value({ program, config })
  else context.line(config)
  if (trust !== undefined) {
    const url = await reachableUrl(context)
    context.note(`note: first save the cluster's certificate from ${url}/ca.crt, and ${trust}`)
  }
  context.note(`note: to revoke this access, ${remove}`)
}

interface Connected {
  config: string
  /**
   * Instructions for trusting the cluster's certificate, or undefined if the program doesn't need
   * it.
   */
  trust: string | undefined
  /** Says how to revoke the access. */
  remove: string
}

async function connectS3(
  context: CommandContext,
  program: string,
  options: ConnectOptions,
): Promise<Connected> {
  const { config, trust, path: usual } = S3_PROGRAMS[program]!
  const { path = usual, readOnly = false, showPast = false } = options
  const key = await createKey(context, { path, readOnly, showPast }).catch((cause) => {
    const { code, message, reason } = toDpsError(cause)
    if (options.path !== undefined || reason !== 'OLDER_MEMBERS') throw cause
    const words = `${program}${readOnly ? ' --read-only' : ''}`
    const hint = `update the members that cluster status lists; until then, let the key see earlier versions in ${path}: dps-node connect ${words} --show-past`
    throw new DpsError(code, message, { cause, reason, hint })
  })
  const prefix = withoutTrailingSlash(path ?? '/').replace(/^(s3:\/)?\//, '')
  return {
    config: config({ ...key, prefix, readOnly }),
    trust: key.needsCa ? trust : undefined,
    remove: `run: dps-node s3 key rm ${key.id}`,
  }
}

async function connectDav(
  context: CommandContext,
  program: string,
  { path, readOnly = false, showPast = false }: ConnectOptions,
): Promise<Connected> {
  const { config, trust, needsTls } = DAV_PROGRAMS[program]!
  const folder = withoutTrailingSlash(clusterPath(path ?? '/'))
  if (folder.startsWith('s3:')) throw usageError('WebDAV can access folders, but not S3 buckets')
  const below = folder === '/' ? '' : folder.split('/').map(encodeURIComponent).join('/')
  if (context.isDevice) {
    const { origin, id, password } = await newDavPassword(
      context,
      folder === '/' ? undefined : folder,
      { readOnly, showPast },
    )
    context.note('note: this address works on this computer while dps-node is running')
    if (needsTls) context.note(`note: ${BASIC_WITHOUT_TLS}`)
    const access = { address: `${origin}/dav${below}/`, token: password }
    return { config: config(access), trust: undefined, remove: `run: dps-node token rm ${id}` }
  }
  const { client, url: ownUrl } = await context.running()
  const { signal } = context
  const paths = path === undefined ? [] : [folder]
  const request = { label: 'WebDAV', paths, readOnly, showPast, role: 'writer' as const }
  await requireCurrentNode(client, { signal: context.signal })
  const { secret, token, url, ca } = await client.access.createToken(request, { signal })
  const origin = url || ownUrl
  if (needsTls && !origin.startsWith('https:')) {
    await client.access.removeToken({ id: token!.id }, { signal })
    throw new DpsError(
      'FAILED_PRECONDITION',
      'Explorer sends passwords only over TLS, and the node uses TLS only when it is open to other machines',
      { hint: HOW_TO_LET_OTHERS_IN },
    )
  }
  return {
    config: config({ address: `${origin}/dav${below}/`, token: secret }),
    trust: ca === '' ? undefined : trust,
    remove: `run: dps-node token rm ${token!.id}`,
  }
}
