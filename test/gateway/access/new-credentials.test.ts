// @module-tag slow
/** What a token, device or S3 key reaches by default, and what a password reset revokes. */
import { expect, test } from 'vitest'
import { ApiClient } from '../../../src/client/index.js'
import { versionAt } from '../../../src/metadata/commands/table.js'
import { cli } from '../../cli/support.js'
import { startPeer } from '../../support/nodes.js'
import { S3Client } from '../../support/s3-client.js'
import { sessionOf } from '../../support/sessions.js'
import { cleanUp } from '../../support/temp.js'

const DENIED = { code: 'PERMISSION_DENIED' }
const PASSWORD = 'the planted password'

async function drive() {
  const { client: owner, dataDir, node } = await startPeer('home')
  const { url } = node.api
  const run = (argv: string) => cli(['--data-dir', dataDir, ...argv.split(' ')])
  const clientWith = (token: string) => {
    const client = new ApiClient({ url, token })
    cleanUp(() => client.close())
    return client
  }
  const tokenFrom = async (argv: string) => (await run(`token create ${argv}`)).stdout.trim()
  const status = async (path: string, token: string) =>
    (await fetch(url + path, { headers: { authorization: `Bearer ${token}` } })).status
  const addMira = async () => {
    await owner.access.setUser({ name: 'mira', isNew: true, paths: ['/mira'], password: PASSWORD })
    await owner.put({ text: 'dear diary' }, '/mira/diary.txt')
  }
  return { owner, url, run, clientWith, tokenFrom, status, addMira }
}

test('once other users exist, no credential gets the whole drive without being asked to', async () => {
  const { owner, run, addMira } = await drive()
  const commands = [
    'token create',
    'token create metrics --read-only',
    'device invite',
    's3 key create',
    'connect aws',
    'connect rclone',
    'connect davfs2',
  ]
  await run('user add me --role admin')
  for (const command of commands) expect((await run(command)).code, command).toBe(0)
  await addMira()
  for (const command of commands) {
    const stderr = expect.stringContaining('--path / for the whole drive')
    expect(await run(command), command).toMatchObject({ code: 1, stdout: '', stderr })
    expect((await run(`${command} --path /`)).code, command).toBe(0)
  }
  for (const command of ['device invite', 's3 key create'])
    expect((await run(`${command} --user mira`)).code, command).toBe(0)
  await expect(owner.devices.addAppDevice({})).rejects.toThrow('choose what the device may access')
})

test('a token manages the cluster only with --admin', async () => {
  const { clientWith, tokenFrom } = await drive()
  const plain = clientWith(await tokenFrom('script'))
  await plain.namespace.mkdir({ path: '/made' })
  await expect(plain.cluster.invite({})).rejects.toMatchObject(DENIED)
  await expect(plain.access.createToken({ role: 'admin' })).rejects.toMatchObject(DENIED)
  const admin = clientWith(await tokenFrom('--admin'))
  expect((await admin.cluster.invite({})).token).toMatch(/^dpsjoin1/)
  const child = clientWith((await admin.access.createToken({})).secret)
  await expect(child.cluster.invite({})).rejects.toMatchObject(DENIED)
})

test('a token for metrics reads nothing else, and needs a creator who sees everything', async () => {
  const { run, clientWith, tokenFrom, status, addMira } = await drive()
  await addMira()
  const token = await tokenFrom('--metrics')
  expect(await status('/metrics', token)).toBe(200)
  for (const path of ['/v1/files/mira/diary.txt', '/dav/mira/diary.txt'])
    expect(await status(path, token), path).toBe(403)
  await expect(clientWith(token).node.status({})).rejects.toThrow('can read only the metrics')
  await expect(clientWith(token).access.createToken({})).rejects.toMatchObject(DENIED)
  expect((await run('token ls')).stdout).toContain('only metrics')
  const limited = clientWith(await tokenFrom('--path /mira'))
  await expect(limited.access.createToken({ forMetrics: true })).rejects.toMatchObject(DENIED)
})

