// @module-tag full
/**
 * What a node serves while it has no quorum, and which clusters keep theirs while a laptop is
 * closed.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { afterEach, describe, expect, test, vi } from 'vitest'
import { READING_COMMANDS } from '../../src/cli/program/reading.js'
import { connect } from '../../src/index.js'
import { cli } from '../cli/support.js'
import { type LocalPeer, startPeer, startPeers } from '../support/nodes.js'
import { S3Client } from '../support/s3-client.js'
import { eventually } from '../support/temp.js'

const FAST = { 'raft.election_timeout': 300 }
const HOUR_MS = 3_600_000
const SINCE = 'dps-stale-since'
/** What a browser adds to the requests of the web app. */
const FROM_PAGE = { 'sec-fetch-site': 'same-origin' }

afterEach(() => vi.useRealTimers())

function send({ node }: LocalPeer, path: string, init: RequestInit & { token?: string } = {}) {
  const headers = { authorization: `Bearer ${init.token ?? node.api.token}`, ...init.headers }
  return fetch(`${node.api.url}${path}`, { ...init, headers })
}

async function put(peer: LocalPeer, path: string, body: string): Promise<void> {
  const answer = await send(peer, `/v1/files${path}`, { method: 'PUT', body })
  expect(await answer.text()).toContain('"summary"')
}

const run = ({ dataDir }: LocalPeer, ...args: string[]) => cli([...args, '--data-dir', dataDir])

