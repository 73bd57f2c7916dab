// @module-tag slow
/**
 * Three nodes are updated to a later release, one after the other. Meanwhile programs write through
 * the API, and through a device and a mount that keep this release.
 */
import { chmod, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { FEATURE_LEVEL } from '../../src/base/index.js'
import { packageVersion } from '../../src/config/index.js'
import { pairDevice } from '../support/devices.js'
import { collect } from '../support/files.js'
import { mountNode, noMountReason } from '../support/mounts.js'
import { BIN, runCli, type TestNode } from '../support/processes.js'
import { eventually, PATIENCE_MS, tempDir } from '../support/temp.js'
import { TestCluster } from '../support/test-cluster.js'
import { driveTree, exactTree, localTree } from '../support/trees.js'
import { levelOf, WRITE_EVERY_MS, Writer } from '../support/updates.js'
import { backUp, TestVault } from '../support/vault-commands.js'
import { buildNextRelease, NEXT_VERSION } from './next-release.js'

const NAMES = ['a', 'b', 'c']

function request({ api, token }: TestNode, path: string, init: RequestInit = {}) {
  const headers = { authorization: `Bearer ${token}`, ...init.headers }
  return fetch(`${api}/${path}`, { ...init, headers, signal: AbortSignal.timeout(PATIENCE_MS) })
}

/** In JSON, because the client of this release knows nothing of colours. */
async function call(node: TestNode, method: string, message: object) {
  const headers = { 'content-type': 'application/json' }
  const init = { method: 'POST', headers, body: JSON.stringify(message) }
  return (await request(node, `dps.api.v1.${method}`, init)).json()
}

const paint = (node: TestNode) =>
  call(node, 'EditService/SetColour', { path: '/load/first', colour: 'red' })
const statOf = (node: TestNode) => call(node, 'NamespaceService/StatPath', { path: '/load/first' })

/** Waits until `status` names exactly these programs as older ones. */
function untilLagging(node: TestNode, ...expected: string[]): Promise<void> {
  const lagging = async () =>
    (await node.run(['status'], { ownProcess: false })).stdout.match(
      /(?:An older version of dps-node|A version of dps-node older)[^;]*/g,
    ) ?? []
  return expect.poll(lagging, { interval: 500 }).toEqual(expected)
}

/** A member signs a block only with the hash of its own state. */
async function expectSameStates(cluster: TestCluster): Promise<void> {
  const { history } = cluster.client(cluster.nodes[0]!)
  await history.seal({})
  const signers = async () =>
    (await collect(history.listBlocks({ limit: 1 })))[0]?.blocks[0]?.signers
  await expect.poll(signers).toHaveLength(cluster.nodes.length)
  for (const node of cluster.nodes) expect(node.log).not.toContain('the state machine stopped')
}

async function expectRefused(folder: string, commands: string[][], input = ''): Promise<void> {
  const before = exactTree(folder)
  for (const command of commands) {
    const { code, stderr } = await runCli(command, { input })
    const said =
      /needs a newer dps-node .*nothing in it was changed\s+hint: install the latest version/
    expect({ code, stderr }, command.join(' ')).toEqual({
      code: 1,
      stderr: expect.stringMatching(said),
    })
  }
  expect(exactTree(folder)).toEqual(before)
}

test('a cluster is updated under load, after which this release rejects its data', async ({
  skip,
}) => {
  const [next, cluster] = await Promise.all([
    buildNextRelease(),
    TestCluster.start(3, (at) => ({ env: { DPS_NODE_NAME: NAMES[at]! } })),
  ])
  const [a, b, c] = cluster.nodes as [TestNode, TestNode, TestNode]
  const old = packageVersion()
  await a.ok(['mkdir', '/load'])
  await request(a, 'v1/files/load/first', { method: 'PUT', body: 'first' })
  const vault = await new TestVault().addTo(b)
  const { snapshot: oldSnapshot } = await backUp(b)
  const laptop = await pairDevice(a)
  const synced = tempDir()
  await laptop.ok(['sync', 'add', synced, '/load'])
  await laptop.start()
  const mounted = noMountReason ? undefined : await mountNode(a, '--path', '/load')

  // A node that stops doesn't answer.
  const succeeds = (name: string, n: number, init?: RequestInit) =>
    request(cluster.running[n % cluster.running.length]!, `v1/files/load/${name}`, init)
      .then(async (answer) => (await answer.text()) !== undefined && answer.ok)
      .catch(() => false)
  const writers = [
    new Writer('api', (name, n) => succeeds(name, n, { method: 'PUT', body: name })),
    new Writer('laptop', async (name, n) => {
      await writeFile(join(synced, name), name)
      return eventually(`${name} is synced`, () => succeeds(name, n), { everyMs: WRITE_EVERY_MS })
    }),
  ]
  // A program gets an error for a file that it is changing while the node of the mount restarts.
  let mayMountFail = true
  if (mounted !== undefined) {
    const write = (name: string) => writeFile(join(mounted, name), name, { flush: true })
    writers.push(
      new Writer('mount', (name) =>
        write(name).then(
          () => true,
          (error) => (mayMountFail ? false : Promise.reject(error)),
        ),
      ),
    )
  }
  const install = async (node: TestNode, bin: string) => {
    await node.stop()
    await writers[0]!.goesOn()
    node.bin = bin
    await node.start()
    await cluster.whole()
    await Promise.all(writers.map((writer) => writer.goesOn()))
    await expectSameStates(cluster)
  }
  const refusal = {
    code: 'failed_precondition',
    message: expect.stringContaining('older version of dps-node'),
  }
  const oldLaptop = 'An older version of dps-node is running on laptop'
  const oldNodes = `A version of dps-node older than ${NEXT_VERSION} is running on`

  await untilLagging(a)
  await install(a, next)
  mayMountFail = false
  expect(await paint(a)).toMatchObject(refusal)
  for (const node of [a, b])
    await untilLagging(node, `${oldNodes} b (${old}), c (${old})`, oldLaptop)
  await install(b, next)
  // While one member is old, a node can go back.
  await install(b, BIN)
  await install(c, next)
  for (const node of [a, c]) expect(await paint(node)).toMatchObject(refusal)
  await untilLagging(c, `${oldNodes} b (${old})`, oldLaptop)
  await install(b, next)

  // No new command was used yet.
  await expect.poll(() => cluster.nodes.map(levelOf)).toEqual(NAMES.map(() => FEATURE_LEVEL + 1))
  await c.stop()
  const opening = [['start'], ['ls'], ['reset', '--force'], ['config', 'set', 'node.name', 'x']]
  await expectRefused(c.dataDir, [
    ...opening.map((command) => [...command, '--data-dir', c.dataDir]),
    ['salvage', c.dataDir, '--to', tempDir(), '--data-dir', tempDir()],
  ])
  expect(await paint(a)).toEqual({})
  await c.start()
  await cluster.whole()
  if (mounted !== undefined) await chmod(join(mounted, 'first'), 0o600)
  for (const node of cluster.nodes)
    expect(await statOf(node)).toMatchObject({ entry: { colour: 'red' } })
  await Promise.all(writers.map((writer) => writer.goesOn()))
  await Promise.all(writers.map((writer) => writer.stop()))
  await expectSameStates(cluster)

  const files = await driveTree(cluster.client(c), '/load')
  for (const { confirmed } of writers) expect(files).toMatchObject(confirmed)
  await expect.poll(() => localTree(synced)).toEqual(files)
  if (mounted !== undefined) await expect.poll(() => localTree(mounted)).toEqual(files)

  await laptop.kill('SIGTERM')
  await untilLagging(a, oldLaptop)
  const { devices } = await cluster.client(b).devices.listDevices({})
  expect(devices).toMatchObject([{ version: old, isOutdated: true }])
  await laptop.ok(['sync', 'run'], { bin: next })
  await untilLagging(a)
  const ofLaptop = [['start'], ['sync', 'run'], ['ls']]
  await expectRefused(
    laptop.dataDir,
    ofLaptop.map((command) => [...command, '--data-dir', laptop.dataDir]),
  )

  const empty = ['--data-dir', tempDir()]
  const exports = tempDir()
  await a.ok(['history', 'export', join(exports, 'history')], { ownProcess: false })
  await expectRefused(exports, [['history', 'verify', join(exports, 'history'), ...empty]])

  await backUp(b)
  const restore = (to: string) => [
    'vault',
    'restore',
    vault.location,
    '--to',
    join(to, 'out'),
    ...empty,
  ]
  const restored = async (bin: string, snapshot: string[]) => {
    const out = tempDir()
    const { code, stderr } = await runCli([...restore(out), ...snapshot], { ...vault.secrets, bin })
    expect(code, stderr).toBe(0)
    return localTree(join(out, 'out', 'load'))
  }
  await b.stop()
  await expectRefused(vault.location, [restore(tempDir())], vault.secrets.input)
  expect(await restored(next, [])).toEqual(files)
  for (const bin of [BIN, next])
    expect(await restored(bin, ['--snapshot', oldSnapshot])).toEqual({ first: 'first' })
  skip(noMountReason !== undefined, `without the mount: ${noMountReason}`)
})
