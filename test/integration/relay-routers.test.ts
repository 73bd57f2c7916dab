// @module-tag full
/** A drive behind a router is reached through a relay, in network namespaces that translate addresses. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { MIB, randomBytes, sha256 } from '../support/data.js'
import { pairDevice, TestDevice } from '../support/devices.js'
import { canMakeHomes, type HomeOptions, Internet } from '../support/homes.js'
import { untilStatus } from '../support/household.js'
import { hasLoopDisks, LoopDisk } from '../support/loop-disk.js'
import { rssAnon, type SpawnOptions, spawnNode, type TestNode } from '../support/processes.js'
import { spawnRelay, ticketIn } from '../support/relays.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { publishTemporarily, runTemporary, spawnTemporary } from '../support/temporary-peers.js'

const listen = '/ip4/0.0.0.0/tcp/4101'
const CHANGES_PORTS = { changesPorts: true }
const PATIENT = { timeoutMs: 120_000, everyMs: 500 }

/** Where a machine can be. Without options, it has a public address. */
const PLACES: Record<string, HomeOptions | undefined> = {
  reachable: undefined,
  'behind a router that keeps ports': {},
  'behind a router that changes ports': CHANGES_PORTS,
  'behind two routers': { isBehindCarrier: true },
}

function fileWith(bytes: Uint8Array, folder = tempDir()): string {
  writeFileSync(join(folder, 'file'), bytes)
  return join(folder, 'file')
}

async function fetch(ticket: string, prefix: string[]): Promise<string> {
  const out = join(tempDir(), 'file')
  const { code, stderr } = await runTemporary(['get', ticket, '-o', out, '--no-mdns'], { prefix })
  expect(code, stderr).toBe(0)
  return sha256(readFileSync(out))
}

/** Starts a relay at the host `r`, and a drive at `h` that uses it. */
async function household(place: HomeOptions | undefined, options: SpawnOptions = {}) {
  const internet = new Internet(cleanUp)
  const at = (name: string, where: HomeOptions | undefined) =>
    (where ? internet.home(name, where) : internet.server(name)).prefix
  const [relay, home] = await Promise.all([
    spawnRelay({ prefix: at('r', undefined) }),
    spawnNode({ prefix: at('h', place), listen, ...options }),
  ])
  await home.ok(['relay', 'add', (await relay.invite()).code, '--yes'])
  /** Returns the share of `sizeBytes` that passes through the relay during some work. */
  const relayedShare = async (sizeBytes: number, work: () => Promise<unknown>) => {
    const before = internet.receivedBytes('r')
    await work()
    return (internet.receivedBytes('r') - before) / sizeBytes
  }
  return { internet, at, relay, home, relayedShare }
}

async function invite(node: TestNode): Promise<string> {
  return JSON.parse((await node.ok(['cluster', 'invite', '--json'])).stdout).token
}

