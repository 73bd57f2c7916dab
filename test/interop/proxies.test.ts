// @module-tag full
/**
 * The recipes for nginx and Caddy in `docs/how-to/remote-access.md`, with clients on another host.
 * Needs root on Linux.
 */
import { execFile, spawn, spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { chromium } from 'playwright-core'
import { beforeAll, describe, expect, test } from 'vitest'
import { canMakeHosts, Hosts } from '../support/hosts.js'
import { BIN, ROOT, spawnNode, type TestNode } from '../support/processes.js'
import { hasProgram, pythonWithBoto } from '../support/programs.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { freePort } from '../support/test-cluster.js'
import { CHROMIUM, closeBrowser, hasBrowser, openDrive, requestFile, row } from '../web/browser.js'

const NAME = 'drive.example.org'
const PUBLIC = `https://${NAME}`
const PASSWORD = 'the password of ann'
const [SERVER, CLIENT] = [0, 1]

const page = readFileSync(join(ROOT, 'docs/how-to/remote-access.md'), 'utf8')
const recipe = (language: string) => page.split(`\`\`\`${language}\n`)[1]!.split('```')[0]!

/** Writes a configuration with this server block into a folder, and returns the command. */
function nginxWith(server: string, folder: string): string[] {
  const paths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
    (name) => `${name}_temp_path ${folder}/${name};`,
  )
  const main = `daemon off; master_process off; pid ${folder}/pid; events {}`
  const text = `${main} http { access_log off; ${paths.join(' ')}\n${server}}`
  writeFileSync(join(folder, 'nginx.conf'), text)
  return ['nginx', '-e', 'stderr', '-c', join(folder, 'nginx.conf')]
}

/**
 * Each writes its configuration into a folder that has the certificate, and returns its command.
 */
const PROXIES: Record<string, (folder: string) => string[]> = {
  nginx: (folder) => nginxWith(recipe('nginx').replaceAll('/etc/ssl', folder), folder),
  caddy: (folder) => {
    const tls = `{\ntls ${folder}/drive.pem ${folder}/drive.key\n`
    const text = `{\nadmin off\n}\n${recipe('caddyfile').replace('{\n', tls)}`
    writeFileSync(join(folder, 'Caddyfile'), text)
    return ['caddy', 'run', '--config', join(folder, 'Caddyfile')]
  },
}

const BOTO = `
import boto3, gzip, os
s3 = boto3.client('s3', endpoint_url=os.environ['AWS_ENDPOINT_URL'])
s3.create_bucket(Bucket='boto')
at = dict(Bucket='boto', Key='a//b c+ü%2F')
body = gzip.compress(os.urandom(3_000_000))
s3.put_object(**at, Body=body, ContentEncoding='gzip', Metadata={'with_underscore': 'yes'})
found = s3.get_object(**at)
assert found['Body'].read() == body
assert [name.lower() for name in found['Metadata']] == ['with_underscore']
assert [each['Key'] for each in s3.list_objects_v2(Bucket='boto')['Contents']] == [at['Key']]
s3.put_object(Bucket='boto', Key='packed', Body=gzip.compress(b'text'), ContentEncoding='gzip')
print(s3.generate_presigned_url('get_object', dict(Bucket='boto', Key='packed')))
at['UploadId'] = s3.create_multipart_upload(**at)['UploadId']
part = dict(PartNumber=1, ETag=s3.upload_part(**at, PartNumber=1, Body=b'part')['ETag'])
print(s3.complete_multipart_upload(**at, MultipartUpload={'Parts': [part]})['Location'])
s3.delete_object(Bucket='boto', Key=at['Key'])
`

const canRun = canMakeHosts() && hasProgram('openssl')

