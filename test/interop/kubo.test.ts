// @module-tag full
/** Kubo and this program exchange files, in both directions. */
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { describeTree, MIB, randomBytes, sha256 } from '../support/data.js'
import { canMakeHosts, loneHost } from '../support/hosts.js'
import { hasKubo, type Kubo, startKubo } from '../support/kubo.js'
import { runCli, spawnNode } from '../support/processes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'

const large = randomBytes(3 * MIB, 5)

function someFolder(): string {
  const folder = join(tempDir(), 'folder')
  mkdirSync(join(folder, 'many'), { recursive: true })
  writeFileSync(join(folder, 'large'), large)
  writeFileSync(join(folder, 'empty'), '')
  symlinkSync('many/1', join(folder, 'link'))
  for (let n = 0; n < 60; n++) writeFileSync(join(folder, 'many', `${n}`), `file ${n}`)
  return folder
}

test.skipIf(!hasKubo)('get and cat fetch content from Kubo over HTTP and Bitswap', async () => {
  // So small that `many` becomes a tree of blocks.
  const kubo = await startKubo({
    settings: { 'Import.UnixFSHAMTDirectorySizeThreshold': '"1KiB"' },
  })
  const folder = someFolder()
  const out = tempDir()
  const env = { DPS_GET_IPFS_GATEWAYS: kubo.gateway, DPS_PATH: join(out, 'none') }
  for (const version of ['0', '1']) {
    const cid = kubo.run('add', '-r', '-Q', '--cid-version', version, folder)
    const copy = join(out, version)
    const got = await runCli(['get', cid, '-o', copy], { env })
    expect(got).toMatchObject({ code: 0, stderr: '' })
    expect(await describeTree(copy)).toEqual(await describeTree(folder))
    const direct = join(out, `${version} direct`)
    const fetched = await runCli(['get', cid, '-o', direct, '--from', kubo.addr])
    expect(fetched).toMatchObject({ code: 0, stderr: '' })
    expect(await describeTree(direct)).toEqual(await describeTree(folder))
    const range = ['--offset', '1000000', '--length', '600000']
    const { bytes } = await runCli(['cat', `${cid}/large`, ...range, '--from', kubo.addr])
    expect(bytes.equals(large.subarray(1_000_000, 1_600_000))).toBe(true)
  }
})

test.skipIf(!hasKubo)('Kubo fetches what publish --ipfs offers, over Bitswap', async () => {
  const kubo = await startKubo()
  const node = await spawnNode({ env: { DPS_IPFS_BITSWAP: 'true' } })
  const folder = someFolder()
  const { stdout, stderr } = await node.ok(['publish', '-r', '--ipfs', folder])
  expect(stderr).toMatch(/^note: this is public[^\n]*\n$/)
  const cid = /^ipfs +(\w+) folder$/m.exec(stdout)![1]!
  // Kubo gives up after 5 seconds, which may be too short on a busy machine.
  await eventually('a connection', () => kubo.run('swarm', 'connect', node.addrs[0]!) !== '')
  const range = kubo.read('cat', '--offset=1000000', '--length=600000', `${cid}/large`)
  expect(range.equals(large.subarray(1_000_000, 1_600_000))).toBe(true)
  const copy = join(tempDir(), 'copy')
  kubo.run('get', '--progress=false', '-o', copy, cid)
  expect(await describeTree(copy)).toEqual(await describeTree(folder))
})

test.skipIf(!hasKubo)(
  'publish --ipfs produces the same CIDs as Kubo, and both gateways resolve paths alike',
  async () => {
    const kubo = await startKubo()
    const node = await spawnNode({ env: { DPS_IPFS_GATEWAY: 'true' } })
    const folder = someFolder()
    mkdirSync(join(folder, 'hollow'))
    writeFileSync(join(folder, '.hidden é'), 'hidden')
    const cidOf = async (path: string) => {
      const { stdout } = await node.ok(['publish', '-r', '--hidden', '--ipfs', path])
      const cid = kubo.run('add', '-r', '-Q', '--hidden', '--cid-version', '1', path)
      expect(/^ipfs +(\w+) /m.exec(stdout)?.[1], path).toBe(cid)
      return cid
    }
    await cidOf(join(folder, 'empty'))
    const root = await cidOf(folder)

    const answerOf = async (gateway: string, path: string) => {
      const response = await fetch(`${gateway}/ipfs/${root}${path}`)
      const bytes = Buffer.from(await response.arrayBuffer())
      return { status: response.status, body: response.ok ? sha256(bytes) : '' }
    }
    const queries = ['raw', 'car', 'car&dag-scope=entity', 'car&dag-scope=block'].map(
      (format) => `?format=${format}`,
    )
    const files = ['/large', '/empty', '/many/7', '/.hidden%20%C3%A9']
    const paths = [
      ...files,
      ...['', '/many/', '/hollow', '/link', ...files].flatMap((path) =>
        queries.map((query) => path + query),
      ),
      '/missing',
      '/missing?format=raw',
      '/large/below?format=raw',
      '?format=car&dag-scope=some',
    ]
    for (const path of paths) {
      expect(await answerOf(node.api, path), path).toEqual(await answerOf(kubo.gateway, path))
    }
  },
)

