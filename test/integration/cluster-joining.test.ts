// @module-tag full
/** A node with files joins a cluster, and is killed at every moment of it. */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { ApiClient } from '../../src/client/index.js'
import { type RejoinInput, rejoin } from '../../src/protected-disks/restore.js'
import { spawnNode } from '../support/processes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { freePort } from '../support/test-cluster.js'

const STEP_MS = 25

const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms))

test('joining: a node killed while joining loses no files and leaves no dead member', async () => {
  const spawnAt = async () => spawnNode({ listen: `/ip4/127.0.0.1/tcp/${await freePort()}` })
  const [a, b] = await Promise.all([spawnAt(), spawnAt()])
  const path = join(tempDir(), 'mine')
  await writeFile(path, 'of b')
  await b.ok(['put', path, '/mine'])
  const token = (await a.ok(['cluster', 'invite'])).stdout.trim()
  const refused = await b.run(['cluster', 'join', token])
  expect(refused.code).toBe(1)
  expect(refused.stderr).toContain(`cluster join ${token} `)
  expect(refused.stderr).toContain('--import-under /imported')

  const clusterOf = async (node: typeof a) =>
    JSON.parse((await node.ok(['cluster', 'status', '--json'])).stdout).clusterId
  const wanted = await clusterOf(a)
  let kills = 0
  for (let joined = false; !joined; kills++) {
    const client = new ApiClient({ url: b.api, token: b.token })
    const joining = client.cluster.join({ token, importUnder: '/from-b' })
    joining.catch(() => {})
    await sleep(STEP_MS * kills)
    await b.kill('SIGKILL')
    client.close()
    await b.start()
    joined = (await clusterOf(b)) === wanted
    const where = joined ? '/from-b/mine' : '/mine'
    await eventually(`${where} after kill ${kills}`, async () => {
      const { code, stdout } = await b.run(['cat', where])
      return code === 0 && stdout === 'of b'
    })
  }
  console.log(`joining: done after ${kills} kills`)
  await b.ok(['gc'])
  expect((await a.ok(['cat', '/from-b/mine'])).stdout).toBe('of b')
  await eventually('two voters, and nobody else', async () => {
    const { members } = JSON.parse((await a.ok(['cluster', 'status', '--json'])).stdout)
    return members.length === 2 && members.every(({ role }: { role: string }) => role === 'voter')
  })
})

test("joining: a stranger can't take a member's name", async () => {
  const name = ['--name', 'backup']
  const [a, b] = await Promise.all([spawnNode(), spawnNode({ flags: name })])
  const token = (await a.ok(['cluster', 'invite'])).stdout.trim()
  await b.ok(['cluster', 'join', '--full-time', token])
  const stranger = await spawnNode({
    flags: name,
    bootstrap: a.addrs,
    env: { DPS_EXCHANGE_ALLOW: a.peerId },
  })
  await a.connectedTo(b, stranger)
  await eventually('the stranger says that it is called backup', async () => {
    const { stdout } = await a.ok(['swarm', 'peers', '--json'])
    return stdout
      .split('\n')
      .some((line) => line.includes(stranger.peerId) && line.includes('name/backup'))
  })
  const named = await eventually('the member is meant', async () => {
    const { code, stdout } = await a.run(['ping', 'backup', '-n', '1', '--json'])
    return code === 0 && stdout
  })
  expect(JSON.parse(named)).toMatchObject({ peerId: b.peerId })
})

test('joining: a node lists what its own drive would lose, and joins only with --force', async () => {
  const [a, b] = await Promise.all([spawnNode(), spawnNode()])
  await b.ok(['put', '-', '/mine'], { input: 'of b' })
  await b.ok(['put', '-', '/old'], { input: 'old' })
  await b.ok(['rm', '/old'])
  await b.ok(['user', 'add', 'anna'])
  await b.ok(['share', '/mine'])
  const command = ['cluster', 'join', (await a.ok(['cluster', 'invite'])).stdout.trim()]
  expect((await b.run(command)).stderr).toContain('loses its users, links, devices')

  command.push('--import-under', '/from-b')
  const losses = '1 user (anna); 1 share link; the trash and all earlier versions of files'
  const refused = await b.run(command)
  expect(refused).toMatchObject({ code: 1, stderr: expect.stringContaining(losses) })
  expect(refused.stderr).toContain('cluster invite')
  expect((await b.ok(['user', 'ls'])).stdout).toContain('anna')

  // The refusals have not used up the invitation.
  expect((await b.ok([...command, '--force'])).stderr).toContain(losses)
  expect((await a.ok(['cat', '/from-b/mine'])).stdout).toBe('of b')
})

test('joining: a drive without files is not replaced silently either', async () => {
  const [a, b] = await Promise.all([spawnNode(), spawnNode()])
  await b.ok(['put', '-', '/old'], { input: 'old' })
  await b.ok(['rm', '/old'])
  const refused = await b.run([
    'cluster',
    'join',
    (await a.ok(['cluster', 'invite'])).stdout.trim(),
  ])
  expect(refused).toMatchObject({ code: 1, stderr: expect.stringContaining('and: the trash') })
})

test('joining: a restore from protected disks replaces the drive that was created meanwhile', async () => {
  const [disk, host] = await Promise.all([spawnNode(), spawnNode()])
  await disk.ok(['put', '-', '/photo'], { input: 'photo' })
  await host.ok(['put', '-', '/old'], { input: 'old' })
  await host.ok(['rm', '/old'])
  const [ofDisk, ofHost] = [disk, host].map(({ api: url, token }) => {
    const client = new ApiClient({ url, token })
    cleanUp(() => client.close())
    return client.cluster
  })
  // The first node stands in for a protected disk, which differs only in having a host.
  const { peerId } = disk
  const status = { peerId, leader: peerId, members: [{ peerId, machine: host.peerId }] }
  const cluster = { clusterStatus: async () => status, invite: () => ofDisk!.invite({}) }
  const joinDisk = (token: string, { force = false }) => ofHost!.join({ token, force })
  const input = {
    cluster: { join: joinDisk },
    peerId: host.peerId,
    members: [{ client: { cluster } }],
  }
  await rejoin({ ...input, force: false } as unknown as RejoinInput, {})
  expect((await host.ok(['cat', '/photo'])).stdout).toBe('photo')
})
