// @module-tag full
/** `publish` gives a ticket that works on any machine, and any receiver can use it safely. */
import { execFileSync, spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import {
  chmodSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { parseTicket } from '../../src/cli/api/ticket-codec.js'
import { pairDevice } from '../support/devices.js'
import { jsonLines, spawnNode } from '../support/processes.js'
import { scanScreen, visibleLines } from '../support/qr-codes.js'
import { canMount, fillWith, smallDisk } from '../support/small-disk.js'
import { eventually, tempDir } from '../support/temp.js'
import { publishTemporarily, runTemporary, spawnTemporary } from '../support/temporary-peers.js'

/** Writes files with these paths and contents into a new folder. */
function folderWith(files: Record<string, string | Buffer>): string {
  const folder = tempDir()
  for (const [path, content] of Object.entries(files)) {
    mkdirSync(join(folder, path, '..'), { recursive: true })
    writeFileSync(join(folder, path), content)
  }
  return folder
}

const textOf = (...path: string[]) => readFileSync(join(...path), 'utf8')
const ticketsIn = (text: string) => text.match(/dps1\w+/g) ?? []
const catOf = async (ticket: string) => (await runTemporary(['cat', ticket])).stdout

test('publish: a paired laptop and a stopped node give a ticket, and refuse what needs a node', async () => {
  const cwd = folderWith({ 'plan.txt': 'the plan' })
  const node = await spawnNode()
  const laptop = await pairDevice(node)
  const remote = { DPS_NODE: node.api, DPS_TOKEN: node.token }
  const check = async (env: Record<string, string>) => {
    const publisher = await publishTemporarily(['plan.txt'], { cwd, env })
    expect(publisher.stderr).toMatch(/add --web.*stores nothing/s)
    expect(await catOf(publisher.ticket)).toBe('the plan')
    expect(await publisher.interrupt()).toBe(0)
  }
  await check(remote)
  await node.stop()
  for (const { dataDir } of [laptop, node]) {
    const env = { DPS_PATH: dataDir }
    await check(env)
    for (const flags of [
      ['--replicate', '1'],
      ['--ttl', '1h'],
      ['--policy', '2-copies'],
    ]) {
      const { code, stdout, stderr } = await runTemporary(['publish', 'plan.txt', ...flags], {
        cwd,
        env,
      })
      expect([code !== 0, stdout, stderr]).toEqual([true, '', expect.stringContaining(flags[0]!)])
    }
  }
  expect((await node.ok(['pin', 'ls'])).stdout).toBe('')
  const stored = await node.ok(['publish', '--store', 'plan.txt'], { cwd })
  expect([ticketsIn(stored.stdout), stored.stderr]).toEqual([
    [],
    expect.stringContaining('no ticket'),
  ])
})

test.each(['cluster_only', 'local_only'])(
  'publish: a node in the mode %s names --serve',
  async (mode) => {
    const cwd = folderWith({ 'plan.txt': 'the plan' })
    // The command doesn't see this setting, and has to ask the node.
    const node = await spawnNode({ env: { DPS_NODE_MODE: mode } })
    for (const env of [{}, { DPS_NODE_MODE: mode }] as Record<string, string>[]) {
      const { code, stdout, stderr } = await node.run(['publish', 'plan.txt'], { cwd, env })
      expect([code, stdout, stderr]).toEqual([1, '', expect.stringContaining('--serve')])
    }
    expect((await node.ok(['pin', 'ls'])).stdout).toBe('')
  },
)

test('publish -: a temporary peer serves stdin, and leaves no file behind', async () => {
  const TMPDIR = tempDir()
  const publisher = spawnTemporary(['publish', '-', '--name', 'note.txt'], { env: { TMPDIR } })
  publisher.stdin.end('from a pipe')
  const ticket = await eventually('a ticket', () => ticketsIn(publisher.stdout)[0])
  expect([parseTicket(ticket).name, await catOf(ticket)]).toEqual(['note.txt', 'from a pipe'])
  await publisher.interrupt()
  expect(readdirSync(TMPDIR).filter((name) => name.startsWith('dps-publish'))).toEqual([])
})

test('publish a b c: prints one ticket, except for scripts', async () => {
  const cwd = folderWith({ 'a.txt': 'first', 'other/a.txt': 'second', 'album/c': 'third' })
  const args = ['-r', 'a.txt', 'other/a.txt', 'album']
  const node = await spawnNode()
  const outputs = [
    (await node.ok(['publish', ...args], { cwd })).stdout,
    (await publishTemporarily(args, { cwd })).stdout,
  ]
  for (const tickets of outputs.map(ticketsIn)) {
    expect(tickets).toHaveLength(1)
    const out = tempDir()
    await runTemporary(['get', tickets[0]!], { cwd: out })
    const texts = ['a.txt', 'a (2).txt', 'album/c'].map((path) =>
      textOf(out, 'a.txt and 2 more', path),
    )
    expect(texts).toEqual(['first', 'second', 'third'])
  }
  const events = jsonLines((await node.ok(['publish', '--json', ...args], { cwd })).stdout)
  const tickets = events.filter(({ event }) => event === 'ticket')
  expect(tickets.map(({ name }) => name)).toEqual(['a.txt', 'a.txt', 'album'])
  expect((await node.ok(['publish', '-Q', ...args], { cwd })).stdout).toBe(`${tickets[2]!.cid}\n`)

  const hostAndPort = `localhost:${node.addrs[0]!.split('/')[4]}`
  const found = await runTemporary(['cat', tickets[0]!.cid as string, '--bootstrap', hostAndPort])
  expect(found.stdout).toBe('first')
})

test.each(['a temporary peer', 'a node'])(
  'get TICKET with %s: an existing folder means inside',
  async (kind) => {
    const cwd = folderWith({ 'project/notes.txt': 'theirs', 'Downloads/notes.txt': 'mine' })
    const node = kind === 'a node' ? await spawnNode() : undefined
    const { ticket } = await publishTemporarily(['-r', 'project'], { cwd })
    const get = (...flags: string[]) =>
      node?.run(['get', ticket, ...flags], { cwd }) ??
      runTemporary(['get', ticket, ...flags], { cwd })
    expect(await get('-o', 'Downloads/', '--force')).toMatchObject({ code: 0 })
    expect(textOf(cwd, 'Downloads/project/notes.txt')).toBe('theirs')
    writeFileSync(join(cwd, 'Downloads/project/notes.txt'), 'edited')
    chmodSync(join(cwd, 'Downloads/project/notes.txt'), 0o700)
    expect((await get('-o', 'missing/')).stderr).toContain('does not exist')
    expect((await get('-o', 'Downloads')).stderr).toContain('Downloads/project already exists')
    for (const earlier of ['Downloads/project', 'Downloads/project/']) {
      const { code, stderr } = await get('-o', earlier, '--force')
      expect([code, stderr]).toEqual([
        2,
        expect.stringMatching(/name its parent: -o \S*Downloads --force/),
      ])
    }
    expect(await get('-o', 'renamed')).toMatchObject({ code: 0 })
    expect((await get('-o', 'renamed', '--force')).stderr).toContain('rename it to project')
    expect(await get('-o', 'Downloads', '--force')).toMatchObject({ code: 0 })
    expect(textOf(cwd, 'Downloads/project/notes.txt')).toBe('theirs')
    expect(statSync(join(cwd, 'Downloads/project/notes.txt')).mode & 0o777).toBe(0o700)
    expect(textOf(cwd, 'Downloads/notes.txt')).toBe('mine')
  },
)

test.skipIf(!canMount())(
  'get: checks the free space first, and keeps its part if the disk fills up',
  async () => {
    const disk = smallDisk(64_000_000)!
    const bytes = randomBytes(30_000_000)
    const cwd = folderWith({ film: bytes, 'large/film': bytes, 'large/b': bytes, 'large/c': bytes })
    const node = await spawnNode()
    const large = await publishTemporarily(['-r', 'large'], { cwd })
    const args = ['get', large.ticket, '-o', disk]
    for (const { code, stderr } of [await runTemporary(args), await node.run(args)])
      expect([code, stderr]).toEqual([1, expect.stringContaining('the download needs 85.8 MiB')])
    const parts = () => readdirSync(disk).filter((name) => name.endsWith('.dps-part'))
    expect(parts()).toEqual([])

    const env = { DPS_EXCHANGE_UPLOAD_LIMIT: '6MB' }
    const { ticket } = await publishTemporarily(['film'], { cwd, env })
    const first = spawnTemporary(['get', ticket, '-o', disk])
    await eventually('it has begun', () => readFileSync(join(disk, parts()[0]!)).length > 0)
    fillWith(join(disk, 'other'))
    expect([await first.exited, first.stderr]).toEqual([1, expect.stringContaining('is kept')])
    rmSync(join(disk, 'other'))
    const { stdout } = await runTemporary(['get', '--json', ticket, '-o', disk])
    expect(jsonLines(stdout).at(-1)!.resumedBytes).toBeGreaterThan(0)
    expect(readFileSync(join(disk, 'film')).equals(bytes)).toBe(true)
  },
)

async function linkTo(args: string[], cwd: string): Promise<string> {
  const publisher = await publishTemporarily(['--web', ...args], { cwd })
  expect(publisher.stderr).toContain("this link isn't encrypted")
  expect(publisher.stdout).toContain('█')
  return /^link (\S+)$/m.exec(publisher.stdout)![1]!
}

test('publish --web: serves only that file, as a download with ranges', async () => {
  const bytes = randomBytes(1_000_000)
  const cwd = folderWith({ 'page ü.html': bytes, secret: 'secret' })
  const link = await linkTo(['page ü.html'], cwd)
  expect(link).toMatch(/^http:\/\/127\.0\.0\.1:\d+\/[0-9a-f]{32}$/)
  const whole = await fetch(link)
  expect(whole.headers.get('content-disposition')).toMatch(/^attachment.*page%20%C3%BC\.html$/)
  expect(Buffer.from(await whole.arrayBuffer()).equals(bytes)).toBe(true)
  const ranged = (range: string, more = {}) => fetch(link, { headers: { range, ...more } })
  const part = await ranged('bytes=262000-600000')
  expect([part.status, part.headers.get('content-range')]).toEqual([
    206,
    'bytes 262000-600000/1000000',
  ])
  expect(Buffer.from(await part.arrayBuffer()).equals(bytes.subarray(262_000, 600_001))).toBe(true)
  expect((await ranged('bytes=1000000-')).status).toBe(416)
  expect((await ranged('bytes=5-', { 'if-range': '"other"' })).status).toBe(200)
  for (const other of [
    new URL('/', link),
    new URL('/secret', link),
    `${link}/secret`,
    link.slice(0, -1),
  ])
    expect((await fetch(other)).status).toBe(404)
  expect((await fetch(link, { method: 'PUT' })).status).toBe(405)

  writeFileSync(join(cwd, 'page ü.html'), randomBytes(1_000_000))
  await expect(fetch(link).then((response) => response.arrayBuffer())).rejects.toThrow()
})

test.skipIf(spawnSync('python3', ['--version']).status !== 0)(
  'publish --web: serves a folder as a zip, without what was excluded',
  async () => {
    const bytes = randomBytes(700_000)
    const cwd = folderWith({ 'album/sub/a': bytes, 'album/empty': '', 'album/.env': 'secret' })
    symlinkSync('../outside', join(cwd, 'album/link'))
    const response = await fetch(await linkTo(['-r', 'album'], cwd))
    expect(response.headers.get('content-disposition')).toContain('album.zip')
    const out = folderWith({ zip: Buffer.from(await response.arrayBuffer()) })
    execFileSync('python3', ['-m', 'zipfile', '-e', 'zip', '.'], { cwd: out })
    expect(readdirSync(join(out, 'album')).sort()).toEqual(['empty', 'sub'])
    expect(readFileSync(join(out, 'album/sub/a')).equals(bytes)).toBe(true)
  },
)

test('publish: a script fails with a hint if its node is stopped, unless it asks to serve', async () => {
  const cwd = folderWith({ 'plan.txt': 'the plan' })
  const env = { DPS_PATH: join(tempDir(), 'node') }
  expect((await runTemporary(['init'], { env })).code).toBe(0)
  for (const flags of [['-q'], ['-Q'], ['--json'], ['-Q', '--no-mdns']]) {
    const result = await runTemporary(['publish', 'plan.txt', ...flags], { cwd, env })
    expect(result.code).not.toBe(0)
    expect(result.stdout + result.stderr).toMatch(/no node is running.*--store.*--serve/s)
  }
  const stored = await runTemporary(['publish', 'plan.txt', '-Q', '--store'], { cwd, env })
  expect(stored.code).toBe(0)
  for (const flag of ['--serve', '--web']) {
    const publisher = await publishTemporarily(['plan.txt', '-Q', flag], { cwd, env })
    expect([await publisher.interrupt(), publisher.stdout]).toEqual([0, stored.stdout])
  }
})

/** Starts `publish --web --json`, and returns its link and its events. */
async function publishToWeb(args: string[], cwd: string) {
  const publisher = spawnTemporary(['publish', '--web', '--json', ...args], { cwd })
  const events = (name: string) =>
    jsonLines(publisher.stdout.replace(/[^\n]+$/, '')).filter(({ event }) => event === name)
  const { url } = await eventually('a link', () => events('link')[0])
  const read = async (init: RequestInit = {}) =>
    (await (await fetch(url as string, init)).arrayBuffer()).byteLength
  /** Waits for one download to be reported, and returns the closing event. */
  const finish = async () => {
    await eventually('a download', () => events('downloaded').length > 0)
    await publisher.interrupt()
    return events('stopped')[0]!
  }
  return { url: new URL(url as string), events, read, finish }
}

/** Requests the link, and resets the connection once the server has sent everything. */
async function abortDownload(url: URL): Promise<void> {
  const socket = connect({ host: url.hostname, port: Number(url.port), allowHalfOpen: true })
  socket.resume().write(`GET ${url.pathname} HTTP/1.1\r\nHost: ${url.host}\r\n\r\n`)
  await once(socket, 'end')
  // A reset is what the kernel sends for a program that exits without reading its data.
  await once(socket.resetAndDestroy(), 'close')
}

test('publish --web: counts all bytes, but only whole files as downloads', async () => {
  const cwd = folderWith({ film: randomBytes(1_000_000) })
  const { url, events, read, finish } = await publishToWeb(['film'], cwd)
  const range = (bytes: string) => read({ headers: { range: `bytes=${bytes}` } })
  await read({ method: 'HEAD' })
  await range('-100')
  await range('2000000-')
  await abortDownload(url)
  const got = await runTemporary(['get', events('ticket')[0]!.ticket as string], { cwd: tempDir() })
  expect([got.code, events('downloaded')]).toEqual([0, []])
  await range('400000-')
  const { sentBytes, ...counts } = await finish()
  expect(counts).toMatchObject({ peers: 1, browsers: 1, downloads: 1 })
  // The peer also received the manifest.
  expect(Math.floor((sentBytes as number) / 10_000)).toBe(260)
})

test('publish --web: reports the size of a zip, and not its HEAD as a download', async () => {
  const cwd = folderWith({ 'album/a': randomBytes(300_000) })
  const { url, read, finish } = await publishToWeb(['-r', 'album'], cwd)
  await read({ method: 'HEAD' })
  await abortDownload(url)
  const sentBytes = 2 * (await read())
  expect(await finish()).toMatchObject({ peers: 0, browsers: 1, downloads: 1, sentBytes })
})

test('publish --web: on a terminal, the link and its QR code are the last output', async () => {
  const publisher = spawnTemporary(['publish', '--web', 'a'], {
    cwd: folderWith({ a: 'text' }),
    env: { NO_COLOR: '', TERM: 'xterm' },
    nodeFlags: [
      '--import',
      'data:text/javascript,process.stdout.isTTY=true;process.stderr.write=(...a)=>process.stdout.write(...a)',
    ],
  })
  const url = await eventually(
    'a code',
    () => /^link (\S+)\n(.*\n){19}/m.exec(publisher.stdout)?.[1],
  )
  const screen = visibleLines(publisher.stdout).join('\n')
  expect(screen).toMatch(/isn't encrypted.*Ctrl-C\nlink /s)
  expect([scanScreen(screen, 'dark'), scanScreen(screen, 'light')]).toEqual([url, url])
  await (await fetch(url)).text()
  await eventually('a download', () => publisher.stdout.includes('has downloaded'))
  await publisher.interrupt()
  expect(publisher.stdout).toContain('sent 4 B to 1 browser (1 complete download)')
})