test('Kubo finds the node in the IPFS DHT by CID alone', async ({ skip }) => {
  if (!hasKubo) return skip('there is no Kubo')
  if (!canMakeHosts()) return skip('it needs root and `ip netns`')
  // The DHT of IPFS ignores private addresses. These count as public, and lead nowhere outside of
  // this host.
  const ips = ['11.77.0.1', '12.77.0.1', '13.77.0.1', '14.77.0.1']
  const prefix = loneHost(ips, cleanUp)
  const [firstAddr, secondAddr, readerAddr, nodeAddr] = ips.map((ip) => `/ip4/${ip}/tcp/4001`)
  const at = (addr?: string) => ({ prefix, settings: { 'Addresses.Swarm': `["${addr}"]` } })
  const [first, second, reader] = await Promise.all([
    startKubo({ ...at(firstAddr), routing: 'dhtserver', key: 'rsa' }),
    startKubo({ ...at(secondAddr), routing: 'dhtserver' }),
    startKubo({ ...at(readerAddr), routing: 'dhtclient' }),
  ])
  const patiently = { timeoutMs: 60_000, everyMs: 250 }
  const meet = (kubo: Kubo, other: Kubo) =>
    eventually(
      'two Kubos know each other in the DHT',
      () => {
        kubo.run('swarm', 'connect', other.addr)
        return kubo.run('stats', 'dht', 'wan').includes(other.addr.split('/').at(-1)!)
      },
      patiently,
    )
  await meet(first, second)

  // The node knows only the first Kubo, and the reader only the second one.
  const env = { DPS_IPFS_ANNOUNCE_THROUGH: first.addr }
  const flags = ['--listen', '/ip4/127.0.0.1/tcp/4101', '--log-level', 'info']
  const node = await spawnNode({ prefix, listen: nodeAddr!, env, flags })
  const folder = someFolder()
  const { stdout, stderr } = await node.ok(['publish', '-r', '--ipfs', folder])
  expect(stderr).toMatch(/^note: this is public[^\n]*\n$/)
  const cid = /^ipfs +(\w+) folder$/m.exec(stdout)![1]!
  await eventually('the announcement', () => node.log.includes(`announced ${cid}`), patiently)

  await meet(reader, second)
  expect(reader.run('swarm', 'peers')).not.toContain(node.peerId)
  expect(reader.run('routing', 'findprovs', '--num-providers=1', cid)).toBe(node.peerId)
  const copy = join(tempDir(), 'copy')
  reader.run('get', '--progress=false', '-o', copy, cid)
  expect(await describeTree(copy)).toEqual(await describeTree(folder))
})

test('a node without a public address announces nothing, and says why', async () => {
  const node = await spawnNode({ env: { DPS_IPFS_ANNOUNCE_THROUGH: '/ip4/127.0.0.1/tcp/1' } })
  await node.ok(['publish', '--ipfs', '-'], { input: 'hello' })
  await eventually('the warning', () => node.log.includes('this node has no public address'))
})

test('a private cluster offers nothing to IPFS, regardless of its settings', async () => {
  const node = await spawnNode({
    env: {
      DPS_NODE_MODE: 'cluster_only',
      DPS_IPFS_GATEWAY: 'true',
      DPS_IPFS_ANNOUNCE_THROUGH: '/ip4/127.0.0.1/tcp/1',
    },
  })
  const { stderr } = await node.run(['publish', '--store', '--ipfs', '-'], { input: 'hello' })
  expect(stderr).toContain('this node does not serve public content')
})
