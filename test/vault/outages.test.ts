// @module-tag full
/**
 * Stores that are busy, silent, slow or away for a while, and lines that are cut. Long jobs go on
 * where they were.
 */
import { once } from 'node:events'
import { mkdirSync, readdirSync, renameSync, rmdirSync } from 'node:fs'
import fs from 'node:fs/promises'
import { createServer, type RequestListener } from 'node:http'
import { syncBuiltinESMExports } from 'node:module'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import * as abort from '../../src/base/abort.js'
import { DpsError, MINUTE_MS, systemClock } from '../../src/base/index.js'
import { UnlockedVault } from '../../src/vault/index.js'
import { BlobIndex } from '../../src/vault/repository/blob-index.js'
import { FolderStore } from '../../src/vault/stores/folder-store.js'
import { openStore } from '../../src/vault/stores/open-store.js'
import { withDeletion } from '../../src/vault/stores/store.js'
import { KIB, MIB, randomBytes, sha256 } from '../support/data.js'
import { startPeer } from '../support/nodes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { Home } from './home.js'
import { Provider, type StoreRequest, s3Error } from './provider.js'
import { Traffic } from './traffic.js'

const LARGE = randomBytes(2 * MIB, 1)
const BUSY = s3Error(503, 'SlowDown', 'slow down')
const NOTICE = /warning: .*slow down; retrying for up to 5 minutes/

const readsPack = ({ method, name }: StoreRequest) => method === 'GET' && name.startsWith('packs/')

const isWaiting = async (home: Home) =>
  (await home.run('vault status')).stdout.includes('waiting for the storage service')

/** Divides the pauses of this process by a factor. @returns their sum before that */
function shortenPauses(factor: number): { totalMs: number } {
  const skipped = { totalMs: 0 }
  const { delay } = abort
  const spy = vi.spyOn(abort, 'delay').mockImplementation((ms, options) => {
    skipped.totalMs += ms
    return delay(ms / factor, options)
  })
  cleanUp(() => spy.mockRestore())
  return skipped
}

/** A store whose server is this function. */
async function storeWith(serve: RequestListener) {
  const server = createServer(serve).listen(0, '127.0.0.1')
  await once(server, 'listening')
  cleanUp(() => server.close().closeAllConnections())
  const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  const address = { location: 's3://bucket', endpoint, region: '', ca: '' }
  const store = await openStore(address, { accessKeyId: 'id', secretAccessKey: 'secret' })
  cleanUp(() => store.close())
  const notices: string[] = []
  store.patience.begin({ onWait: (notice) => notices.push(notice) })
  return { store, server, notices }
}

/** Answers a range of LARGE with at most so many bytes, and then cuts the connection. */
function sendRange(...[from, to, bytesMax]: [...Parameters<RequestListener>, number]): number {
  const [first, last] = from.headers.range!.match(/\d+/g)!.map(Number) as [number, number]
  const range = LARGE.subarray(first, last + 1)
  to.writeHead(206, { 'content-length': range.length })
  if (range.length <= bytesMax) to.end(range)
  else to.write(range.subarray(0, bytesMax), () => to.socket?.end())
  return Math.min(range.length, bytesMax)
}

test('a repeatedly interrupted download requests only the remainder, even after an outage', async () => {
  shortenPauses(1000)
  let [requests, sentBytes] = [0, 0]
  const { store, notices } = await storeWith((from, to) => {
    if (++requests === 1) {
      to.writeHead(200, { 'content-length': 100 }).write('<html>', () => to.socket?.end())
    } else if (requests > 4 && requests < 14) to.destroy()
    else sentBytes += sendRange(from, to, 200 * KIB)
  })
  expect(sha256(await store.read({ name: 'a' }, 0, LARGE.length, {}))).toBe(sha256(LARGE))
  expect(sentBytes).toBeLessThan(1.2 * LARGE.length)
  expect(notices).toEqual([expect.stringContaining('retrying'), ''])
})

test('the start of a longer response is not mistaken for the range, even if it is truncated exactly there', async () => {
  shortenPauses(1000)
  let requests = 0
  const { store } = await storeWith((from, to) => {
    if (++requests > 1) sendRange(from, to, MIB)
    else to.writeHead(200, { 'content-length': 100 }).write('<html>', () => to.socket?.end())
  })
  expect(sha256(await store.read({ name: 'a' }, 0, 6, {}))).toBe(sha256(LARGE.subarray(0, 6)))
})