for (const [proxy, configure] of Object.entries(PROXIES)) {
  describe.skipIf(!canRun || !hasProgram(proxy))(`behind ${proxy}`, () => {
    let hosts: Hosts
    let node: TestNode
    let folder: string
    let env: Record<string, string>
    /**
     * The words with which a command on the client's host begins. There the public name is known.
     */
    let onClient: string[]
    const run = async (...command: string[]) => {
      const [first, ...rest] = [...onClient, ...command]
      return (await promisify(execFile)(first!, rest, { env, encoding: 'latin1' })).stdout
    }
    const status = (...args: string[]) =>
      run('curl', '-s', '-o', '/dev/null', '-w', '%{http_code}', ...args)

    beforeAll(async () => {
      hosts = new Hosts(2, cleanUp)
      folder = tempDir()
      const [certificate, key] = [join(folder, 'drive.pem'), join(folder, 'drive.key')]
      const create = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=${NAME} -addext subjectAltName=DNS:${NAME}`
      spawnSync('openssl', [...create.split(' '), '-out', certificate, '-keyout', key])
      writeFileSync(join(folder, 'hosts'), `${hosts.address(SERVER)} ${NAME}\n`)
      const bind = `mount --bind ${folder}/hosts /etc/hosts && exec "$@"`
      onClient = [...hosts.prefix(CLIENT), 'unshare', '--mount', 'sh', '-c', bind, 'sh']

      const settings = [...recipe('sh').matchAll(/config set api\.(\w+) (.*)/g)].map(
        ([, name, value]) => [`DPS_API_${name!.toUpperCase()}`, value],
      )
      node = await spawnNode({
        prefix: hosts.prefix(SERVER),
        flags: ['--api', '127.0.0.1:4180'],
        env: Object.fromEntries(settings),
      })
      env = { PATH: process.env.PATH!, HOME: folder, RESTIC_PASSWORD: 'secret' }
      for (const name of [
        'CURL_CA_BUNDLE',
        'AWS_CA_BUNDLE',
        'SSL_CERT_FILE',
        'NODE_EXTRA_CA_CERTS',
      ]) {
        env[name] = certificate
      }
      const [first, ...rest] = [...hosts.prefix(SERVER), ...configure(folder)]
      const child = spawn(first!, rest, { env, stdio: ['ignore', 'ignore', 'pipe'] })
      let log = ''
      child.stderr.on('data', (text) => (log += text))
      const ended = once(child, 'exit')
      cleanUp(async () => void (child.kill('SIGKILL') && (await ended)))
      await eventually(
        `${proxy} answers`,
        async () => {
          return child.exitCode !== null || (await status(`${PUBLIC}/ready`)) === '200'
        },
        { everyMs: 250 },
      )
      expect(child.exitCode, log).toBeNull()

      const { stdout } = await node.ok(['connect', 'aws'])
      for (const [, name, value] of stdout.matchAll(/^export (\w+)=(.*)$/gm)) env[name!] = value!
      const ann = JSON.stringify({
        name: 'ann',
        isNew: true,
        role: 'ROLE_WRITER',
        password: PASSWORD,
      })
      const json = ['-H', 'content-type: application/json', '-d', ann]
      const call = `${PUBLIC}/dps.api.v1.AccessService/SetUser`
      expect(await status('--oauth2-bearer', node.token, ...json, call)).toBe('200')
    })

    test('WebDAV and commands work, metrics are protected, and the audit log records the client', async () => {
      const forged = ['-H', 'x-forwarded-for: 127.0.0.1']
      expect(await status(...forged, `${PUBLIC}/metrics`)).toBe('401')
      const dav = (...args: string[]) => status(...forged, '-u', `ann:${PASSWORD}`, ...args)
      expect(await dav('-T', join(folder, 'hosts'), `${PUBLIC}/dav/old`)).toBe('201')
      const move = ['-X', 'MOVE', '-H', `destination: ${PUBLIC}/dav/new`]
      expect(await dav(...move, `${PUBLIC}/dav/old`)).toBe('201')
      const remote = ['env', `DPS_NODE=${PUBLIC}`, `DPS_TOKEN=${node.token}`, process.execPath, BIN]
      const audit = await run(...remote, 'audit')
      expect(audit.split('\n').find((line) => line.includes('/new'))).toContain(
        hosts.address(CLIENT),
      )
    })

    test.skipIf(pythonWithBoto === undefined)('boto3 stores, lists and presigns', async () => {
      const [presigned, location] = (await run(pythonWithBoto!, '-c', BOTO)).split('\n')
      expect(location).toContain(`${PUBLIC}/boto/`)
      expect(presigned).toContain(`${PUBLIC}/boto/packed?`)
      // The first bytes of gzip: the proxy has not unpacked the object.
      expect((await run('curl', '-s', presigned!)).slice(0, 2)).toBe('\x1f\x8b')
    })

    test.skipIf(!hasProgram('restic'))('restic backs up and restores', async () => {
      const restic = (...args: string[]) => run('restic', '-r', `s3:${PUBLIC}/restic`, ...args)
      const [file, bytes] = [join(folder, 'large'), randomBytes(2_000_000)]
      writeFileSync(file, bytes)
      await restic('init')
      await restic('backup', file)
      await restic('restore', 'latest', '--target', join(folder, 'back'))
      expect(readFileSync(join(folder, 'back', file)).equals(bytes)).toBe(true)
    })

    test.skipIf(!hasBrowser)('a user logs in, uploads, and sees changes immediately', async () => {
      const executablePath = join(folder, 'browser')
      const words = [...onClient, CHROMIUM].map((word) => `'${word}'`).join(' ')
      writeFileSync(executablePath, `#!/bin/sh\nexec ${words} "$@"\n`, { mode: 0o755 })
      const browser = await chromium.launch({ executablePath, env, args: ['--no-sandbox'] })
      cleanUp(() => browser.close())
      const page = await browser.newPage({ ignoreHTTPSErrors: true })
      await page.goto(PUBLIC)
      await page.getByLabel('Name').fill('ann')
      await page.getByLabel('Password').fill(PASSWORD)
      await page.getByRole('button', { name: 'Log in' }).click()
      const uploaded = page.waitForResponse(/\/v1\/uploads$/)
      // Large enough for a resumable upload.
      const file = join(folder, 'film')
      writeFileSync(file, randomBytes(4_000_000))
      await page.locator('input[type=file]').first().setInputFiles(file)
      expect((await uploaded).ok()).toBe(true)
      await row(page, 'film').waitFor()
      await status(
        '--oauth2-bearer',
        node.token,
        '-T',
        join(folder, 'hosts'),
        `${PUBLIC}/v1/files/live`,
      )
      await row(page, 'live').waitFor()
      // One cookie is the session, and one tells the limiter that this browser is known.
      expect(await page.context().cookies()).toMatchObject([{ secure: true }, { secure: true }])
    })
  })
}