describe.skipIf(!canMakeHomes())('relay', () => {
  test.for(Object.keys(PLACES))(
    'from every place, a laptop pairs, syncs and fetches a ticket with a home that is %s',
    async (homePlace) => {
      const { at, relay, home, relayedShare } = await household(PLACES[homePlace])
      const published = randomBytes(MIB, 1)
      const ticket = ticketIn(await home.ok(['publish', fileWith(published)]))
      for (const [number, [place, options]] of Object.entries(PLACES).entries()) {
        const prefix = at(`l${number}`, options)
        const laptop = await pairDevice(home, { name: `laptop${number}`, prefix })
        const [folder, bytes] = [tempDir(), randomBytes(2 * MIB, 10 + number)]
        fileWith(bytes, folder)
        await laptop.ok(['sync', 'add', folder, `/${number}`])
        const share = await relayedShare(bytes.length, () => laptop.ok(['sync', 'run']))
        expect(sha256((await home.ok(['cat', `/${number}/file`])).bytes), place).toBe(sha256(bytes))
        // A busy machine can miss the short wait for a hole, so only the other cases are certain.
        const isImpossible =
          PLACES[homePlace] && [PLACES[homePlace], options].includes(CHANGES_PORTS)
        if (isImpossible) expect(share, place).toBeGreaterThan(1)
        expect(await fetch(ticket, prefix), place).toBe(sha256(published))
      }
      expect(rssAnon(relay.pid)).toBeLessThan(100e6)
    },
  )

  test.for([{}, { isBehindCarrier: true }])(
    'a laptop and a download leave the relay if the routers keep ports: %o',
    async (place) => {
      const { internet, at, home, relayedShare } = await household(place)
      // The relay is slow enough for the download to still be running when the hole is punched.
      internet.limit('r', '8mbit')
      const prefix = at('l', place)
      const laptop = await pairDevice(home, { prefix })
      const isDirect = async (seed: number) => {
        const input = randomBytes(MIB, seed)
        return (await relayedShare(MIB, () => laptop.ok(['put', '-', '/f'], { input }))) < 0.5
      }
      let attempts = 0
      await eventually('an upload is direct', () => isDirect(++attempts), PATIENT)
      const bytes = randomBytes(40 * MIB, 0)
      const ticket = ticketIn(await home.ok(['publish', fileWith(bytes)]))
      const share = await relayedShare(bytes.length, async () =>
        expect(await fetch(ticket, prefix)).toBe(sha256(bytes)),
      )
      expect(share).toBeLessThan(0.8)
    },
  )

  test('a laptop at home stays local, although the drive announces a public address and a relay', async () => {
    const env = { DPS_NETWORK_ANNOUNCE: '/ip4/11.77.0.11/tcp/4101' }
    const { internet, home, relayedShare } = await household(CHANGES_PORTS, { env })
    internet.forward('h', 4101)
    const laptop = await pairDevice(home, { prefix: internet.prefix('h') })
    const folder = tempDir()
    fileWith(randomBytes(2 * MIB, 1), folder)
    await laptop.ok(['sync', 'add', folder, '/synced'])
    expect(await relayedShare(2 * MIB, () => laptop.ok(['sync', 'run']))).toBeLessThan(0.1)
    await home.ok(['stat', '/synced/file'])
  })

  test('a laptop learns a new relay, and its upload continues there when the first one dies', async () => {
    const { internet, at, relay, home } = await household(CHANGES_PORTS)
    const laptop = await pairDevice(home, { prefix: at('l', CHANGES_PORTS) })
    const second = await spawnRelay({ prefix: at('s', undefined) })
    const { code, relay: name } = await second.invite()
    await home.ok(['relay', 'add', code, '--yes'])
    await laptop.ok(['ls'])

    for (const each of ['r', 's']) internet.limit(each, '40mbit')
    const bytes = randomBytes(40 * MIB, 1)
    const upload = laptop.ok(['put', fileWith(bytes), '/video'])
    const isBusy = (host: string) => internet.receivedBytes(host) > 5 * MIB
    const used = await eventually('the upload is running', () => ['r', 's'].find(isBusy))
    process.kill((used === 'r' ? relay : second).pid, 'SIGKILL')
    await upload
    expect(sha256((await home.ok(['cat', '/video'])).bytes)).toBe(sha256(bytes))
    await eventually('the dead relay is a problem', async () => {
      const { health, relays } = JSON.parse((await home.run(['status', '--json'])).stdout)
      expect(relays[1]).toMatchObject({ name, connected: used === 'r' })
      expect(health.problems).toContainEqual(expect.objectContaining({ code: 'relay-unreachable' }))
      return true
    })
  })

  test("strangers who flood one household leave another one's sync working", async () => {
    const { internet, at, relay, home } = await household(CHANGES_PORTS)
    const flooded = await spawnNode({ prefix: at('v', CHANGES_PORTS), listen })
    await flooded.ok(['relay', 'add', (await relay.invite('--limit', '128KiB')).code, '--yes'])
    const ticket = ticketIn(await flooded.ok(['publish', fileWith(randomBytes(64 * MIB, 1))]))
    const [prefix, before] = [at('f', CHANGES_PORTS), internet.receivedBytes('r')]
    const get = () => ['get', ticket, '-o', join(tempDir(), 'file'), '--no-mdns']
    const flood = Array.from({ length: 4 }, () => spawnTemporary(get(), { prefix }))
    await eventually('the flood has begun', () => internet.receivedBytes('r') > before + MIB)

    const laptop = await pairDevice(home, { prefix: at('l', CHANGES_PORTS) })
    // At the other household's limit, this would take longer than a command may.
    const [folder, bytes] = [tempDir(), randomBytes(24 * MIB, 2)]
    fileWith(bytes, folder)
    await laptop.ok(['sync', 'add', folder, '/synced'])
    await laptop.ok(['sync', 'run'])
    expect(sha256((await home.ok(['cat', '/synced/file'])).bytes)).toBe(sha256(bytes))
    expect(internet.receivedBytes('r') - before - bytes.length).toBeLessThan(64 * MIB)
    expect(rssAnon(relay.pid)).toBeLessThan(100e6)
    await Promise.all(flood.map((each) => each.interrupt()))
  })

  test("a spare at a relative's joins through the relay, and is reachable there itself", async () => {
    const { at, home } = await household(CHANGES_PORTS)
    // The files are then on members that can be reached only through their host.
    if (hasLoopDisks()) {
      const disks = [0, 1, 2].map(() => new LoopDisk(500 * MIB).folder)
      await home.ok(['disk', 'protect', ...disks])
      await untilStatus(home, /^The drive can tolerate the loss of 1 disk/)
    }
    await home.ok(['put', '-', '/photo'], { input: randomBytes(3 * MIB, 1) })
    const spare = await spawnNode({ prefix: at('s', CHANGES_PORTS), listen })
    await spare.ok(['cluster', 'join', '--part-time', await invite(home)])
    const isComplete = async () => {
      const { spares = [] } = JSON.parse((await home.run(['status', '--json'])).stdout)
      return typeof spares[0]?.completeAt === 'string'
    }
    await eventually('the spare has a copy', isComplete, PATIENT)
    await eventually('the spare uses the relay', () => spare.ok(['relay', 'ls']))

    await Promise.all([home.restart(), spare.restart()])
    await eventually('a write', () => home.ok(['put', '-', '/later'], { input: 'later' }), PATIENT)
    await eventually('it follows after a restart', () => spare.ok(['cat', '/later']), PATIENT)
    const ticket = ticketIn(await spare.ok(['publish', fileWith(randomBytes(MIB, 2))]))
    expect(await fetch(ticket, at('f', CHANGES_PORTS))).toBe(sha256(randomBytes(MIB, 2)))
  })

  test('a reachable member relays for strangers only after an admin has agreed', async () => {
    const internet = new Internet(cleanUp)
    const [server, home] = await Promise.all([
      spawnNode({ prefix: internet.server('s').prefix, listen }),
      spawnNode({ prefix: internet.home('h', CHANGES_PORTS).prefix, listen }),
    ])
    await home.ok(['cluster', 'join', '--full-time', await invite(server)])
    const { prefix } = internet.home('f', CHANGES_PORTS)
    const bytes = randomBytes(MIB, 1)
    const file = fileWith(bytes)
    const before = ticketIn(await home.ok(['publish', file]))
    const words = ['cat', before, '--no-mdns', '--timeout', '3s']
    expect((await runTemporary(words, { prefix })).stderr).toMatch(/^error: (?!unknown)/m)

    const { code } = JSON.parse((await server.ok(['relay', 'invite', '--json'])).stdout)
    await eventually('the drive has the feature', () => home.ok(['relay', 'add', code, '--yes']))
    expect(await fetch(ticketIn(await home.ok(['publish', file])), prefix)).toBe(sha256(bytes))
  })

  test('a machine without a drive publishes through its own relay', async () => {
    const internet = new Internet(cleanUp)
    const relay = await spawnRelay({ prefix: internet.server('r').prefix })
    const [dataDir, { prefix }] = [join(tempDir(), 'new'), internet.home('h', CHANGES_PORTS)]
    const machine = new TestDevice(dataDir, { prefix })
    await machine.ok(['relay', 'add', (await relay.invite()).code, '--yes'])
    const bytes = randomBytes(MIB, 1)
    const words = [fileWith(bytes), '--data-dir', dataDir]
    const { ticket } = await publishTemporarily(words, { prefix })
    expect(await fetch(ticket, internet.home('f', CHANGES_PORTS).prefix)).toBe(sha256(bytes))
    await machine.ok(['init'])
  })
})