test('without a quorum, a node serves stale reads to people, reports their age, and refuses programs', async () => {
  const startMs = Date.now()
  const [first, other] = (await startPeers(2, FAST)) as [LocalPeer, LocalPeer]
  let peer = first
  await peer.client.namespace.mkdir({ path: '/docs' })
  await put(peer, '/docs/a.txt', 'old')
  await put(peer, '/docs/a.txt', 'hello')
  const { secret: token } = await peer.client.access.createToken({})
  const { secret: link } = await peer.client.access.createToken({ share: 'view', paths: ['/docs'] })
  const key = await peer.client.s3.createKey({})
  await peer.client.history.seal({})
  const s3 = () => new S3Client({ ...key, endpoint: peer.node.api.url })
  const unknownLink = `/v1/share/dps_0123456789_${'a'.repeat(43)}`
  expect((await send(peer, unknownLink)).status).toBe(401)
  expect((await send(peer, '/v1/files/docs/a.txt')).headers.has(SINCE)).toBe(false)
  await other.node.stop()
  const cutMs = Date.now()

  const expectStale = async (path: string, text: string, init: Parameters<typeof send>[2] = {}) => {
    const answer = await send(peer, path, init)
    expect(await answer.text(), path).toContain(text)
    expect(answer.ok, path).toBe(true)
    const sinceMs = Date.parse(answer.headers.get(SINCE) ?? '')
    expect(sinceMs, path).toBeGreaterThanOrEqual(startMs)
    expect(sinceMs, path).toBeLessThanOrEqual(cutMs)
  }
  // This one is under way when the node notices that it is alone.
  await expectStale('/v1/files/docs/a.txt', 'hello', { headers: FROM_PAGE })
  await expectStale('/v1/files/docs?zip=true', 'a.txt', { headers: FROM_PAGE })
  await expectStale(`/v1/share/${link}`, 'a.txt', { headers: FROM_PAGE })
  await expectStale(`/v1/shared/${link}/a.txt`, 'hello', { headers: FROM_PAGE })
  const accept = { 'dps-stale-reads': 'accept' }
  await expectStale('/dav/docs/a.txt', 'hello', { token, headers: accept })
  // Another node may have created this link.
  expect((await send(peer, unknownLink)).status).toBe(503)

  const operands: Record<string, string[]> = {
    find: ['*'],
    ...Object.fromEntries(
      ['cat', 'stat', 'versions', 'history find'].map((name) => [name, ['/docs/a.txt']]),
    ),
    ls: ['-l', '/docs'],
    du: ['/'],
    get: ['/docs', '-o', `${peer.dataDir}/got`],
    'history show': ['1'],
    'history diff': ['1'],
    'history export': [`${peer.dataDir}/exported`],
    'node what-if': ['n1'],
    'policy show': ['default'],
  }
  const silent: string[] = []
  for (const name of READING_COMMANDS) {
    // These two don't end.
    if (name === 'mount' || name === 'events') continue
    const { code, stderr } = await run(peer, ...name.split(' '), ...(operands[name] ?? []))
    if (!stderr.includes('may be out of date')) silent.push(name)
    // `status` also reports the missing quorum with its exit code.
    if (name !== 'status') expect({ name, code }, stderr).toEqual({ name, code: 0 })
    expect(stderr).not.toContain('error')
  }
  expect(silent).toEqual([])
  expect(await run(peer, 'trash', 'keep')).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('may be out of date'),
  })
  expect(await run(peer, 'cat', '/docs/a.txt')).toMatchObject({
    stdout: 'hello',
    stderr: expect.stringMatching(/^warning: this may be out of date: .* since \d{4}-.*\n$/),
  })
  const { stderr } = await run(peer, 'stat', '/docs/a.txt', '--json')
  expect(Date.parse(JSON.parse(stderr).staleSince)).toBeLessThanOrEqual(cutMs)

  const copy = `${peer.dataDir}/got/a.txt`
  writeFileSync(copy, 'newer')
  const mirror = ['get', '/docs', '-o', `${peer.dataDir}/got`, '--force']
  expect(await run(peer, ...mirror)).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('add --stale'),
  })
  expect(readFileSync(copy, 'utf8')).toBe('newer')
  expect(await run(peer, ...mirror, '--stale')).toMatchObject({ code: 0 })
  expect(readFileSync(copy, 'utf8')).toBe('hello')

  const accepting = await connect({ dataDir: peer.dataDir, onStale: () => {} })
  const { handle } = await accepting.edit.openRead({ client: 'test', path: '/docs/a.txt' })
  const lock = { handle, owner: 'me', isExclusive: true }
  const codeOf = (call: Promise<unknown>) =>
    call.then(
      () => 'answered',
      ({ code }) => code,
    )
  const statusOf = async (answer: Promise<{ status: number }>) => (await answer).status
  const firstOf = (pages: AsyncIterable<unknown>) => pages[Symbol.asyncIterator]().next()
  const refuse = { 'dps-stale-reads': 'refuse' }
  const json = { 'content-type': 'application/json' }
  const [codes, statuses] = await Promise.all([
    Promise.all(
      [
        peer.client.namespace.statPath({ path: '/docs' }),
        peer.client.downloadPath('/docs/a.txt'),
        firstOf(peer.client.namespace.listPath({ path: '/docs' })),
        firstOf(peer.client.namespace.followChanges({})),
        accepting.edit.testLock(lock),
        accepting.edit.openWrite({ client: 'test', path: '/docs/a.txt' }),
      ].map(codeOf),
    ),
    Promise.all(
      [
        s3().send('GET', '/docs/a.txt', { headers: accept }),
        send(peer, '/dps.api.v1.NamespaceService/StatPath', {
          method: 'POST',
          headers: json,
          body: '{"path":"/"}',
        }),
        // The old replica must not decide that a precondition has failed.
        send(peer, '/v1/files/docs/a.txt', {
          method: 'DELETE',
          headers: { ...accept, 'if-match': '"other"' },
        }),
        send(peer, '/dav/docs', { method: 'MKCOL', token }),
        // A sync client would delete the files that an old listing lacks.
        send(peer, '/remote.php/webdav/docs', {
          method: 'PROPFIND',
          token,
          headers: { depth: '1' },
        }),
        send(peer, '/dav/docs/', { method: 'PROPFIND', token, headers: { depth: '1' } }),
        send(peer, '/dav/docs/a.txt', { token }),
        send(peer, '/v1/files/docs/a.txt'),
        send(peer, '/v1/files/docs?zip=true', { token }),
        fetch(`${peer.node.api.url}/v1/shared/${link}/a.txt`),
        send(peer, '/v1/files/docs/a.txt', { headers: { ...FROM_PAGE, ...refuse } }),
      ].map(statusOf),
    ),
  ])
  accepting.close()
  expect(codes).toEqual(codes.map(() => 'UNAVAILABLE'))
  expect(statuses).toEqual(statuses.map(() => 503))

  await peer.node.stop()
  expect(await run(peer, 'cat', '/docs/a.txt')).toMatchObject({
    stdout: 'hello',
    stderr: expect.stringContaining('may be out of date: the node is not running'),
  })
  const allowing = { 's3.stale_reads': true, 'api.stale_reads': true }
  peer = await startPeer('n0', { ...FAST, ...allowing }, peer.dataDir)
  await expectStale('/dav/docs/', 'a.txt', { token, method: 'PROPFIND', headers: { depth: '1' } })
  await expectStale('/v1/files/docs/a.txt', 'hello')
  const object = await s3().send('GET', '/docs/a.txt')
  expect([object.text, object.headers.has(SINCE)]).toEqual(['hello', true])
  expect((await s3().send('GET', '/docs?list-type=2')).text).toContain('a.txt')

  const statusesAfter = async (hours: number) => {
    vi.useFakeTimers({ toFake: ['Date'], now: cutMs + hours * HOUR_MS })
    const all = [
      send(peer, '/v1/files/docs/a.txt'),
      send(peer, '/v1/files/docs/a.txt', { token }),
      send(peer, '/v1/files/docs/a.txt?stale=true', { token }),
      s3().send('GET', '/docs/a.txt'),
      send(peer, `/v1/shared/${link}/a.txt`),
    ]
    return await Promise.all(all.map(statusOf))
  }
  expect(await statusesAfter(0.9)).toEqual([200, 200, 200, 200, 200])
  expect(await statusesAfter(1.1)).toEqual([200, 200, 200, 200, 503])
  expect(await statusesAfter(24.1)).toEqual([200, 503, 503, 503, 503])
  // Setting the clock back gives nobody more time.
  expect(await statusesAfter(-5)).toEqual([200, 503, 503, 503, 503])
  vi.useRealTimers()

  await startPeer(
    'n1',
    { ...FAST, 'network.bootstrap': (await peer.client.node.id({})).addrs },
    other.dataDir,
  )
  await eventually('answers are current again', async () => {
    const answer = await send(peer, `/v1/shared/${link}/a.txt`)
    return answer.ok && !answer.headers.has(SINCE)
  })
})

