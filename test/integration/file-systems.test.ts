// @module-tag full
/**
 * Data directories and disks on file systems that are missing mmap, links, permissions or stable
 * inode numbers.
 */
import { execFileSync } from 'node:child_process'
import { cpSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { originOfDirectory, renewStamp } from '../../src/metadata/cluster/directory-stamp.js'
import { canMountExfat, exfatDisk } from '../support/exfat.js'
import { canMountWith, mergerfsMount, ntfsMount } from '../support/nas-file-systems.js'
import { canMountPool, mergerfsPool } from '../support/pool.js'
import { runCli, spawnNode, type TestNode } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'

const [WITH_MMAP, WITHOUT_MMAP] = ['cache.files=auto-full', 'cache.files=off']
const CAUSE_AND_CURE = /fuse\.mergerfs.*mmap[\s\S]*cache\.files=auto-full/
const TEXT = 'a line of a file\n'.repeat(20_000)

function folderIn(parent: string): string {
  mkdirSync(join(parent, 'dps'))
  return join(parent, 'dps')
}

function filesIn(folder: string): Record<string, string> {
  const names = readdirSync(folder, { recursive: true, encoding: 'utf8' })
  const files = names.filter(
    (name) => statSync(join(folder, name)).isFile() && !/ballast/.test(name),
  )
  return Object.fromEntries(files.map((name) => [name, readFileSync(join(folder, name), 'hex')]))
}

/** Replaces a folder with a copy that has its times and modes. */
function restoreFromBackup(folder: string): void {
  const backup = join(tempDir(), 'backup')
  execFileSync('cp', ['-r', '--preserve=timestamps', folder, backup])
  rmSync(folder, { recursive: true })
  execFileSync('cp', ['-r', '--preserve=timestamps', backup, folder])
}

async function healthOf(node: TestNode): Promise<string> {
  const headers = { authorization: `Bearer ${node.token}` }
  return await (await fetch(`${node.api}/health`, { headers })).text()
}

const read = async (node: TestNode) => (await node.ok(['cat', '/file'])).stdout

describe.skipIf(!canMountWith('mergerfs'))('mergerfs', () => {
  test('without mmap, init, disk add and disk protect reject the folder and leave it empty', async () => {
    const folder = folderIn(mergerfsMount(WITHOUT_MMAP).path)
    const node = await spawnNode()
    for (const { code, stderr } of [
      await runCli(['init', '--data-dir', folder]),
      await node.run(['disk', 'add', folder]),
      await node.run(['disk', 'protect', folder]),
    ]) {
      expect(code).not.toBe(0)
      expect(stderr).toMatch(CAUSE_AND_CURE)
    }
    expect(readdirSync(folder)).toEqual([])
  })

  test('a disk remounted without mmap is rejected and left unchanged, and works again with mmap', async () => {
    const pool = mergerfsMount(WITH_MMAP)
    const folder = folderIn(pool.path)
    const node = await spawnNode()
    await node.ok(['disk', 'add', folder])
    await node.ok(['disk', 'retire', join(node.dataDir, 'disk')])
    await node.ok(['put', '-', '/file'], { input: TEXT })
    // The node starts as long as one of its disks works.
    await node.ok(['disk', 'add', tempDir(), '--capacity', '1G'])
    await node.stop()
    pool.remount(WITHOUT_MMAP)
    const before = filesIn(folder)
    await node.start()
    expect(await healthOf(node)).toMatch(CAUSE_AND_CURE)
    await node.stop()
    expect(filesIn(folder)).toEqual(before)
    pool.remount(WITH_MMAP)
    await node.start()
    expect(await read(node)).toBe(TEXT)
  })

  test('the same holds for a data directory, and remounts are not mistaken for a restore', async () => {
    const pool = mergerfsMount(WITH_MMAP)
    const node = await spawnNode({ dataDir: folderIn(pool.path) })
    await node.ok(['put', '-', '/file'], { input: TEXT })
    await node.stop()
    pool.remount(WITHOUT_MMAP)
    const before = filesIn(node.dataDir)
    await expect(node.start()).rejects.toThrow(CAUSE_AND_CURE)
    expect(filesIn(node.dataDir)).toEqual(before)
    pool.remount(`${WITH_MMAP},inodecalc=path-hash,use_ino`)
    expect(await originOfDirectory(join(node.dataDir, 'raft'))).toBe('original')
    await node.start()
    expect(await read(node)).toBe(TEXT)
  })

  test('a restored directory is not mistaken for the original', async () => {
    const folder = folderIn(mergerfsMount(WITH_MMAP).path)
    await renewStamp(folder)
    restoreFromBackup(folder)
    expect(await originOfDirectory(folder)).toBe('unknown')
  })
})

describe.skipIf(!canMountPool())('a pool that loses a disk', () => {
  const MISSING_DISK = /a disk in its pool[\s\S]*remount all disks[\s\S]*verify --repair --force/

  /** Starts a node whose data directory has its files on both disks. */
  async function nodeOnPool(extra = WITH_MMAP) {
    const { path, disks } = mergerfsPool({ policy: 'rand', extra })
    const node = await spawnNode({ dataDir: folderIn(path) })
    await node.ok(['put', '-', '/file'], { input: TEXT })
    const [kept, lost] = disks.map((disk) => join(disk.path, 'dps')) as [string, string]
    return { node, disk: disks[1], kept, lost }
  }

  const drain = (from: string, to: string) =>
    execFileSync('sh', ['-c', 'cp -a "$0/." "$1" && rm -r "$0"', from, to])

  test.each([
    ['with witnesses', WITH_MMAP, true],
    ['without a record, as from 0.2.0', WITH_MMAP, false],
    ['on a pool that hides its branches', `${WITH_MMAP},xattr=nosys`, true],
  ])(
    'a data directory is rejected and left unchanged until the disk returns: %s',
    async (_, extra, hasRecord) => {
      const { node, disk, kept } = await nodeOnPool(extra)
      await node.stop()
      if (!hasRecord) rmSync(join(node.dataDir, 'dps-pool'), { recursive: true })
      disk.unmount()
      const before = filesIn(kept)
      await expect(node.start()).rejects.toThrow(MISSING_DISK)
      expect(filesIn(kept)).toEqual(before)
      disk.mount()
      await node.start()
      expect(await read(node)).toBe(TEXT)
    },
  )

  test('a running node stops, and starts without the disk once it has been drained', async () => {
    const { node, disk, kept, lost } = await nodeOnPool()
    disk.unmount()
    await eventually('the stop', () => !node.running)
    expect(node.log).toContain('stopping the node: part of')
    expect(await node.kill()).toBeGreaterThan(0)
    disk.mount()
    drain(lost, kept)
    disk.unmount()
    await node.start()
    expect(await read(node)).toBe(TEXT)
  })

  test('only --force accepts the loss, and the disk is rejected if it returns later', async () => {
    const { node, disk, kept, lost } = await nodeOnPool()
    await node.stop()
    // Only a file that leaves no trace in a database is lost.
    execFileSync('mv', [join(lost, 'dps-pool'), join(disk.path, 'aside')])
    drain(lost, kept)
    mkdirSync(lost)
    execFileSync('mv', [join(disk.path, 'aside'), join(lost, 'dps-pool')])
    disk.unmount()
    await expect(node.start()).rejects.toThrow(MISSING_DISK)
    // Otherwise the pool would write to the empty mount point.
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'ro', 'dps', disk.path])
    await expect(node.ok(['verify', '--repair'])).rejects.toThrow(MISSING_DISK)
    const { stderr } = await node.ok(['verify', '--repair', '--force'])
    expect(stderr).toContain(`accepted the loss of part of ${node.dataDir} (`)
    await node.start()
    expect(await read(node)).toBe(TEXT)
    await expect(node.ok(['verify', '--repair', '--force'])).rejects.toThrow('on a stopped node')
    await node.stop()
    disk.mount()
    await expect(node.start()).rejects.toThrow('contains a mix of two different versions')
  })

  describe('after the loss is accepted', () => {
    /**
     * Stops the node if it runs, and loses the second disk with exactly those files that match the
     * shell patterns.
     */
    async function lose(
      { node, disk, kept, lost }: Awaited<ReturnType<typeof nodeOnPool>>,
      patterns: string,
    ) {
      if (node.running) await node.stop()
      const witnesses = readdirSync(join(lost, 'dps-pool')).filter((name) => /witness$/.test(name))
      drain(lost, kept)
      const files = `${patterns} dps-pool/${witnesses[0]}`
      execFileSync('sh', ['-c', `rm -r ${files}`], { cwd: kept })
      disk.unmount()
      execFileSync('mount', ['-t', 'tmpfs', '-o', 'ro', 'dps', disk.path])
      await expect(node.start()).rejects.toThrow(MISSING_DISK)
    }

    async function addVault(node: TestNode): Promise<{ vault: string; words: string }> {
      const vault = tempDir()
      const { stdout: words } = await node.ok(['vault', 'add', 'usb', vault], { input: '' })
      await node.ok(['vault', 'run'])
      return { vault, words }
    }

    const accept = (node: TestNode) => node.run(['verify', '--repair', '--force'])

    test('the hints recreate lost markers, and the databases are repaired', async () => {
      const pool = await nodeOnPool()
      const { node } = pool
      await lose(
        pool,
        'version.json* disk/disk.json* meta/CURRENT disk/index/MANIFEST-* raft/state-*/CURRENT',
      )
      for (const marker of ['version.json', 'disk.json']) {
        const { stderr } = await accept(node)
        const command = /recreate the file with: (echo .*)/.exec(stderr)?.[1]
        expect(command, stderr).toContain(marker)
        execFileSync('sh', ['-c', command!])
      }
      expect(await accept(node)).toMatchObject({ code: 0 })
      await node.start()
      expect(await read(node)).toBe(TEXT)
      await node.ok(['put', '-', '/new'], { input: 'new' })
    })

    test('lost chunks are restored from a vault, and files without a backup are listed', async () => {
      const pool = await nodeOnPool()
      const { node } = pool
      await addVault(node)
      await node.stop()
      await node.ok(['put', '-', '/newer'], { input: TEXT.toUpperCase() })
      await lose(pool, 'disk/chunks/*/0*')
      const { code, stdout } = await accept(node)
      expect(code).toBe(3)
      expect(stdout).toContain('needed by /newer')
      await node.start()
      expect(await read(node)).toBe(TEXT)
    })

    test('a lost drive is rebuilt from a vault', async () => {
      const pool = await nodeOnPool()
      const { node } = pool
      const { vault, words } = await addVault(node)
      await lose(pool, 'raft disk/chunks/*/0*')
      expect((await accept(node)).stderr).toContain('is starting with an empty drive')
      await node.start()
      await node.ok(['vault', 'rebuild', vault], { input: words })
      expect(await read(node)).toBe(TEXT)
    })
  })

  test('an added disk counts as missing, and is used again without a restart', async () => {
    const { path, disks } = mergerfsPool({ policy: 'rand', extra: WITH_MMAP })
    const node = await spawnNode()
    await node.ok(['disk', 'add', folderIn(path)])
    await node.ok(['disk', 'retire', join(node.dataDir, 'disk')])
    await node.ok(['put', '-', '/file'], { input: TEXT })
    await node.ok(['disk', 'add', tempDir(), '--capacity', '1G'])
    await node.stop()
    disks[1].unmount()
    const before = filesIn(disks[0].path)
    await node.start()
    expect(await healthOf(node)).toMatch(MISSING_DISK)
    expect(filesIn(disks[0].path)).toEqual(before)
    disks[1].mount()
    await eventually('the disk', async () => !MISSING_DISK.test(await healthOf(node)))
    expect(await read(node)).toBe(TEXT)
  })
})