test('a job waits five minutes for a store it has reached before, but not for a wrong address or credentials', async () => {
  const skipped = shortenPauses(1000)
  const clock = vi.spyOn(systemClock, 'monotonicMs').mockImplementation(() => skipped.totalMs)
  cleanUp(() => clock.mockRestore())
  let status = 403
  const { store, server, notices } = await storeWith((from, to) =>
    status === 206 ? sendRange(from, to, MIB) : to.writeHead(status).end(),
  )
  const read = () => store.read({ name: 'a' }, 0, 10, {})
  await expect(store.list('', {})).rejects.toThrow('denied access')
  const { port } = server.address() as AddressInfo
  const goAway = async () => {
    await new Promise((closed) => server.close(closed).closeAllConnections())
    await expect(read()).rejects.toThrow('is unreachable')
  }
  await goAway()
  expect(notices).toEqual([])

  await once(server.listen(port, '127.0.0.1'), 'listening')
  status = 206
  await read()
  await goAway()
  expect(notices).toHaveLength(2)
  expect(Math.round(skipped.totalMs / MINUTE_MS)).toBe(5)
})

test('a slow listing may take minutes, and an interrupted or stalled one is retried', async () => {
  const { setTimeout: realTimeout } = globalThis
  // The deadline of silence passes when the test says so, unless it was refreshed since the last
  // time.
  const deadlines = new Map<() => void, { isFresh: boolean }>()
  const timers = vi.spyOn(globalThis, 'setTimeout').mockImplementation((run, ms, ...rest) => {
    if (ms !== 30_000) return realTimeout(run, ms, ...rest)
    const deadline = { isFresh: true }
    deadlines.clear()
    deadlines.set(run, deadline)
    return { refresh: () => Object.assign(deadline, { isFresh: true }) } as never
  })
  cleanUp(() => timers.mockRestore())
  const isFresh = () => [...deadlines.values()][0]!.isFresh
  let requests = 0
  const { store, notices } = await storeWith(async (_, to) => {
    if (++requests === 1) return void to.write('<ListVers', () => to.socket?.end())
    if (requests === 2) {
      for (const pass of deadlines.keys()) pass()
      return
    }
    for (const piece of ['<ListVersionsResult>', '<Version><Key>a</Key>', '</Version>']) {
      for (const deadline of deadlines.values()) deadline.isFresh = false
      to.write(piece)
      await eventually('the bytes have put the deadline off', isFresh)
    }
    to.end('</ListVersionsResult>')
  })
  store.patience.noteRead()
  expect(await store.list('', {})).toMatchObject([{ name: 'a' }])
  expect(notices[0]).toContain('is not responding')
})

test('all long-running commands wait out a busy store, and report it', async () => {
  const provider = await Provider.start()
  const home = await Home.with({ small: 'fine' }, provider)
  await home.put({ large: LARGE })
  const next = new Home(await startPeer('next'), home)
  const { location } = home.place
  shortenPauses(10)
  const expectPatient = async (
    who: Home,
    command: string,
    begins: (request: StoreRequest) => boolean,
  ) => {
    let isOver = false
    let hasBegun = false
    provider.answer = (request) => {
      hasBegun ||= begins(request)
      return hasBegun && !isOver && BUSY
    }
    const onStderr = (text: string) => {
      isOver ||= NOTICE.test(text)
    }
    const { code, stderr } = await who.run(command, { onStderr })
    expect(stderr, command).toMatch(NOTICE)
    expect(code, `${command}: ${stderr}`).toBe(0)
  }
  await expectPatient(home, 'vault run', ({ sizeBytes }) => sizeBytes > MIB)
  await expectPatient(home, 'vault check', readsPack)
  await expectPatient(home, 'vault prune', ({ method }) => method === 'DELETE')
  await expectPatient(home, `vault restore ${location} --to ${tempDir()}`, readsPack)
  await expectPatient(home, `vault snapshots ${location}`, () => true)
  await expectPatient(next, `vault rebuild ${location}`, readsPack)
  expect((await next.run('cat /files/large')).bytes.equals(LARGE)).toBe(true)
})