test("restic's key reaches only its own bucket", async () => {
  const { run, url, addMira } = await drive()
  await addMira()
  const { stdout } = await run('connect restic')
  const variable = (name: string) => new RegExp(`${name}=(\\S+)`).exec(stdout)![1]!
  const key = { id: variable('ACCESS_KEY_ID'), secret: variable('SECRET_ACCESS_KEY') }
  const s3 = new S3Client({ ...key, endpoint: url })
  expect((await s3.send('PUT', '/backups')).status).toBe(200)
  expect((await s3.send('PUT', '/backups/config', { body: 'x' })).status).toBe(200)
  expect((await s3.send('GET', '/mira/diary.txt')).status).toBe(403)
})

test("an admin's reset lists and revokes tokens, devices and links, and one's own change doesn't", async () => {
  const { owner, url, run, clientWith, addMira } = await drive()
  await addMira()
  const body = JSON.stringify({ user: 'mira', password: PASSWORD })
  const session = sessionOf(await fetch(`${url}/v1/session`, { method: 'POST', body }))
  const asMira = async (method: string, request: object) => {
    const headers = { ...session, origin: url, 'content-type': 'application/json' }
    const init = { method: 'POST', headers, body: JSON.stringify(request) }
    const response = await fetch(`${url}/dps.api.v1.${method}`, init)
    expect(response.status, method).toBe(200)
  }
  await asMira('AccessService/CreateToken', { label: 'planted' })
  await asMira('AccessService/CreateToken', { share: 'SHARE_KIND_VIEW', paths: ['/mira'] })
  await asMira('DeviceService/InviteDevice', { name: 'invited' })
  const phone = clientWith((await owner.devices.addAppDevice({ user: 'mira' })).secret)
  const { token: other } = await owner.access.createToken({ paths: ['/mira'] })
  const ids = async () => (await owner.access.listTokens({})).tokens.map(({ id }) => id)

  await asMira('AccessService/ChangePassword', {
    oldPassword: PASSWORD,
    newPassword: `${PASSWORD}!`,
  })
  await run('user set mira --new-password --keep-tokens')
  expect(await ids()).toHaveLength(5)

  const { stdout } = await run('user set mira --new-password')
  expect(stdout).toContain('revoked 4 credentials')
  for (const line of [/token +\w+ +planted/, /device +\w+ +invited/, /link +\w+ +\/mira/])
    expect(stdout).toMatch(line)
  expect(await ids()).toEqual([other!.id])
  await expect(phone.access.whoAmI({})).rejects.toMatchObject({ code: 'UNAUTHENTICATED' })
})

test("a reset, --end-tokens and user rm revoke the user's S3 keys, and no others", async () => {
  const { owner, run, addMira } = await drive()
  await addMira()
  const other = await owner.s3.createKey({ path: '/mira' })
  for (const command of ['set mira --new-password', 'set mira --end-tokens', 'rm mira']) {
    const key = await owner.s3.createKey({ user: 'mira' })
    const read = async () => (await new S3Client(key).send('GET', '/mira/diary.txt')).status
    await owner.access.setUser({ name: 'mira', newPassword: true, keepTokens: true })
    expect(await read()).toBe(200)
    const { stdout } = await run(`user ${command}`)
    expect(await read(), command).toBe(403)
    if (command !== 'rm mira') expect(stdout).toMatch(new RegExp(`s3-key +${key.id}`))
    expect((await owner.s3.listKeys({})).keys.map(({ id }) => id)).toEqual([other.id])
  }
})

test('with members at feature level 4, only a credential that they can enforce is proposed', () => {
  const token = { type: 'createToken' } as Parameters<typeof versionAt>[0]
  const key = { type: 'createS3Key' } as typeof token
  expect([versionAt(token, 4), versionAt(key, 4)]).toEqual([2, 3])
  for (const command of [
    { ...token, hidesPast: true },
    { ...token, forMetrics: true },
    { ...key, hidesPast: true },
  ])
    expect(versionAt(command, 4)).toBeUndefined()
})

test('the hints of empty lists name commands that work once other users exist', async () => {
  const { run, addMira } = await drive()
  await addMira()
  for (const list of ['token ls', 'device ls', 's3 key ls']) {
    const { stderr } = await run(list)
    const [, hinted] = /with: dps-node (?:--data-dir \S+ )?(.+)/.exec(stderr)!
    const { code } = await run(hinted!.replace(/\/?(FOLDER|BUCKET)/, '/mira'))
    expect(code, hinted).toBe(0)
  }
})
