// @module-tag full
/** Corruption of the small files in a data directory, with the built program. */
import { execSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { pairDevice } from '../support/devices.js'
import { FILE_FAULTS, flipBit } from '../support/file-faults.js'
import { type RunResult, runCli, spawnNode, type TestNode } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'
import { exactTree, localTree, writeTree } from '../support/trees.js'
import { backUp, TestVault } from '../support/vault-commands.js'

const copyOf = (path: string) => `${path}.copy`
const read = (path: string) => readFileSync(path)

function pairFileOf(dataDir: string): string {
  const folder = join(dataDir, 'sync')
  return join(folder, readdirSync(folder).find((name) => name.endsWith('.json'))!)
}

/** A running node with a file, a second disk, an encrypted history and a synced folder. */
async function fullNode() {
  const node = await spawnNode()
  const [disk, local] = [tempDir(), tempDir()]
  await node.ok(['disk', 'add', disk, '--capacity', '1G'])
  const words = (await node.ok(['history', 'key', 'create'])).stdout
  await node.ok(['put', '-', '/letter'], { input: 'a letter' })
  await node.ok(['history', 'seal'])
  await node.ok(['sync', 'add', local, '/synced'])
  const names = ['identity.key', 'version.json', 'disk/disk.json', 'disks.json', 'history.keys']
  const files = names.map((name) => join(node.dataDir, name))
  files.push(join(disk, 'disk.json'), pairFileOf(node.dataDir))
  return { node, disk, local, files, words }
}

async function expectWorking(node: TestNode): Promise<void> {
  expect((await node.ok(['cat', '/letter'])).stdout).toBe('a letter')
  expect((await node.ok(['disk', 'ls', '--json'])).stdout.match(/"ok"/g)).toHaveLength(2)
}

async function expectSalvaged(node: TestNode, disk: string): Promise<void> {
  const out = join(tempDir(), 'out')
  await node.ok(['salvage', node.dataDir, disk, '--to', out])
  expect(readFileSync(join(out, 'letter'), 'utf8')).toBe('a letter')
}

/** Runs the first shell command in the hint of an error that reports the corruption of `path`. */
function followHint({ stderr }: Pick<RunResult, 'stderr'>, path: string): void {
  expect(stderr).toContain(path)
  expect(stderr).toMatch(/corrupt|is damaged and has no intact copy/)
  const command = /with: ((?:echo|mv|cp) [^;\n]*)/.exec(stderr)?.[1]
  expect(command, stderr).toBeDefined()
  execSync(command!)
}

// Each file is independent of the others, so one start tests a fault in all of them.
test.each([
  { where: 'file', pathOf: (path: string) => path },
  { where: 'copy', pathOf: copyOf },
])('a node starts after each fault in each $where, and repairs it', async ({ where, pathOf }) => {
  const { node, disk, files } = await fullNode()
  const { peerId } = node
  for (const { fault, inject } of FILE_FAULTS) {
    await node.stop()
    const paths = files.map(pathOf)
    const before = paths.map(read)
    for (const path of paths) inject(path)
    await expectSalvaged(node, disk)
    const logged = node.log.length
    await node.start()
    expect(node.peerId, fault).toBe(peerId)
    await expectWorking(node)
    for (const path of paths) {
      const isSilent = where === 'copy' && fault === 'a deletion'
      await eventually(`${path} is repaired after ${fault}`, () =>
        isSilent ? existsSync(path) : node.log.slice(logged).includes(`${path} is corrupt`),
      )
    }
    expect(paths.map(read), fault).toEqual(before)
  }
})

test('a device starts after each fault in its files, and leaves no stray copy behind', async () => {
  const node = await spawnNode()
  const laptop = await pairDevice(node)
  const local = tempDir()
  await laptop.ok(['sync', 'add', local, '/synced'])
  const files = ['device.json', 'version.json'].map((name) => join(laptop.dataDir, name))
  files.push(pairFileOf(laptop.dataDir))
  for (const [at, { fault, inject }] of FILE_FAULTS.entries()) {
    for (const path of files) inject(path)
    await laptop.ok(['ls'])
    laptop.log = ''
    writeTree(local, { [`file${at}`]: fault })
    await laptop.start()
    for (const path of files)
      await eventually(`${path} is repaired`, () => laptop.log.includes(`${path} is corrupt`))
    await eventually('sync', async () => (await node.run(['cat', `/synced/file${at}`])).code === 0)
    await laptop.kill('SIGTERM')
    for (const path of files) expect(read(copyOf(path)).subarray(65)).toEqual(read(path))
  }
  await laptop.ok(['sync', 'rm', local])
  await laptop.ok(['device', 'leave'])
  for (const path of [files[0]!, files[2]!]) expect(existsSync(copyOf(path))).toBe(false)
})

test('a running node repairs the files that it polls, and keeps using its disks and pairs', async () => {
  const { node, local, files } = await fullNode()
  const polled = files.filter((path) => /disk\.json|sync/.test(path))
  const before = polled.map(read)
  for (const path of polled) flipBit(path)
  // A node checks its disks less often while nothing is written.
  await node.ok(['put', '-', '/more'], { input: 'more' })
  for (const path of polled)
    await eventually(`${path} is repaired`, () => node.log.includes(`${path} is corrupt`))
  expect(polled.map(read)).toEqual(before)
  await node.ok(['put', '-', '/synced/new'], { input: 'new' })
  await eventually('sync', () => 'new' in localTree(local))
  await expectWorking(node)
  expect(node.log).not.toContain('emptied')
})

test('backups continue after a bit flip in the secret half of identity.key', async () => {
  const node = await spawnNode()
  await node.stop()
  const path = join(node.dataDir, 'identity.key')
  writeFileSync(path, read(path).with(10, read(path)[10]! ^ 1))
  await node.start()
  await node.ok(['put', '-', '/letter'], { input: 'a letter' })
  const vault = await new TestVault().addTo(node)
  await backUp(node)
  expect(await vault.snapshots()).not.toEqual([])
})

test('salvage needs none of the small files, and writes nothing', async () => {
  const { node, disk, files } = await fullNode()
  await node.stop()
  writeFileSync(join(node.dataDir, 'config.toml'), '\0')
  for (const lose of [truncateSync, rmSync]) {
    for (const path of files) for (const each of [path, copyOf(path)]) lose(each)
    const before = [node.dataDir, disk].map(exactTree)
    await expectSalvaged(node, disk)
    expect([node.dataDir, disk].map(exactTree)).toEqual(before)
  }
})

test('faults in files that have no mirror copy are harmless', async () => {
  const { node, local } = await fullNode()
  const status = `${pairFileOf(node.dataDir).replace(/\.json$/, '')}/status.json`
  const names = ['lock', 'api.json', 'raft/stamp', 'raft/member.json', 'sync/port']
  const files = [...names.map((name) => join(node.dataDir, name)), status]
  for (const [at, { fault, inject }] of FILE_FAULTS.entries()) {
    await eventually('all files exist', () => files.every(existsSync))
    await node.kill()
    // An I/O error is simulated with a link, which a write in place would follow.
    for (const path of files) if (fault !== 'an I/O error' || !path.endsWith('port')) inject(path)
    await node.start()
    await expectWorking(node)
    await node.ok(['put', '-', `/synced/file${at}`], { input: fault })
    await eventually(`sync after ${fault}`, () => `file${at}` in localTree(local))
    await eventually('synced', async () =>
      /"synced"/.test((await node.run(['sync', 'status', '--json'])).stdout),
    )
  }
})

describe.skipIf(process.platform === 'win32')('without an intact copy', () => {
  const loseBoth = (path: string) => {
    for (const each of [path, copyOf(path)]) truncateSync(each)
  }

  test('the hint for each file leads to a working node', async () => {
    const { node, disk, local, files, words } = await fullNode()
    const pathOf = (name: string) => join(node.dataDir, name)
    await node.stop()

    loseBoth(pathOf('version.json'))
    followHint(await node.run(['start']), pathOf('version.json'))

    loseBoth(pathOf('disks.json'))
    followHint(await node.run(['ls']), pathOf('disks.json'))
    await node.ok(['disk', 'add', disk, '--capacity', '1G'])
    await expectWorking(node)

    loseBoth(pathOf('history.keys'))
    followHint(await node.run(['ls']), pathOf('history.keys'))
    await node.ok(['history', 'key', 'add'], { input: words })
    await node.ok(['history', 'verify'])

    loseBoth(files.at(-1)!)
    followHint(await node.run(['sync', 'status']), files.at(-1)!)
    await node.ok(['sync', 'add', local, '/synced'])
    await node.ok(['sync', 'run'])

    loseBoth(join(disk, 'disk.json'))
    await node.start()
    const { problems } = (await (
      await fetch(`${node.api}/health`, { headers: { authorization: `Bearer ${node.token}` } })
    ).json()) as { problems: object[] }
    followHint({ stderr: problems.flatMap(Object.values).join('\n') }, join(disk, 'disk.json'))
    await node.restart()
    await expectWorking(node)
  })

  test.each([truncateSync, rmSync])(
    'one hint restores the marker of the only disk',
    async (lose) => {
      const node = await spawnNode()
      await node.ok(['put', '-', '/letter'], { input: 'a letter' })
      await node.stop()
      const path = join(node.dataDir, 'disk', 'disk.json')
      rmSync(copyOf(path))
      lose(path)
      followHint(await node.run(['ls']), path)
      expect((await node.ok(['cat', '/letter'])).stdout).toBe('a letter')
    },
  )

  test('a device can leave and rejoin', async () => {
    const node = await spawnNode()
    const laptop = await pairDevice(node)
    loseBoth(join(laptop.dataDir, 'device.json'))
    expect((await laptop.run(['start'])).stderr).toMatch(/device.json is damaged.*leave --force/s)
    await laptop.ok(['device', 'leave', '--force'])
    await (await pairDevice(node, { name: 'again', dataDir: laptop.dataDir })).ok(['ls'])
  })
})

test.skipIf(process.platform === 'win32')(
  'a corrupt config.toml is reported, and the hint restores it',
  async () => {
    const node = await spawnNode()
    const path = join(node.dataDir, 'config.toml')
    await node.stop()
    // Edited by hand, so that the start has to make the copy.
    const text = '[node]\nname = "nas"\n[gc]\ninterval = "never"\n'
    writeFileSync(path, text)
    await node.restart()
    await node.stop()

    for (const bad of ['\0'.repeat(text.length), text.replace('name', 'oame')]) {
      for (const command of ['start', 'config check']) {
        writeFileSync(path, bad)
        followHint(await runCli([...command.split(' '), '--data-dir', node.dataDir]), path)
        expect(readFileSync(path, 'utf8')).toBe(text)
      }
    }

    for (const lose of [truncateSync, rmSync]) {
      lose(path)
      followHint(await runCli(['start', '--data-dir', node.dataDir]), path)
      expect(readFileSync(path, 'utf8')).toBe(text)
    }

    // A person may have deleted these lines, so the node starts. The second start shows that the
    // first has kept the copy.
    truncateSync(path, text.indexOf('[gc]'))
    await node.restart()
    const logged = node.log.length
    await node.restart()
    expect((await node.run(['config', 'set', 'node.name', 'other'])).code).not.toBe(0)
    followHint({ stderr: node.log.slice(logged) }, path)
    expect(readFileSync(path, 'utf8')).toBe(text)
  },
)