/** Starts a node whose data directory was moved to `folder`, where no new one can be created. */
async function movedNode(folder: string): Promise<TestNode> {
  const dataDir = join(folder, 'dps')
  expect((await runCli(['init', '--data-dir', dataDir])).stderr).toContain('could read the keys')
  expect(readdirSync(dataDir)).toEqual([])
  const original = tempDir()
  await runCli(['init', '--data-dir', original])
  cpSync(original, dataDir, { recursive: true })
  return await spawnNode({ dataDir })
}

describe.skipIf(!canMountExfat())('exFAT', () => {
  test('an existing node works, warns about its keys, and does not report a restore after a remount', async () => {
    const disk = exfatDisk()
    const node = await movedNode(disk.path)
    await node.ok(['put', '-', '/file'], { input: TEXT })
    await node.stop()
    disk.unmount()
    disk.mount()
    await node.start()
    expect(await read(node)).toBe(TEXT)
    expect(await healthOf(node)).toContain("doesn't support private folders")
    await eventually('the warning', () => node.log.includes("can't tell whether"))
    expect(node.log).not.toContain('was restored')
    await node.stop()
  })

  test('a restored directory is not mistaken for the original, even with the same ctime', async () => {
    const disk = exfatDisk()
    const folder = folderIn(disk.path)
    await renewStamp(folder)
    restoreFromBackup(folder)
    expect(await originOfDirectory(folder)).toBe('unknown')
  })
})

test.skipIf(!canMountWith('ntfs-3g'))(
  'on NTFS, the log and health report warn that other users can access the keys and an added disk',
  async () => {
    const node = await movedNode(ntfsMount())
    const disk = folderIn(ntfsMount())
    await node.ok(['disk', 'add', disk])
    const health = await healthOf(node)
    for (const folder of [node.dataDir, disk])
      expect(health).toMatch(new RegExp(`${folder} \\S+ doesn't support private folders`))
    expect(node.log).toContain("doesn't support private folders")
    expect(node.log).not.toMatch(/corrected|permissions have been fixed/)
    await node.stop()
  },
)