test.for(['running', 'stopped'])(
  'recover waits out a busy store, and reads each table once, if the node is %s',
  async (state) => {
    const provider = await Provider.start()
    const home = await Home.with({ small: 'fine' }, provider)
    await home.peer.node.stop()
    const next = new Home(await startPeer('next'), home)
    if (state === 'stopped') await next.peer.node.stop()
    shortenPauses(10)
    const indexed = vi.spyOn(BlobIndex.prototype, 'add')
    cleanUp(() => indexed.mockRestore())
    let isOver = false
    provider.answer = (request) => readsPack(request) && !isOver && BUSY
    const onStderr = (text: string) => {
      isOver ||= NOTICE.test(text)
    }
    const command = `recover ${home.place.location} --rehearse --force`
    const { code, stdout, stderr } = await next.run(command, { onStderr })
    expect(stderr).toMatch(NOTICE)
    expect(code, stderr).toBe(0)
    expect(stdout).toContain('rebuilt the cluster')
    const tables = indexed.mock.calls.map(([{ name }]) => name)
    expect(tables).not.toEqual([])
    expect(tables).toEqual([...new Set(tables)])
  },
)

test('a restore waits for a briefly offline disk, and treats nothing as lost', async () => {
  const home = await Home.with({ large: LARGE })
  await home.peer.node.stop()
  const { location } = home.place
  const traffic = new Traffic()
  traffic.beforeRead = (bytes) => {
    if (bytes < MIB) return
    traffic.beforeRead = () => {}
    renameSync(location, `${location}.away`)
    mkdirSync(location)
  }
  const onStderr = (text: string) => {
    if (!text.includes('retrying')) return
    rmdirSync(location)
    renameSync(`${location}.away`, location)
  }
  expect(await home.restore('', undefined, { onStderr })).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('was not found; retrying'),
    tree: { 'files/large': sha256(LARGE) },
  })
})

/** Lets the next `stat` hang. `silence` lets the deadlines pass, and `answer` ends the call. */
function hangingFolder() {
  const root = tempDir()
  mkdirSync(join(root, 'keys'))
  const { setTimeout: realTimeout } = globalThis
  const deadlines: (() => void)[] = []
  const timers = vi.spyOn(globalThis, 'setTimeout').mockImplementation((run, ms, ...rest) => {
    if (ms === 30_000) deadlines.push(run)
    return realTimeout(run, ms, ...rest)
  })
  const { stat } = fs
  let answer!: () => void
  const stats = vi.spyOn(fs, 'stat').mockImplementationOnce(async (path) => {
    await new Promise<void>((resolve) => {
      answer = resolve
    })
    return stat(path)
  })
  syncBuiltinESMExports()
  cleanUp(() => {
    for (const spy of [timers, stats]) spy.mockRestore()
    syncBuiltinESMExports()
  })
  const silence = () => deadlines.splice(0).map((pass) => pass())
  return { root, store: new FolderStore(root), stats, silence, answer: () => answer() }
}

test('a call to a hung folder fails, and no other call occupies a thread until it responds', async () => {
  const { store, stats, silence, answer } = hangingFolder()
  const finding = store.find('a', {})
  silence()
  const hangs = { code: 'UNAVAILABLE', message: expect.stringContaining('is not responding') }
  await expect(finding).rejects.toMatchObject(hangs)
  await expect(store.find('b', {})).rejects.toMatchObject(hangs)
  expect(stats).toHaveBeenCalledTimes(1)
  answer()
  await eventually('it answers', () => store.list('', {}).then(Boolean, () => false))
})

test.each([true, false])(
  'a job waits for a hung folder, reports it, and then writes only if still permitted: %s',
  async (mayWrite) => {
    shortenPauses(10)
    const { root, store, silence, answer } = hangingFolder()
    const notices: string[] = []
    const checkMayWrite = async () => {
      if (!mayWrite) throw new DpsError('ABORTED', 'the turn is over')
    }
    store.patience.begin({ onWait: (notice) => notices.push(notice), checkMayWrite })
    store.patience.noteRead()
    const object = { name: 'keys/a', pieces: [LARGE], sizeBytes: LARGE.length, sha256: '' }
    const putting = store.put(object, {}).then(Boolean, () => false)
    silence()
    await eventually('it waits', () => notices.length > 0)
    answer()
    expect(await putting).toBe(mayWrite)
    expect(notices).toEqual([expect.stringContaining('is not responding; retrying'), ''])
    // It waits until the call that has hung writes, or has ended.
    await store.list('', {})
    await eventually('it has ended', () => readdirSync(join(root, '.dps-unfinished')).length === 0)
    expect(readdirSync(join(root, 'keys'))).toEqual(mayWrite ? ['a'] : [])
  },
)

