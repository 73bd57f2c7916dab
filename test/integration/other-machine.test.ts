// @module-tag full
/** Another machine, as a network namespace, uses the API of a node. */
import { execFile, execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { connect } from 'node:tls'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { spawnNode } from '../support/processes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { browserOn, hasBrowser, hasCertutil, trusting } from '../web/browser.js'

const run = promisify(execFile)
const NAME = `dps-other-${process.pid}`
const [HERE, THERE] = ['10.213.7.1', '10.213.7.2']

function hasNamespaces(): boolean {
  try {
    execFileSync('ip', ['netns', 'add', NAME], { stdio: 'ignore' })
    return true
  } catch {
    console.log('notice: the test from another machine is skipped, because `ip netns` needs root')
    return false
  }
}

async function fingerprintAt(port: string): Promise<string> {
  const socket = connect({ host: HERE, port: Number(port), rejectUnauthorized: false })
  await once(socket, 'secureConnect')
  const { fingerprint256 } = socket.getPeerCertificate()
  socket.destroy()
  return fingerprint256
}

test.skipIf(!hasNamespaces())(
  'another machine needs TLS and a login',
  async ({ skip }) => {
    const remove = async (...args: string[]) => void (await run('ip', args).catch(() => {}))
    cleanUp(() => remove('netns', 'del', NAME))
    const ip = (...args: string[]) => run('ip', args)
    await ip('link', 'add', 'dps-a', 'type', 'veth', 'peer', 'name', 'dps-b', 'netns', NAME)
    cleanUp(() => remove('link', 'del', 'dps-a'))
    await ip('addr', 'add', `${HERE}/24`, 'dev', 'dps-a')
    await ip('link', 'set', 'dps-a', 'up')
    await ip('-n', NAME, 'addr', 'add', `${THERE}/24`, 'dev', 'dps-b')
    await ip('-n', NAME, 'link', 'set', 'dps-b', 'up')

    const node = await spawnNode({
      flags: ['--api', '0.0.0.0:0'],
      env: { DPS_S3_LISTEN: '0.0.0.0:0' },
    })
    const certificate = () =>
      eventually('a certificate', () => fingerprintAt(new URL(node.api).port))
    const first = await certificate()
    await node.restart()
    expect(await certificate(), 'a restart keeps the certificate').toBe(first)

    const { port } = new URL(node.api)
    const url = `https://${HERE}:${port}`
    const there = async (command: string, args: string[], env: Record<string, string> = {}) => {
      const options = { env: { PATH: process.env.PATH, HOME: '/tmp', ...env } }
      return (await run('ip', ['netns', 'exec', NAME, command, ...args], options)).stdout
    }
    const curl = (...args: string[]) => there('curl', ['-sS', '--max-time', '20', ...args])

    const pem = await eventually('a certificate', () =>
      curl('-k', '--fail', `${url}/ca.crt`).catch(() => undefined),
    )
    expect(pem).toContain('BEGIN CERTIFICATE')
    // Without TLS there is only the way to it, and without a login only the page for it.
    const status = ['-o', '/dev/null', '-w', '%{http_code}']
    expect(await curl(...status, `http://${HERE}:${port}/`)).toBe('308')
    expect(await curl('-k', ...status, `${url}/v1/files/`)).toBe('401')
    expect(await curl('-k', ...status, '-H', 'accept: text/html', `${url}/`)).toBe('200')

    const { endpoint } = JSON.parse((await node.ok(['s3', 'key', 'create', '--json'])).stdout)
    const s3 = `${HERE}:${new URL(endpoint).port}`
    expect(await curl(...status, `http://${s3}/`)).toBe('308')
    const trusted = join(tempDir(), 'ca.crt')
    await writeFile(trusted, pem!)
    const unsigned = await curl('--cacert', trusted, `https://${s3}/`)
    expect(unsigned).toContain('<Code>AccessDenied</Code>')

    await node.ok(['mkdir', '/shared'])
    const created = await node.ok(['token', 'create', '--path', '/shared', '--json'])
    const { token, ca } = JSON.parse(created.stdout)
    const env = { DPS_NODE: url, DPS_TOKEN: token, DPS_CA: ca }
    const program = (...args: string[]) =>
      there(process.execPath, ['bin/dps-node.cjs', ...args], env)
    await program('put', 'package.json', '/shared/a.json')
    expect(await program('ls', '/shared')).toContain('a.json')
    expect(JSON.parse(await program('cat', '/shared/a.json')).name).toBe('dps-node')
    await expect(program('ls', '/other')).rejects.toThrow(/does not have access to \/other/)
    const wrong = { ...env, DPS_CA: '0'.repeat(64) }
    const stranger = there(process.execPath, ['bin/dps-node.cjs', 'ls', '/shared'], wrong)
    await expect(stranger).rejects.toThrow(/not issued by the certificate authority in DPS_CA/)

    if (!hasBrowser || !hasCertutil) skip('its end needs chromium and certutil')
    // The other machine trusts the cluster, as the page that `#trust` shows explains.
    const browser = await browserOn([...trusting(trusted), 'ip', 'netns', 'exec', NAME])
    const { password } = JSON.parse(
      (await node.ok(['user', 'add', 'mira', '--path', '/', '--json'])).stdout,
    )
    const page = await browser.newPage()
    await page.goto(url)
    await page.getByLabel('Name').fill('mira')
    await page.getByLabel('Password').fill(password)
    await page.getByRole('button', { name: 'Log in' }).click()
    await page.getByRole('row', { name: 'shared', exact: true }).waitFor()
  },
  180_000,
)