test.skipIf(!hasBrowser || !hasProgram('nginx'))(
  'the web app uploads a file that is larger than the body limit of nginx',
  async () => {
    const limitBytes = 33 * 2 ** 20
    const [folder, address] = [tempDir(), `127.0.0.1:${await freePort()}`]
    const url = `http://${address}`
    const node = await spawnNode({ env: { DPS_API_PUBLIC_URL: url } })
    const server = recipe('nginx')
      .replace('443 ssl', address)
      .replace(/ssl_certificate.*/g, '')
      .replace('client_max_body_size 0', `client_max_body_size ${limitBytes}`)
      .replace('http://127.0.0.1:4180', node.api)
    const [first, ...rest] = nginxWith(server, folder)
    const nginx = spawn(first!, rest, { stdio: 'ignore' })
    cleanUp(() => void nginx.kill('SIGKILL'))
    await eventually('nginx', async () => (await fetch(`${url}/ready`)).ok)
    const [file, bytes] = [join(folder, 'film'), randomBytes(2 * limitBytes)]
    writeFileSync(file, bytes)

    const { page } = await openDrive({ node })
    cleanUp(closeBrowser)
    expect(new URL(page.url()).origin).toBe(url)
    const whole = await page.evaluate(async (sizeBytes) => {
      return (
        await fetch('/v1/files/whole', {
          method: 'PUT',
          headers: { 'dps-page-key': localStorage.getItem('page-key')! },
          body: new Blob([new Uint8Array(sizeBytes)]),
        })
      ).status
    }, bytes.length)
    expect(whole, 'the limit is in force').toBe(413)

    await page.locator('input[type=file]').first().setInputFiles(file)
    await eventually(
      'the upload',
      async () => (await requestFile(node, '/film', { method: 'HEAD' })).ok,
    )
    const stored = await (await requestFile(node, '/film')).arrayBuffer()
    expect(bytes.equals(Buffer.from(stored))).toBe(true)
  },
)