test.each(['empty', 'unreachable'])(
  'a store that is %s for some requests is not reported as losing data, wherever the outage begins and ends',
  async (how) => {
    const home = await Home.with({ a: 'one' })
    await home.peer.node.stop()
    const address = { location: home.place.location, endpoint: '', region: '', ca: '' }
    const init = { address, login: undefined, words: home.words, indexPath: tempDir() }
    const vault = await UnlockedVault.open(init, {})
    cleanUp(() => vault.close())
    const { repository } = vault
    await repository.refresh({})
    const { store } = repository
    const mountPoint = new FolderStore(tempDir())
    let [requests, from, to] = [0, 0, 0]
    for (const method of ['list', 'find', 'read'] as const) {
      const real = store[method]
      vi.spyOn(store, method as 'find').mockImplementation(async (...call) => {
        const isAway = requests++ >= from && requests <= to
        if (isAway && how === 'unreachable') throw new DpsError('UNAVAILABLE', 'slow down')
        return Reflect.apply(real, isAway ? mountPoint : store, call)
      })
    }
    const root = Buffer.from(vault.choose({}).block.root, 'hex')
    for (const work of [() => repository.read(root), () => repository.refresh({})]) {
      for (from = 0; from < 3; from++) {
        for (to = from + 1; to < 10; to++) {
          requests = 0
          repository.reader.clearCache()
          await work().catch(({ code }) => expect(code).toBe('UNAVAILABLE'))
          expect(repository.losses, `requests ${from} to ${to}`).toBe(0)
        }
      }
    }
  },
)

test("a user's read of a cold file fails while a task keeps waiting", async () => {
  const provider = await Provider.start()
  const home = await Home.with({ large: LARGE }, provider)
  await home.cool(1)
  await home.ok('gc')
  shortenPauses(10)
  provider.answer = (request) => readsPack(request) && BUSY
  const checking = home.run('vault check')
  await eventually('the check waits', () => isWaiting(home))
  expect((await home.run('cat /files/large')).stderr).toContain('is currently unreachable')
  provider.behave()
  expect((await checking).code).toBe(0)
})

test('a write is not retried if another cluster has taken over the vault during the outage', async () => {
  const provider = await Provider.start()
  const home = await Home.with({ small: 'fine' }, provider)
  const next = new Home(await startPeer('next'), home)
  await next.ok(`vault rebuild ${home.place.location}`)
  await home.put({ late: 'new' })
  shortenPauses(10)
  provider.answer = ({ method, name }) => method === 'PUT' && name.startsWith('snapshots/') && BUSY
  const running = home.run('vault run')
  await eventually('the backup waits', () => isWaiting(home))
  await next.ok('vault take-over v')
  expect((await running).stderr).toContain('another cluster has taken over')
})

test('a job whose read was delayed rechecks its write permission once before the next write', async () => {
  shortenPauses(1000)
  let [reads, deletions, isWriter] = [0, 0, false]
  const { store } = await storeWith((from, to) => {
    if (from.method === 'DELETE') deletions++
    if (from.method === 'DELETE' || ++reads < 6) to.writeHead(deletions > 0 ? 204 : 503).end()
    else if (from.headers.range) sendRange(from, to, MIB)
    else to.writeHead(404).end()
  })
  const checkMayWrite = vi.fn(async () => {
    if (!isWriter) throw new DpsError('ABORTED', 'the turn is over')
  })
  store.patience.begin({ onWait() {}, checkMayWrite })
  const object = { name: 'a', sizeBytes: 10, storedAtMs: 0 }
  await store.read(object, 0, 10, {})
  await expect(withDeletion(store).remove(object, {})).rejects.toThrow('the turn is over')
  expect(deletions).toBe(0)
  isWriter = true
  await withDeletion(store).remove(object, {})
  await withDeletion(store).remove(object, {})
  expect(checkMayWrite).toHaveBeenCalledTimes(2)
})

test('a pack is sent only after the previous one is acknowledged, so a disconnect loses only one', async () => {
  const home = await Home.with({})
  await home.put({ large: LARGE })
  const { put } = FolderStore.prototype
  let [sending, most] = [0, 0]
  const spy = vi.spyOn(FolderStore.prototype, 'put')
  cleanUp(() => spy.mockRestore())
  spy.mockImplementation(async function (this: FolderStore, object, options) {
    most = Math.max(most, ++sending)
    const version = await put.call(this, object, options)
    // Time for the pack with the names to get ready.
    await abort.delay(100)
    sending--
    return version
  })
  await home.ok('vault run')
  expect(most).toBe(1)
})
