// @module-tag full
/** `get` and `cat` keep their progress, with a real node in this process. */
import * as fs from 'node:fs'
import { Agent, OutgoingMessage } from 'node:http'
import { Socket } from 'node:net'
import { join } from 'node:path'
import { beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { DownloadParts } from '../../src/cli/local/parts.js'
import { ApiClient } from '../../src/client/index.js'
import { CountingProxy } from '../support/counting-proxy.js'
import { MIB, randomBytes } from '../support/data.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { tempDir } from '../support/temp.js'
import { contentOf, localTree } from '../support/trees.js'
import { cli } from './support.js'

const film = randomBytes(20 * MIB, 1)
const clips = { a: film.subarray(0, 2 * MIB), b: film.subarray(2 * MIB, 6 * MIB) }
const CLIPS = { a: contentOf(clips.a), b: contentOf(clips.b), note: 'note' }

let peer: LocalPeer
const tokens = { owner: '', 'a limited user': '' }
const put = (path: string, bytes: Buffer, { client } = peer) => client.put(bytes, path)

beforeAll(async () => {
  peer = await startPeer('get')
  await peer.client.namespace.mkdir({ path: '/in/clips', parents: true })
  await put('/in/film', film)
  for (const [name, bytes] of Object.entries({ ...clips, note: Buffer.from('note') }))
    await put(`/in/clips/${name}`, bytes)
  tokens.owner = peer.node.api.token
  const limited = await cli([
    'token',
    'create',
    '--path',
    '/in',
    '--json',
    '--data-dir',
    peer.dataDir,
  ])
  tokens['a limited user'] = JSON.parse(limited.stdout).token
})

async function remote(token = tokens.owner) {
  const [line, cwd] = [await CountingProxy.to(peer.node.api.url), tempDir()]
  const env = { DPS_NODE: line.url, DPS_TOKEN: token }
  /** @param stopBytes after so many, the user presses Ctrl-C */
  const get = (args: string[], stopBytes?: number) =>
    cli(['get', ...args], {
      cwd,
      env,
      onStart: (signal) => stopBytes && line.cutEvery(stopBytes, 1, () => signal('SIGINT')),
    })
  const cat = (...args: string[]) => cli(['cat', ...args], { env })
  return { line, cwd, get, cat }
}

describe.each(['owner', 'a limited user'] as const)('for %s', (who) => {
  test('a download that is interrupted ten times transfers at most 20% extra bytes', async () => {
    const { line, cwd, get } = await remote(tokens[who])
    line.cutEvery(1.8 * MIB, 10)
    const { code, stderr } = await get(['/in/film'])
    expect([code, stderr.match(/retrying for up to 10 minutes/g)?.length]).toEqual([0, 10])
    expect(localTree(cwd)).toEqual({ film: contentOf(film) })
    expect(line.traffic.received).toBeLessThan(1.2 * film.length)
  })

  test('the next command resumes the partial file from its first corrupt byte', async () => {
    const { line, cwd, get } = await remote(tokens[who])
    const stopped = await get(['/in/film'], 16 * MIB)
    expect(stopped).toMatchObject({ code: 130, stderr: expect.stringContaining('.dps-part') })
    const part = join(cwd, fs.readdirSync(cwd)[0]!)
    fs.writeFileSync(part, fs.readFileSync(part).fill(0, 5 * MIB, 5 * MIB + 9))
    line.traffic.received = 0
    expect((await get(['/in/film'])).code).toBe(0)
    expect(localTree(cwd)).toEqual({ film: contentOf(film) })
    expect(line.traffic.received).toBeLessThan(15.2 * MIB)
  })
})

test.each([[[]], [['--force']]])(
  'a folder download resumes across disconnects and commands: %j',
  async (flags) => {
    const { line, cwd, get } = await remote()
    if (flags.length > 0) fs.mkdirSync(join(cwd, 'in'))
    expect((await get(['/in', ...flags], 20 * MIB)).code).toBe(130)
    const keptBytes = fs
      .readdirSync(cwd, { recursive: true, encoding: 'utf8' })
      .reduce((sum, name) => sum + fs.statSync(join(cwd, name)).size, 0)
    expect(keptBytes).toBeGreaterThan(4 * MIB)
    line.traffic.received = 0
    line.cutEvery(MIB, 3)
    expect((await get(['/in', ...flags])).code).toBe(0)
    expect(fs.readdirSync(cwd)).toEqual(['in'])
    expect(fs.readdirSync(join(cwd, 'in'))).toEqual(['clips', 'film'])
    expect(localTree(join(cwd, 'in/clips'))).toEqual(CLIPS)
    expect(fs.readFileSync(join(cwd, 'in/film')).equals(film)).toBe(true)
    expect(line.traffic.received).toBeLessThan(27 * MIB - keptBytes)
  },
)

test('deletes the partial file of an earlier version, and a stale one of another file', async () => {
  const { cwd, get } = await remote()
  await put('/changing', film)
  await get(['/changing'], 16 * MIB)
  await put('/changing', clips.b)
  await get(['/changing'])
  expect(localTree(cwd)).toEqual({ changing: CLIPS.b })
  await get(['/in/film'], 16 * MIB)
  await get(['/in/clips/note'])
  expect(fs.readdirSync(cwd)).toHaveLength(3)
  const now = vi.spyOn(Date, 'now').mockReturnValue(Date.now() + 8 * 24 * 3600_000)
  await new DownloadParts().begin(join(cwd, 'other'), 'other').finally(() => now.mockRestore())
  expect(fs.readdirSync(cwd)).toEqual(['changing', 'note'])
})

test.each(['path', 'CID'])('cat of a range by its %s resumes after disconnects', async (by) => {
  const { line, cat } = await remote(by === 'path' ? tokens['a limited user'] : tokens.owner)
  const { entry } = await peer.client.namespace.statPath({ path: '/in/film' })
  line.cutEvery(MIB, 3)
  const range = ['--offset', '7', '--length', `${6 * MIB}`]
  const { code, bytes, stderr } = await cat(by === 'path' ? '/in/film' : entry!.cid, ...range)
  expect([code, stderr.match(/retrying/g)?.length]).toEqual([0, 3])
  expect(bytes.equals(film.subarray(7, 7 + 6 * MIB))).toBe(true)
  expect(line.traffic.received).toBeLessThan(1.2 * bytes.length)
})

test('cat never mixes two versions of a file', async () => {
  const { line, cat } = await remote()
  await put('/replaced', clips.b)
  const { downloadPath } = ApiClient.prototype
  const spy = vi.spyOn(ApiClient.prototype, 'downloadPath')
  onTestFinished(() => spy.mockRestore())
  line.cutEvery(MIB, 1, () =>
    spy.mockImplementationOnce(async function (this: ApiClient, ...args) {
      await put('/replaced', film.subarray(0, clips.b.length))
      return await downloadPath.apply(this, args)
    }),
  )
  const { code, bytes, stderr } = await cat('/replaced')
  expect({ code, stderr }).toEqual({
    code: 1,
    stderr: expect.stringContaining('the file has changed'),
  })
  expect(bytes.equals(clips.b.subarray(0, bytes.length))).toBe(true)
})

test('it reconnects to the local node after a restart', async () => {
  const first = await startPeer('restarting')
  await put('/clip', clips.a, first)
  const { download } = ApiClient.prototype
  onTestFinished(() => void vi.restoreAllMocks())
  vi.spyOn(ApiClient.prototype, 'download').mockImplementationOnce(async function (
    this: ApiClient,
    ...args
  ) {
    await first.node.stop()
    await startPeer('restarting', {}, first.dataDir)
    return await download.apply(this, args)
  })
  const cwd = tempDir()
  const { code, stderr } = await cli(['get', '/clip', '--data-dir', first.dataDir], { cwd })
  expect({ code, stderr }).toEqual({ code: 0, stderr: expect.stringContaining('retrying') })
  expect(localTree(cwd)).toEqual({ clip: CLIPS.a })
})

test('it waits while this machine has no network', async () => {
  const { line, cwd, get } = await remote()
  const connect = vi.spyOn(Agent.prototype, 'createConnection')
  onTestFinished(() => connect.mockRestore())
  const error = Object.assign(new Error('connect ENETUNREACH'), { code: 'ENETUNREACH' })
  const fail = () => {
    const socket = new Socket()
    socket.write = () => true
    setImmediate(() => socket.destroy(error))
    return socket
  }
  line.cutEvery(MIB, 1, () => connect.mockImplementationOnce(fail))
  expect((await get(['/in/clips/b'])).code).toBe(0)
  expect(localTree(cwd)).toEqual({ b: CLIPS.b })
})

test('it fails if a proxy answers a range with the whole file', async () => {
  const { line, get } = await remote()
  const { setHeader } = OutgoingMessage.prototype
  const spy = vi.spyOn(OutgoingMessage.prototype, 'setHeader').mockImplementation(function (
    this: OutgoingMessage,
    name,
    value,
  ) {
    return name === 'range' ? this : setHeader.call(this, name, value)
  })
  onTestFinished(() => spy.mockRestore())
  line.cutEvery(MIB, 1)
  const { code, stderr } = await get(['/in/clips/a', '-o', '-'])
  expect({ code, stderr }).toEqual({
    code: 1,
    stderr: expect.stringContaining('ignores range requests'),
  })
})

test.each([
  ['overwritten', 1, (part: string) => fs.writeFileSync(part, 'other', { flag: 'r+' })],
  ['only touched', 0, () => {}],
])(
  'a partial file that is %s during the download gives exit code %i',
  async (_, expected, change) => {
    const { line, cwd, get } = await remote()
    const { download } = ApiClient.prototype
    const spy = vi.spyOn(ApiClient.prototype, 'download').mockImplementation(function (
      this: ApiClient,
      cid,
      options,
    ) {
      if (options?.offset) {
        const part = join(cwd, fs.readdirSync(cwd)[0]!)
        change(part)
        fs.utimesSync(part, 1, 1)
      }
      return download.call(this, cid, options)
    })
    onTestFinished(() => spy.mockRestore())
    line.cutEvery(3.5 * MIB, 1)
    expect((await get(['/in/clips/b'])).code).toBe(expected)
    expect(localTree(cwd)).toEqual(expected === 0 ? { b: CLIPS.b } : {})
  },
)

test('a symlink in a partially downloaded folder is not followed', async () => {
  const { cwd, get } = await remote()
  const elsewhere = tempDir()
  fs.writeFileSync(join(elsewhere, 'a'), 'mine')
  const { path } = await new DownloadParts().begin(join(cwd, 'in'), '/in')
  fs.mkdirSync(path)
  fs.symlinkSync(elsewhere, join(path, 'clips'), 'junction')
  expect((await get(['/in'])).code).toBe(0)
  expect([fs.readdirSync(cwd), localTree(elsewhere)]).toEqual([['in'], { a: 'mine' }])
})

test('a partial file is renamed on takeover, so that the original command can’t save it', async () => {
  const target = join(tempDir(), 'in')
  const { path } = await new DownloadParts().begin(target, '/in')
  fs.mkdirSync(path)
  const { earlier } = await new DownloadParts().begin(target, '/in')
  expect([path, ...earlier].map((each) => fs.existsSync(each))).toEqual([false, true])
})
