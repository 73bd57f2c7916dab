// @module-tag full
/** Programs of other projects use the files of a node, by S3 and by WebDAV. */
import { execFile, spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import {
  chmodSync,
  copyFileSync,
  mkdirSync,
  readFileSync,
  renameSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { beforeAll, describe, expect, test } from 'vitest'
import { noMountReason } from '../support/mounts.js'
import { runCli, spawnNode, type TestNode } from '../support/processes.js'
import { hasProgram as has, pythonWithBoto as python } from '../support/programs.js'
import { cleanUp, tempDir } from '../support/temp.js'

const run = promisify(execFile)
const canMount = (command: string) => noMountReason === undefined && has(command)

let node: TestNode
/** The certificate authority of the node, for programs that use TLS. */
let ca: string
beforeAll(async () => {
  // On this address, the node also answers by TLS.
  node = await spawnNode({ flags: ['--api', '0.0.0.0:0'] })
  ca = join(tempDir(), 'ca.crt')
  const { port } = new URL(node.api)
  const { stdout } = await run('curl', ['-sSk', '--fail', `https://127.0.0.1:${port}/ca.crt`])
  writeFileSync(ca, stdout)
})

const SCHEMES = ['http', 'https'] as const
type Scheme = (typeof SCHEMES)[number]

/** The variables that `connect` prints, for the node's address with this scheme. */
async function variablesFor(program: string, scheme: Scheme): Promise<Record<string, string>> {
  const { stdout } = await node.ok(['connect', program])
  const variables = [...stdout.matchAll(/^export (\w+)=(.*)$/gm)].map(([, name, value]) => [
    name,
    value!.replace('http:', `${scheme}:`),
  ])
  return Object.fromEntries(variables)
}

function programWith(command: string, variables: Record<string, string>) {
  // rclone 1.60 fails if this is set.
  const { AWS_CA_BUNDLE: _, ...inherited } = process.env
  const options = { env: { ...inherited, ...variables }, maxBuffer: 64 * 1024 * 1024 }
  return async (...args: string[]) => (await run(command, args, options)).stdout
}

function someFiles(): string {
  const folder = tempDir()
  mkdirSync(join(folder, 'a/b'), { recursive: true })
  writeFileSync(join(folder, 'empty'), '')
  writeFileSync(join(folder, 'a/größe & <ü>.txt'), 'text')
  writeFileSync(join(folder, 'a.b'), randomBytes(100_000))
  writeFileSync(join(folder, 'a/b/large'), randomBytes(6 * 1024 * 1024))
  utimesSync(join(folder, 'a.b'), 1e9, 1e9)
  return folder
}

describe.each(SCHEMES)('over %s', (scheme) => {
  test.skipIf(!has('aws'))('aws-cli stores, lists, reads and removes objects', async () => {
    const variables = await variablesFor('aws', scheme)
    const aws = programWith('aws', { ...variables, AWS_CA_BUNDLE: ca })
    const folder = someFiles()
    const bucket = `photos-${scheme}`
    await aws('s3', 'mb', `s3://${bucket}`)
    await aws('s3', 'sync', folder, `s3://${bucket}`)
    expect(await aws('s3', 'ls', '--recursive', `s3://${bucket}`)).toMatch(
      /a\.b\n.* a\/b\/large\n.* a\/größe & <ü>\.txt\n.* empty\n$/,
    )
    const back = tempDir()
    await aws('s3', 'sync', `s3://${bucket}`, back)
    const large = readFileSync(join(folder, 'a/b/large'))
    expect(readFileSync(join(back, 'a/b/large')).equals(large)).toBe(true)
    const put = ['s3api', 'put-object', '--bucket', bucket, '--key', 'lock']
    const races = Array.from({ length: 3 }, () => aws(...put, '--if-none-match', '*'))
    const won = (await Promise.allSettled(races)).filter(({ status }) => status === 'fulfilled')
    expect(won).toHaveLength(1)
    await aws('s3', 'rb', '--force', `s3://${bucket}`)
  })

  test.skipIf(python === undefined)(
    'boto3 uses multipart uploads, checksums, versions and presigned URLs',
    async () => {
      const variables = await variablesFor('aws', scheme)
      const boto = programWith(python!, { ...variables, AWS_CA_BUNDLE: ca, SSL_CERT_FILE: ca })
      await boto(join(import.meta.dirname, '../clients/stories/boto3_story.py'), `boto-${scheme}`)
    },
  )

  test.skipIf(!has('rclone'))(
    'files synchronised by rclone match their source',
    async () => {
      const { stdout } = await node.ok(['connect', 'rclone'])
      const config = join(tempDir(), 'rclone.conf')
      writeFileSync(config, stdout.replace('http:', `${scheme}:`))
      const rclone = programWith('rclone', { RCLONE_CONFIG: config, RCLONE_CA_CERT: ca })
      const folder = someFiles()
      const more = Number(process.env.DPS_TEST_RCLONE_FILES ?? (scheme === 'https' ? 300 : 10))
      for (let n = 0; n < more; n++) writeFileSync(join(folder, `a/b/${n}`), `file ${n}`)
      const bucket = `dps:backup-${scheme}/sub`
      await rclone('sync', '--transfers', '16', folder, bucket)
      await rclone('check', '--download', '--checkers', '16', folder, bucket)
      const times = async (at: string) =>
        (await rclone('lsf', '--files-only', '--format', 'pt', at)).split('\n').sort()
      expect(await times(bucket)).toEqual(await times(folder))
    },
    600_000,
  )

  test.skipIf(!has('restic'))('restic backs up, checks, prunes and restores', async () => {
    const variables = await variablesFor('restic', scheme)
    const restic = async (...args: string[]) => program('--cacert', ca, ...args)
    const program = programWith('restic', {
      ...variables,
      RESTIC_REPOSITORY: `${variables.RESTIC_REPOSITORY}/${scheme}`,
      RESTIC_PASSWORD: 'secret',
      RESTIC_CACHE_DIR: tempDir(),
    })
    const folder = someFiles()
    await restic('init')
    await restic('backup', folder)
    writeFileSync(join(folder, 'empty'), 'no longer')
    await restic('backup', folder)
    await restic('forget', '--keep-last', '1', '--prune')
    await restic('check', '--read-data')
    const back = tempDir()
    await restic('restore', 'latest', '--target', back)
    expect(readFileSync(join(back, folder, 'empty'), 'utf8')).toBe('no longer')
  })

  const s3cmdFor = async () => {
    const variables = await variablesFor('aws', scheme)
    const { host } = new URL(variables.AWS_ENDPOINT_URL!)
    const flags = [`--host=${host}`, `--host-bucket=${host}`, '--no-progress', '--config=/dev/null']
    const s3cmd = programWith('s3cmd', variables)
    const tls = scheme === 'https' ? `--ca-certs=${ca}` : '--no-ssl'
    return (...args: string[]) => s3cmd(...flags, tls, ...args)
  }

  test.skipIf(!has('s3cmd'))('s3cmd stores a multipart object and reads it back', async () => {
    const s3cmd = await s3cmdFor()
    const folder = someFiles()
    const bucket = `s3://cmd-${scheme}`
    await s3cmd('mb', bucket)
    const large = join(folder, 'a/b/large')
    await s3cmd('put', '--multipart-chunk-size-mb=5', large, `${bucket}/größe`)
    expect(await s3cmd('ls', bucket)).toContain(`${bucket}/größe`)
    await s3cmd('get', `${bucket}/größe`, join(folder, 'back'))
    expect(readFileSync(join(folder, 'back')).equals(readFileSync(large))).toBe(true)
    await s3cmd('rb', '--recursive', bucket)
  })

  test.skipIf(!has('s3cmd') || !canMount('s3fs'))('s3fs mounts a bucket as a folder', async () => {
    const bucket = `mounted-${scheme}`
    await (await s3cmdFor())('mb', `s3://${bucket}`)
    const variables = await variablesFor('aws', scheme)
    const { AWS_ACCESS_KEY_ID: id, AWS_SECRET_ACCESS_KEY: secret } = variables
    const passwords = join(tempDir(), 'passwords')
    writeFileSync(passwords, `${id}:${secret}`, { mode: 0o600 })
    const mounted = tempDir()
    const url = variables.AWS_ENDPOINT_URL
    const options = [`passwd_file=${passwords}`, `url=${url}`, 'use_path_request_style']
    const s3fs = programWith('s3fs', { CURL_CA_BUNDLE: ca })
    await s3fs(bucket, mounted, ...options.flatMap((each) => ['-o', each]))
    cleanUp(() => void spawnSync('umount', ['-l', mounted]))
    const folder = someFiles()
    await run('cp', ['-r', folder, join(mounted, 'copy')])
    renameSync(join(mounted, 'copy/a'), join(mounted, 'moved'))
    await run('diff', ['-r', join(folder, 'a'), join(mounted, 'moved')])
  })
})

test.skipIf(!canMount('mount.davfs')).for(SCHEMES)(
  'davfs2 mounts the cluster over %s',
  async (scheme) => {
    const [address, name, password] = await davAccess(scheme)
    const folder = tempDir()
    const mounted = join(folder, 'mounted')
    mkdirSync(mounted)
    const trusted = join(folder, 'ca.crt')
    copyFileSync(ca, trusted)
    // The program gives up its rights as root, and must still read this folder.
    chmodSync(folder, 0o755)
    const secrets = join(folder, 'secrets')
    writeFileSync(secrets, `${address} ${name} ${password}\n`, { mode: 0o600 })
    const config = join(folder, 'config')
    const lines = [`secrets ${secrets}`, `trust_ca_cert ${trusted}`, 'delay_upload 0']
    writeFileSync(config, lines.join('\n'))
    await run('mount.davfs', ['-o', `conf=${config}`, address, mounted])
    cleanUp(() => void spawnSync('umount', [mounted]))
    const files = someFiles()
    await run('cp', ['-r', files, join(mounted, `davfs-${scheme}`)])
    // Waits until everything is uploaded.
    await run('umount', [mounted])
    const back = join(tempDir(), 'back')
    await node.ok(['get', `/davfs-${scheme}`, '-o', back])
    await run('diff', ['-r', files, back])
  },
)

/** The address and the login that `connect` prints, for this machine. */
async function davAccess(
  scheme: Scheme = 'http',
): Promise<[address: string, name: string, password: string]> {
  const { stdout } = await node.ok(['connect', 'davfs2'])
  const [, address = '', name = '', password = ''] = /^(http\S+) (\S+) (\S+)$/m.exec(stdout) ?? []
  return [address.replace(/.*(?=:\d)/, `${scheme}://127.0.0.1`), name, password]
}

test('connect explorer: prints a TLS address and how to trust it', async () => {
  const { stdout, stderr } = await node.ok(['connect', 'explorer'])
  expect(stdout).toMatch(/^net use \* "https:\/\/[^/]+\/dav" \/user:dps dps_/)
  expect(stderr).toContain(`${node.api}/ca.crt, and run: certutil`)
})

test('connect on another machine: prints the address at which that machine can reach the node', async () => {
  const { url, ca } = JSON.parse((await node.ok(['token', 'create', '--json'])).stdout)
  const env = { DPS_NODE: url, DPS_CA: ca, DPS_TOKEN: node.token }
  const { stdout, stderr } = await runCli(['connect', 'aws'], { env })
  expect(stdout, stderr).toContain(`AWS_ENDPOINT_URL=${url}\n`)
  expect(stderr).toContain('AWS_CA_BUNDLE')
})

test('a WebDAV client can change files, and nothing else', async () => {
  const [, , password] = await davAccess()
  const { stdout } = await node.ok(['token', 'ls', '--json'])
  const tokens = stdout
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line))
  const token = tokens.find(({ id }) => password.startsWith(`dps_${id}_`))
  expect(token).toMatchObject({ role: 'writer', paths: ['/'] })
})

