// @module-tag slow
/** The commands with which people, guests and programs get access, on a whole node. */
import { mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { ApiClient } from '../../../src/client/index.js'
import { type CliOptions, cli, jsonLines } from '../../cli/support.js'
import { collect } from '../../support/files.js'
import { startPeer } from '../../support/nodes.js'
import { S3Client } from '../../support/s3-client.js'
import { cleanUp, tempDir } from '../../support/temp.js'

type Space = { used: number; free: number }

async function node() {
  const { client, dataDir, node } = await startPeer('people')
  await client.namespace.mkdir({ path: '/photos' })
  /** Returns the output, with several spaces as one column border. */
  const run = async (argv: string, options?: CliOptions) => {
    const { code, stdout, stderr } = await cli(['--data-dir', dataDir, ...argv.split(' ')], options)
    return { code, stdout: stdout.trim().replace(/ {2,}/g, ' | '), stderr }
  }
  const json = async (argv: string) => jsonLines((await run(`${argv} --json`)).stdout)
  return { run, json, client, url: node.api.url }
}

test('user: users with a role, a folder and a quota', async () => {
  const { run, json } = await node()
  expect((await run('user ls')).stderr).toContain('dps-node user add NAME')
  const added = await run('user add mira --role reader --path /photos/ --quota 50GB')
  expect(added.stdout).toMatch(
    /^mira \| reader \| \/photos \| 0 B of 46.6 GiB \| 0 of 12207031 entries\npassword: \S{12,}$/,
  )
  expect(await json('user ls')).toMatchObject([
    { name: 'mira', role: 'reader', paths: ['/photos'], hasPassword: true },
  ])
  const password = { stdin: [Buffer.from('a long enough password\n')] }
  const changed = await run('user set mira --role writer --password-stdin', password)
  expect(changed.stdout).toBe('mira | writer | /photos | 0 B of 46.6 GiB | 0 of 12207031 entries')
  expect((await json('user set mira --new-password'))[0]).toHaveProperty('password')
  for (const [argv, reason] of [
    ['user set mira', 'nothing to change'],
    ['user set mira --new-password --password-stdin', 'use either'],
    ['user set mira --password-stdin', 'no password was provided on stdin'],
    [
      'user add anna --path / --quota 5GB',
      'a quota requires a user with exactly one writable folder',
    ],
    ['user add anna --path /a --read-path /a/', 'to both --path and --read-path'],
  ] as const) {
    expect(await run(argv), argv).toMatchObject({
      code: 2,
      stderr: expect.stringContaining(reason),
    })
  }
  expect((await run('user rm mira')).stdout).toBe('removed the user mira')
  expect(await json('user ls')).toEqual([])

  const created = await run('user add anna --path /team/anna --quota 5GB')
  expect(created.stderr).toContain('created the folder /team/anna')
})

test('user: a new user gets their own folder, and each option replaces its own list', async () => {
  const { run } = await node()
  const rowAfter = async (argv: string) => (await run(argv)).stdout.split('\n')[0]
  for (const [argv, row] of [
    ['user add kid', 'kid | writer | /kid'],
    ['user add ann --read-path /photos', 'ann | writer | /ann, /photos (read-only)'],
    ['user add gran --role reader --read-path /photos', 'gran | reader | /photos (read-only)'],
    ['user add mum --role admin', 'mum | admin | everything'],
    ['user set ann --path /a --path /b', 'ann | writer | /a, /b, /photos (read-only)'],
    ['user set ann --read-path /b', 'ann | writer | /a, /b (read-only)'],
    ['user set ann --role reader', 'ann | reader | /a, /b (read-only)'],
    ['user set ann --role writer', 'ann | writer | /a, /b (read-only)'],
    ['user set ann --path /', 'ann | writer | everything, /b (read-only)'],
    ['user set ann --no-read-path', 'ann | writer | everything'],
    ['user set kid --read-path /photos', 'kid | writer | /kid, /photos (read-only)'],
    ['user set kid --role admin', 'kid | admin | everything'],
  ] as const)
    expect(await rowAfter(argv), argv).toBe(row)
  expect((await run('user set gran --no-read-path')).stderr).toMatch(/no folders left.*--add-path/s)
  expect((await run('user set mum --read-path /photos')).stderr).toContain("can't have read-only")
  expect((await run('mv /photos /pictures')).stderr).toBe('')
  expect((await run('user ls')).stdout).toContain('gran | reader | /pictures (read-only)')
  expect((await run('audit')).stdout).toContain('kid: /kid, /photos (read-only)')
})

test('user add grants an existing folder only if --path names it', async () => {
  const { run } = await node()
  const refused = await run('user add photos --read-path /more')
  expect(refused.stderr).toMatch(/\/photos already exists.*user add photos .*--path \/photos/s)
  expect((await run('user ls')).stdout).toBe('')
  expect((await run('user add photos --path /photos')).code).toBe(0)
  expect((await run('user add photos')).stderr).not.toContain('--path')
})

test("user add doesn't default to the folder of an S3 key or a bucket", async () => {
  const { run, client } = await node()
  const key = await client.s3.createKey({ path: '/backups' })
  await client.s3.createKey({ path: '/logs/today' })
  expect((await run('user add backups')).stderr).toContain(`the S3 key ${key.id}`)
  expect((await run('user add logs')).stderr).toContain('the S3 key')
  expect((await new S3Client(key).send('PUT', '/backups')).status).toBe(200)
  await client.s3.removeKey({ id: key.id })
  expect((await run('user add backups')).stderr).toContain('/backups already exists')
  expect((await run('user ls')).stdout).toBe('')
  await client.s3.createKey({ path: '/' })
  expect((await run('user add log')).code).toBe(0)
})

test('user set changes only what it names, and asks before it widens access', async () => {
  const { run, client } = await node()
  const rowAfter = async (argv: string) => (await run(argv)).stdout.split('\n')[0]
  const row = 'kid | writer | /kid, /photos (read-only)'
  await run('user add kid --read-path /photos')
  const answer = (text: string) => ({ stdinTty: true, stdin: [Buffer.from(`${text}\n`)] })
  const declined = await run('user set kid --role admin', answer(''))
  expect(declined.stderr).toContain('the whole drive: no access -> read and write')
  expect(declined.stderr).toContain('/photos: read only -> read and write')
  expect([declined.code === 0, await rowAfter('user ls')]).toEqual([false, row])
  await run('user set kid --role admin', answer('y'))
  expect(await rowAfter('user ls')).toBe('kid | admin | everything')
  // The folders that an admin keeps follow renames too.
  await run('mv /photos /pictures')
  const demoted = await run('user set kid --role writer', answer(''))
  expect(demoted).toMatchObject({ stdout: row.replace('photos', 'pictures'), stderr: '' })
  await client.access.setUser({ name: 'kid', role: 'admin', paths: ['/'] })
  await client.access.setUser({ name: 'kid', role: 'writer' })
  await run('mv /pictures /photos')
  expect(await rowAfter('user ls')).toBe(row)

  expect(await rowAfter('user set kid --add-path /a --add-read-path /a/b --display-name Zoë')).toBe(
    'kid (Zoë) | writer | /kid, /a, /photos (read-only), /a/b (read-only)',
  )
  const unprotected = await run('user set kid --remove-path /a/b --display-name=')
  expect(unprotected.stderr).toContain('/a/b: read only -> read and write')
  expect(await rowAfter('user set kid --remove-path /a')).toBe(row)
  expect((await run('user set kid --remove-path /a')).stderr).toContain("not one of kid's folders")
  const stale = { name: 'kid', changes: [{ path: '/a', access: 'inherit' as const }] }
  await expect(client.access.setUser(stale)).rejects.toMatchObject({ code: 'ABORTED' })
  expect((await run('user set kid --display-name a\u202eb')).stderr).toContain('control characters')

  await run('user add mum --role admin')
  expect((await run('user set mum --role writer')).stderr).toContain(
    'still has access to the whole',
  )
})

test('user: --show-past and --hide-past apply to the named folders, or else to all', async () => {
  const { run, json } = await node()
  const pastAfter = async (argv: string) => (await json(argv))[0]!.pastPaths
  expect(await pastAfter('user add ann')).toBeUndefined()
  expect(await pastAfter('user set ann --add-read-path /photos/ --show-past')).toEqual(['/photos'])
  expect((await run('user ls')).stderr).toMatch(/ann also sees the past .*: \/photos\n/)
  expect(await pastAfter('user set ann --show-past')).toEqual(['/ann', '/photos'])
  expect(await pastAfter('user set ann --add-path /ann --hide-past')).toEqual(['/photos'])
  expect(await pastAfter('user add bob --show-past')).toEqual(['/bob'])
  expect((await run('user set bob --show-past')).stderr).toContain('but not the time before')
  expect((await run('user add mum --role admin --show-past')).stderr).toContain('always sees')
  expect((await run('audit')).stdout).toContain('past of /photos shown')
})

test('user set gives a folder to an admin whose former folders were all replaced', async () => {
  const { run } = await node()
  await run('user add kid')
  await run('user set kid --role admin')
  await run('rm -r /kid')
  await run('mkdir /kid')
  expect((await run('user set kid --role writer --path /photos')).stdout).toBe(
    'kid | writer | /photos',
  )
})

test('the hints of user ls keep the other folders and the kind of access', async () => {
  const { run } = await node()
  const followHint = async () => {
    const [hint] = /user set kid .*/.exec((await run('user ls')).stderr)!
    await run(hint.replace(/ --data-dir.*/, '').replace('FOLDER', '/pictures'))
    return await run('user ls')
  }
  const healed = { stdout: 'kid | writer | /kid, /pictures (read-only)', stderr: '' }
  await run('user add kid --read-path /photos')
  await run('rm -r /photos')
  expect(await followHint()).toMatchObject(healed)
  await run('rm -r /pictures')
  await run('mkdir /pictures')
  expect((await run('user ls')).stdout).toBe('kid | writer | /kid')
  expect(await followHint()).toMatchObject(healed)
})

test('a broken link gets the same response as one that never existed', async () => {
  const { run, client, url } = await node()
  const { secret } = await client.access.createToken({ share: 'view', paths: ['/photos'] })
  await run('rm -r /photos')
  const responseTo = async (path: string) => {
    const response = await fetch(`${url}/v1/${path}`)
    return `${response.status} ${await response.text()}`
  }
  const broken = await responseTo(`shared/${secret}`)
  expect(broken).toMatch(/^401 .*this link is no longer valid/)
  expect(await responseTo(`share/${secret}`)).toBe(broken)
  expect(await responseTo('shared/unknown')).toBe(broken)
})

test('share ls says why a link is broken', async () => {
  const { run, client } = await node()
  await client.access.createToken({ share: 'view', paths: ['/photos'] })
  await run('rm -r /photos')
  expect((await run('share ls')).stdout).toContain('broken: what it shared was deleted or renamed')
  await run('mkdir /photos')
  expect((await run('share ls')).stdout).toContain('broken: it does not apply to what has this')
})

test("a folder's usage does not reveal other users' files under the same quota", async () => {
  const { run, client, url } = await node()
  await client.put({ text: 'x'.repeat(77) }, '/photos/own')
  await client.namespace.setQuota({ path: '/', limitBytes: 50_000_000 })
  const secret = (await run('token create --read-only --path /photos')).stdout
  const headers = { authorization: `Basic ${btoa(`x:${secret}`)}`, depth: '0' }
  const body =
    '<propfind xmlns="DAV:"><prop><quota-used-bytes/><quota-available-bytes/></prop></propfind>'
  const figures = async () => {
    const account = await fetch(`${url}/ocs/v2.php/cloud/user?format=json`, { headers })
    const { used, free } = ((await account.json()) as { ocs: { data: { quota: Space } } }).ocs.data
      .quota
    const found = await fetch(`${url}/dav/photos`, { method: 'PROPFIND', headers, body })
    return [used, free, ...(await found.text()).match(/(?<=-bytes>)\d+/g)!.map(Number)]
  }
  // The free space is rounded down by up to a fifth.
  const expected = [77, 41_943_040, 77, 41_943_040]
  expect(await figures()).toEqual(expected)
  await client.put({ text: 'x'.repeat(123_457) }, '/of-others')
  expect(await figures()).toEqual(expected)
})

test('the folder of a user, device or token is created, and its loss is explained', async () => {
  const { run, client, url } = await node()
  await run('put - /file', { stdin: [Buffer.from('x')] })
  for (const command of ['user add mira', 'user set mira', 'device invite', 'token create']) {
    const path = `/${command.replaceAll(' ', '/')}`
    expect((await run(`${command} --path ${path}`)).stderr).toContain(`created the folder ${path}`)
    expect((await run(`stat ${path}`)).stdout).toContain('directory')
  }
  await client.devices.addAppDevice({ paths: ['/phone'] })
  for (const refused of [
    'user add mira --path /new',
    'user add tom --path /new --path /file',
    'user set mira --path /file/below',
    'device invite --path /new --path /file',
  ])
    expect((await run(refused)).code, refused).not.toBe(0)
  expect((await run('ls /')).stdout).toBe('device/\nfile\nphone/\nphotos/\ntoken/\nuser/')
  expect(await run('user ls')).toMatchObject({
    stdout: 'mira | writer | /user/set/mira',
    stderr: '',
  })

  const env = { DPS_NODE: url, DPS_TOKEN: (await run('token create --path /user/set')).stdout }
  await run('rm -r /user')
  expect((await run('user ls')).stderr).toContain(
    "mira's folder /user/set/mira was moved or removed",
  )
  expect((await run('ls /', { env })).stderr).toContain(
    'only have access to /user/set, and no such folder',
  )
})

test('commands list the buckets of S3 clients, and never mistake one for a folder', async () => {
  const { run, client, url } = await node()
  const s3 = new S3Client(await client.s3.createKey({ path: '/' }))
  for (const bucket of ['/app', '/logs', '/old']) await s3.send('PUT', bucket)
  await s3.send('PUT', '/app/ann/a', { body: 'abc' })
  await s3.send('PUT', '/app/bob/b', { body: 'defg' })
  await run('mkdir /tail')
  expect((await run('ls /')).stdout).toBe(
    'photos/\ns3://app/ | 7 B\ns3://logs/ | 0 B\ns3://old/ | 0 B\ntail/',
  )
  expect((await run('du')).stdout).toMatch(/7 B \| s3:\/\/app\n.*7 B \| \/$/s)
  const pages = await collect(client.namespace.listPath({ path: '/', limit: 2 }))
  expect(pages.flatMap(({ entries }) => entries)).toMatchObject([
    { name: 'photos' },
    { name: 'tail' },
  ])

  const cwd = tempDir()
  mkdirSync(join(cwd, 'app'))
  const stdin = [Buffer.from('new')]
  for (const command of [
    ...[
      'ls',
      'stat',
      'du',
      'get',
      'cat',
      'mkdir',
      'put -',
      'sync add app',
      'mv /tail',
      'cp -r /tail',
    ].map((each) => `${each} /app`),
    'mkdir -p /app/ann',
    'put -r app',
    'sync add app /app/ann --download-only',
  ]) {
    const { code, stderr } = await run(command, { cwd, stdin })
    expect([code > 0, stderr], command).toEqual([true, expect.stringContaining('ls s3://app')])
  }
  // The node refuses, so the browser, WebDAV and mounts get the same answer.
  const refusal = { code: 'FAILED_PRECONDITION', reason: 'IS_BUCKET' }
  await expect(client.namespace.mkdir({ path: '/app' })).rejects.toMatchObject(refusal)
  await expect(client.namespace.move({ from: '/tail', to: '/app' })).rejects.toMatchObject(refusal)
  // A folder that was there before the bucket can still be brought back.
  await run('rm -r /tail')
  await s3.send('PUT', '/tail')
  expect((await run('restore /tail')).code).toBe(0)
  expect((await run('stat /tail')).stdout).toContain('directory')
  expect((await run('sync add app s3://app', { cwd })).stderr).toContain('sync requires a folder')
  await s3.send('PUT', '/logs/a/b', { body: 'new' })
  expect((await run('ls s3://logs')).stdout).toBe('a/b')
  expect((await run('put - s3://logs/c', { stdin })).stderr).toContain('use an S3 client')

  const token = await run('token create --path /logs --path /app/ann')
  const env = { DPS_NODE: url, DPS_TOKEN: token.stdout }
  expect((await run('ls /', { env })).stdout).toBe('s3://app/\ns3://logs/ | 3 B')
  expect((await run('du', { env })).stdout).toMatch(/^3 B \| s3:\/\/app\n/)
})

test('share, token: links for guests, and tokens for programs', async () => {
  const { run, json } = await node()
  expect((await run('share ls')).stderr).toContain('nothing is shared')
  const shared = await run('share /photos --upload --new-password --ttl 7d')
  expect(shared.stdout).toMatch(/#share=\S+\npassword: \S+$/)
  expect(shared.stderr).toContain('the link works only on this machine')
  const [link] = await json('share ls')
  expect(link).toMatchObject({ path: '/photos', upload: true, hasPassword: true, user: null })
  expect((await run('share ls')).stdout).toContain(' | guests add files, with a password | owner')
  expect(shared.stderr).not.toContain('never expires')
  expect((await run(`share set ${link!.id} --max-size 1KiB --max-files 2`)).stdout).toContain(
    'added 0 B of 1.0 KiB, 0 of 2 files',
  )
  expect((await json('share /photos --upload --max-files 0'))[0]).toMatchObject({
    quota: { limitBytes: 1e9, limitFiles: 0 },
  })
  expect((await run('share /photos --ttl never')).stderr).toContain('the link never expires')
  expect((await json('share /photos --ttl never'))[0]).toMatchObject({
    upload: false,
    expires: null,
  })
  const { created, expires } = (await json('share /photos'))[0]!
  expect(Date.parse(`${expires}`) - Date.parse(`${created}`)).toBe(30 * 86_400_000)
  expect((await run(`share rm ${link!.id}`)).stdout).toBe(`removed the link ${link!.id}`)

  expect((await run('token ls')).stderr).toContain('there are no tokens')
  expect((await run('token create backup --read-only --path /photos')).stdout).toMatch(/^dps_/)
  const [token] = await json('token ls')
  expect(token).toMatchObject({ label: 'backup', role: 'reader', paths: ['/photos'] })
  expect((await run('token ls')).stdout).toContain(' | reader | /photos | backup | never expires')
  expect((await run(`token rm ${token!.id}`)).stdout).toBe(`removed the token ${token!.id}`)
})

test('token: its node invitations are revoked with it', async () => {
  const [{ client, url }, thief] = await Promise.all([node(), startPeer('thief')])
  const stolen = await client.access.createToken({ role: 'admin' })
  const admin = new ApiClient({ url, token: stolen.secret })
  cleanUp(() => admin.close())
  const { token } = await admin.cluster.invite({})
  expect((await client.cluster.listInvitations({})).invitations).toHaveLength(1)
  await client.access.removeToken({ id: stolen.token!.id })
  expect((await client.cluster.listInvitations({})).invitations).toEqual([])
  await expect(thief.client.cluster.join({ token })).rejects.toThrow(
    'this invitation is no longer valid',
  )
})

test('connect: a limited key comes with a configuration that stays inside its limits', async () => {
  const { run } = await node()
  const config = async (argv: string) => (await run(`connect ${argv}`)).stdout
  expect(await config('restic')).toMatch(/^export RESTIC_REPOSITORY=s3:http:\S+\/backups$/m)
  expect(await config('restic --path /photos/')).toMatch(/REPOSITORY=s3:http:\S+:\d+\/photos$/m)
  expect(await config('restic --path s3://old --read-only')).toMatch(/\d\/old\n.* --no-lock /)
  expect(await config('aws --path /photos')).toMatch(/aws s3 ls s3:\/\/photos\/$/)
  expect(await config('rclone --path /photos/2026')).toContain('no_check_bucket = true')
  expect(await config('rclone --path /new')).not.toContain('no_check_bucket')
})

test('connect explorer: a node without TLS explains how to enable it, and keeps no token', async () => {
  const { run, json } = await node()
  const { code, stdout, stderr } = await run('connect explorer')
  expect({ code, stdout }).toEqual({ code: 1, stdout: '' })
  expect(stderr).toMatch(/only over TLS.*dps-node web --lan/s)
  expect(await json('token ls')).toEqual([])
})

test('s3 key, quota, connect: access for other programs', async () => {
  const { run, json } = await node()
  expect((await run('s3 key ls')).stderr).toContain('there are no access keys')
  const created = await run('s3 key create --path /photos --read-only')
  const [, id = ''] = /^Access key \| (\S+)/.exec(created.stdout) ?? []
  expect(created.stderr).toContain('will not be shown again')
  expect((await run('s3 key ls')).stdout).toContain(`${id} | /photos | read only`)
  expect(await json('s3 key ls')).toMatchObject([{ accessKeyId: id, readOnly: true }])
  expect((await run(`s3 key rm ${id}`)).stdout).toBe(`removed ${id}`)
  expect((await run('connect davfs2 --path /photos')).stdout).toMatch(/\/dav\/photos\/ dps dps_/)
  expect((await run('connect something')).code).toBe(2)

  expect((await run('quota ls')).stderr).toContain('no folder has a quota')
  expect((await run('quota set /photos 1GiB')).stdout).toBe('/photos is now limited to 1.0 GiB')
  expect((await run('quota ls')).stdout).toMatch(/^\/photos \| 0 B of 1.0 GiB/)
  expect(await json('quota ls')).toMatchObject([{ path: '/photos', limitBytes: 2 ** 30 }])
  expect((await run('quota rm /photos')).stdout).toBe('/photos no longer has a quota')
})

test('token: is never silently ignored, and its errors mention tokens', async () => {
  const { run, url } = await node()
  const env = { DPS_TOKEN: (await run('token create --read-only')).stdout }
  expect((await run('ls')).stderr).toBe('')
  for (const argv of ['mkdir /new', 'config set node.name other']) {
    const stderr = expect.stringContaining('unset DPS_TOKEN')
    expect(await run(argv, { env }), argv).toMatchObject({ code: 2, stderr })
  }
  expect((await run('version', { env })).code).toBe(0)
  const { stderr } = await run(`mkdir /new --node ${url}`, { env })
  expect(stderr).toMatch(/has read-only access.*dps-node token create/s)
  expect((await run(`s3 key create --node ${url}`, { env })).stderr).toContain('or S3 keys')
})

test('everyday commands work for a user with one folder, and none needs more access', async () => {
  const { run, json, client, url } = await node()
  await run('quota set /photos 1GB')
  const env = { DPS_NODE: url, DPS_TOKEN: (await run('token create --path /photos')).stdout }
  const cwd = tempDir()
  const ok = async (argv: string) => {
    const { code, stdout, stderr } = await run(argv, { env, cwd })
    expect(code, `${argv}: ${stderr}`).toBe(0)
    return stdout
  }
  const saved = (path: string) => readFileSync(join(cwd, path), 'utf8')
  mkdirSync(join(cwd, 'trip/day'), { recursive: true })
  writeFileSync(join(cwd, 'trip/day/a'), 'one')
  writeFileSync(join(cwd, 'b'), 'two', { mode: 0o640 })
  await ok('put -r trip /photos/')
  await run('history seal')
  await ok('put b /photos/trip/day/a')
  expect(await ok('stat /photos')).toMatch(/^Entries\W+1$/m)
  expect(await ok('stat /')).not.toContain('Entries')

  await ok('get /photos/trip/day/a')
  await ok('get /photos/trip -o now')
  await ok('get /photos/trip --at 1 -o then')
  expect(['a', 'now/day/a', 'then/day/a'].map(saved)).toEqual(['two', 'two', 'one'])
  expect(statSync(join(cwd, 'a')).mode).toBe(statSync(join(cwd, 'b')).mode)
  expect(await ok('get /photos/trip/day/a -o -')).toBe('two')
  expect(await ok('cat /photos/trip/day/a --at 1')).toBe('one')
  expect(`${await ok('history ls')} ${await ok('history show 1')}`).not.toMatch(/files/i)
  for (const argv of [
    'ls -l',
    'ls /photos --at 1',
    'du',
    'status',
    'quota ls',
    'stat /photos/trip/day/a',
    'versions /photos/trip/day/a',
    'restore /photos/trip/day/a',
    'share /photos/trip',
    'mkdir /photos/old',
    'mv /photos/trip /photos/old',
    'rm -r /photos/old',
    'trash ls',
    'undo',
    'trash empty --force',
  ]) {
    await ok(argv)
  }
  expect(await ok('cat /photos/old/trip/day/a')).toBe('one')
  expect(await json('audit --refused')).toEqual([])
  const replaced = client.downloadPath('/photos/old/trip/day/a', { cid: 'another' })
  await expect(replaced).rejects.toMatchObject({ code: 'FAILED_PRECONDITION' })
})

test('commands for the local node reject a remote node, and change neither', async () => {
  const { run, url } = await node()
  const env = { DPS_NODE: url, DPS_TOKEN: (await run('token create')).stdout }
  const mount = process.platform === 'linux' ? [`mount ${join(tempDir(), 'missing')}`] : []
  for (const argv of [...mount, 'reset --force', 'stop']) {
    const stderr = expect.stringContaining("must be run on the node's own machine")
    expect(await run(argv, { env }), argv).toMatchObject({ code: 2, stderr })
  }
  expect((await run('ls', { env })).stdout).toBe('photos/')
})