describe('with a laptop', () => {
  async function join(first: LocalPeer, name: string, answer?: string) {
    const peer = await startPeer(name, FAST)
    const { token } = await first.client.cluster.invite({})
    const person = answer !== undefined && {
      hasBattery: true,
      stdinTty: true,
      stdin: [Buffer.from(answer)],
    }
    const kind = answer === undefined ? ['--full-time'] : []
    const { stderr } = await cli(['cluster', 'join', token, ...kind, '--data-dir', peer.dataDir], {
      ...person,
    })
    return { ...peer, stderr }
  }

  test('the desktop reads and writes while the laptop is closed', async () => {
    const desktop = await startPeer('desktop', FAST)
    const laptop = await join(desktop, 'laptop', '\n')
    expect(laptop.stderr).toContain('Join as a part-time node? [Y/n]')
    expect(laptop.stderr).toContain(
      'if laptop is offline, desktop can still read and write; if desktop is offline, laptop can only read the files stored on it',
    )
    await put(laptop, '/a', 'from the laptop')
    await laptop.node.stop()
    await put(desktop, '/b', 'alone')
    const answer = await send(desktop, '/v1/files/a')
    expect([await answer.text(), answer.headers.has(SINCE)]).toEqual(['from the laptop', false])
  })

  test('a machine with the same name as a member is told how to get its own, and stat shows it', async () => {
    const first = await startPeer('vm', FAST)
    const second = await join(first, 'vm')
    const [, id] = /node set (\w{12}) --name NAME/.exec(second.stderr) ?? []
    expect(second.stderr).not.toMatch(/12D3\w{40}/)
    const run = (...argv: string[]) => cli([...argv, '--data-dir', second.dataDir])
    expect(await run('node', 'set', id!, '--name', 'laptop')).toMatchObject({ code: 0 })
    await put(second, '/a', 'text')
    expect((await run('stat', '/a')).stdout).toMatch(/^Stored on +laptop$/m)
  })

  async function twoAndLaptop() {
    const desktop = await startPeer('desktop', FAST)
    const nas = await join(desktop, 'nas')
    expect(nas.stderr).toMatch(
      /if (desktop or nas|nas or desktop) is offline, the drive is read-only/,
    )
    const laptop = await join(desktop, 'laptop', 'y\n')
    expect(laptop.stderr).toContain(
      'if any one machine is offline, the others can still read and write',
    )
    await eventually('all three vote', async () => {
      const { members } = await desktop.client.cluster.clusterStatus({})
      return members.filter(({ role }) => role === 'voter').length === 3
    })
    return { desktop, nas, laptop }
  }

  test('the loss of one of two full-time nodes is tolerated while the laptop is on', async () => {
    const { desktop, nas, laptop } = await twoAndLaptop()
    await desktop.node.stop()
    await put(nas, '/a', 'still written')
    await put(laptop, '/b', 'here too')
    expect(await (await send(nas, '/v1/files/b')).text()).toBe('here too')
  })

  test('one of two full-time nodes can be removed while the laptop is closed', async () => {
    const { desktop, laptop } = await twoAndLaptop()
    await laptop.node.stop()
    await eventually('the laptop is silent', async () => {
      const { members } = await desktop.client.cluster.clusterStatus({})
      return members.some(({ state }) => state !== 'online')
    })
    await desktop.client.cluster.remove({ peer: 'nas' })
    await put(desktop, '/a', 'alone')
  })
})

test.for([
  [
    24 * HOUR_MS,
    'Users can still read files, but in about 23 hours access will be limited to the owner',
  ],
  [1, 'Only the owner of this machine can still read'],
] as const)(
  'without a quorum, messages name the offline machine, say who can read, and suggest a fix (%i ms)',
  async ([readsForMs, readers]) => {
    const flags = { ...FAST, 'api.stale_reads_for': readsForMs }
    const [peer, other] = (await startPeers(2, flags)) as [LocalPeer, LocalPeer]
    await other.node.stop()
    const expected = new RegExp(`n1 is offline. ${readers}.*start n1.*dps-node recover`, 's')
    for (const command of ['mkdir /new', 'status', 'cluster status']) {
      await eventually(`${command} explains it`, async () => {
        const { stdout, stderr } = await run(peer, ...command.split(' '))
        return expected.test(stdout + stderr)
      })
    }
    await run(peer, 'cluster', 'recover', '--force')
    expect(await run(peer, 'mkdir', '/after')).toMatchObject({ code: 0, stderr: '' })
  },
)