test.skipIf(!has('litmus'))('WebDAV passes the litmus compliance suite', async () => {
  const options = { cwd: tempDir(), maxBuffer: 16 * 1024 * 1024 }
  // With `-k`, it continues after a failure. Its exit code is then that of the last group.
  const { stdout } = await run('litmus', ['-k', ...(await davAccess())], options)
  expect(stdout.match(/^.*(FAIL|WARNING).*$/gm)).toBeNull()
  const passed = [...stdout.matchAll(/: (\d+) passed, 0 failed/g)].map(([, count]) => Number(count))
  expect(passed.reduce((sum, count) => sum + count, 0)).toBeGreaterThan(95)
})

test.skipIf(!has('rclone'))('rclone synchronises a folder over WebDAV', async () => {
  const [url, user, password] = await davAccess()
  const { stdout: pass } = await run('rclone', ['obscure', password])
  const config = join(tempDir(), 'rclone.conf')
  const lines = { type: 'webdav', vendor: 'owncloud', url, user, pass: pass.trim() }
  const text = Object.entries(lines).map(([name, value]) => `${name} = ${value}\n`)
  writeFileSync(config, `[dav]\n${text.join('')}`)
  const rclone = programWith('rclone', { RCLONE_CONFIG: config, RCLONE_CA_CERT: ca })
  const folder = someFiles()
  await rclone('sync', folder, 'dav:synced/sub')
  await rclone('check', '--download', folder, 'dav:synced/sub')
  await rclone('move', 'dav:synced/sub/a', 'dav:moved')
  const times = async (at: string) =>
    (await rclone('lsf', '-R', '--files-only', '--format', 'pt', at)).split('\n').sort()
  expect(await times('dav:moved')).toEqual(await times(join(folder, 'a')))
})

test.skipIf(!has('cadaver') || !has('script')).for(SCHEMES)(
  'cadaver locks, changes and moves files over %s',
  async (scheme) => {
    const [address, name, password] = await davAccess(scheme)
    const home = tempDir()
    const { hostname } = new URL(address)
    writeFileSync(join(home, '.netrc'), `machine ${hostname} login ${name} password ${password}\n`)
    writeFileSync(join(home, 'one'), 'one')
    const folder = [`mkcol docs-${scheme}`, `cd docs-${scheme}`]
    const commands = [
      ...folder,
      'put one',
      'lock one',
      'move one two',
      'ls',
      'get two back',
      'quit',
    ]
    writeFileSync(join(home, '.cadaverrc'), `${[`open ${address}`, ...commands].join('\n')}\n`)
    // cadaver can't be given a certificate authority. It asks whether to trust the node, but only
    // on a terminal.
    const options = { cwd: home, env: { ...process.env, HOME: home } }
    const running = run('script', ['-qec', 'cadaver', '/dev/null'], options)
    running.child.stdin?.write('y\nquit\n')
    expect((await running).stdout).not.toContain('failed')
    expect(readFileSync(join(home, 'back'), 'utf8')).toBe('one')
  },
)
