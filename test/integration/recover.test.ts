// @module-tag full
/** Somebody who knows only `status` and `recover` gets the drive back, with all of its files. */
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { MIB } from '../support/data.js'
import { Files, invite, startMachine, untilStatus } from '../support/household.js'
import { hasLoopDisks, type LoopDisk } from '../support/loop-disk.js'
import { ROOT, type TestNode } from '../support/processes.js'
import {
  addVault,
  fingerprint,
  HEALTHY,
  PROTECTED,
  recover,
  SLOW,
  TIMEOUT_MS,
  untilOnSpare,
  withDisks,
  withSpare,
} from '../support/recovery.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'

/** Copies a stopped node's folder, and returns a function that puts the copy back. */
function imageOf(folder: string): () => void {
  const image = join(tempDir(), 'image')
  execFileSync('cp', ['-a', folder, image])
  return () => {
    rmSync(folder, { recursive: true })
    execFileSync('cp', ['-a', image, folder])
  }
}

/** Checks the files at their own paths, except for `newer`, which must be below `into`. */
async function checkFiles(node: TestNode, files: Files, newer: string[], into: string | undefined) {
  expect(into).toMatch(/^\/recovered-\d{4}-\d\d-\d\d/)
  for (const path of newer) {
    files.acknowledged.set(into + path, files.acknowledged.get(path)!)
    files.acknowledged.delete(path)
  }
  await files.check(node)
}

describe('machines', { timeout: TIMEOUT_MS }, () => {
  test('a spare takes over, and the old server brings back its newer files without widening access', async () => {
    const { server, desktop, files } = await withSpare()
    await files.put(server, 1000)
    for (const name of ['/renamed.txt', '/deleted.txt'])
      await server.ok(['put', '-', name], { input: name })
    await untilOnSpare(server)
    await desktop.stop()
    const newer = [await files.put(server, 3 * MIB), await files.put(server, 0)]
    await server.ok(['put', '-', '/purged.txt'], { input: 'purged on the drive' })
    await server.ok(['put', '-', '/both.txt'], { input: 'on the server' })
    await server.ok(['mv', '/renamed.txt', '/new-name.txt'])
    await server.ok(['mkdir', 's3://photos'])
    await server.ok(['put', join(ROOT, 'LICENSE-MIT'), 's3://photos/a/b.txt'])
    await server.stop()

    const before = fingerprint(desktop.dataDir)
    const { stdout } = await desktop.ok(['recover', '--dry-run'])
    expect(stdout).toMatch(/^Try this first\n.*turn on server[\s\S]*Couldn't see[\s\S]*revocations/)
    expect((await desktop.run(['recover'])).stderr).toMatch(/nothing was changed[\s\S]*--force/)
    expect(fingerprint(desktop.dataDir)).toBe(before)
    expect((await recover(desktop)).steps).toEqual(['take-over'])
    await desktop.start()
    await desktop.ok(['put', '-', '/both.txt'], { input: 'on the desktop' })
    await desktop.ok(['put', '-', '/mine.txt'], { input: 'purged on the drive' })
    await desktop.ok(['purge', '/mine.txt', '--force'])
    await desktop.ok(['rm', '/deleted.txt'])
    await desktop.ok(['trash', 'empty', '--all', '--force'])
    const granted = `/recovered-${new Date().toISOString().slice(0, 10)}`
    await desktop.ok(['mkdir', granted])
    await desktop.ok(['user', 'add', 'kid', '--path', granted, '--password-stdin'], {
      input: 'a long family password',
    })
    await desktop.ok(['policy', 'apply', '/', 'public'])

    await server.start()
    await untilStatus(server, /taken over the drive[\s\S]*dps-node .*recover/)
    const refused = await server.run(['recover', '--force', '--continue-from', 'here'])
    expect(refused).toMatchObject({ code: 3, stdout: expect.stringContaining('cluster invite') })
    await server.ok(['cluster', 'join', await invite(desktop)])
    await untilStatus(desktop, /On server, 4 newer files are missing from the drive/)
    await server.restart()
    await server.ok(['gc'])
    expect((await server.run(['gc', '--former', '--force'])).stderr).toContain('keeps newer files')
    const { into } = await recover(server)
    expect(into).toBe(`${granted}-2`)
    await checkFiles(desktop, files, newer, into)
    expect((await desktop.ok(['cat', '/both.txt'])).stdout).toBe('on the desktop')
    expect((await desktop.ok(['cat', `${into}/both.txt`])).stdout).toBe('on the server')
    expect((await desktop.ok(['cat', `${into}/buckets/photos/a/b.txt`])).stdout).toContain('MIT')
    const imported = (await desktop.ok(['ls', into!])).stdout.trim().split('\n')
    expect(imported.sort()).toEqual(['both.txt', 'buckets/', 'file-1', 'file-2'])
    const { policy } = JSON.parse((await desktop.ok(['stat', `${into}/both.txt`, '--json'])).stdout)
    expect(policy).not.toBe('public')
    await untilStatus(server, HEALTHY)
  })

  test('a person chooses between a restored server and its spare, and may discard the rest', async () => {
    const { server, desktop, files } = await withSpare()
    await files.put(server, 1000)
    await server.stop()
    const restore = imageOf(server.dataDir)
    await server.start()
    const newer = await files.put(server, 2 * MIB)
    await untilOnSpare(server)
    await Promise.all([server.stop(), desktop.stop()])
    restore()
    expect((await recover(server, ['--restored'])).steps).toEqual(['mark-restored'])
    await server.start()
    await files.put(server, 2000)
    await desktop.start()
    await untilStatus(desktop, /stopped participating[\s\S]*dps-node .*recover/)
    expect((await desktop.run(['recover', '--force'])).stderr).toContain('--continue-from')
    const { steps, into } = await recover(desktop, ['--continue-from', 'elsewhere'])
    expect(steps).toEqual(['rejoin', 'import'])
    await checkFiles(server, files, [newer], into)
    await untilStatus(server, /desktop keeps a spare copy[\s\S]*Health +ok/)

    await Promise.all([server.stop(), desktop.stop()])
    restore()
    await server.start()
    await desktop.start()
    await untilStatus(desktop, /Health +problems[\s\S]*dps-node .*recover/)
    expect((await desktop.run(['recover', '--force'])).stdout).toContain('cluster join TOKEN')
    await desktop.ok(['cluster', 'join', await invite(server)])
    await untilStatus(desktop, /2 newer files/)
    expect((await recover(desktop, ['--discard'])).steps).toEqual(['discard'])
    await untilStatus(desktop, HEALTHY)
    await desktop.ok(['gc'])
    expect(JSON.parse((await desktop.ok(['status', '--json'])).stdout).content.bytes).toBeLessThan(
      MIB,
    )
  })

  test('if both sides recover, one of them becomes read-only', async () => {
    const [server, nas] = [await startMachine('server'), await startMachine('nas')]
    await nas.ok(['cluster', 'join', '--full-time', await invite(server)])
    await untilStatus(server, HEALTHY)
    await nas.stop()
    await recover(server)
    await server.stop()
    await nas.start()
    await recover(nas)
    await server.start()
    await eventually(
      'one is read-only',
      async () => {
        const all = await Promise.all([server, nas].map((node) => node.run(['status'])))
        return all.some(({ stdout }) => /taken over/.test(stdout))
      },
      SLOW,
    )
  })

  test('a rehearsal fences nothing, and after a real rebuild the old machines bring their files', async () => {
    const { server, desktop, files } = await withSpare()
    const { vault, words } = await addVault(server)
    await files.put(server, MIB)
    await server.ok(['vault', 'run'], SLOW)
    const fresh = await startMachine('fresh')
    await fresh.stop()
    rmSync(fresh.dataDir, { recursive: true })
    expect((await recover(fresh, [vault, '--rehearse'], words)).steps).toEqual([
      'rebuild-from-vault',
    ])
    const onSpare = await files.put(server, 2 * MIB)
    await untilOnSpare(server)
    await desktop.stop()
    const onServer = await files.put(server, 3000)
    await server.stop()

    expect((await recover(fresh, [vault], words)).steps).toEqual(['take-over-vault'])
    await Promise.all([fresh.start(), desktop.start()])
    await desktop.ok(['cluster', 'join', await invite(fresh)])
    await untilStatus(fresh, /On desktop, 1 newer file is missing/)
    await checkFiles(desktop, without(files, onServer), [onSpare], (await recover(desktop)).into)
    const before = fingerprint(server.dataDir)
    const { into } = await recover(fresh, [server.dataDir])
    expect(fingerprint(server.dataDir)).toBe(before)
    await checkFiles(fresh, files, [onSpare, onServer], into)
    await server.start()
    await untilStatus(server, /taken over the drive/)
  })

  test('a restored node gets its newer files from its vault, even after its next backup', async () => {
    const [server, files] = [await startMachine('server'), new Files()]
    const { vault, words } = await addVault(server)
    await files.put(server, 1000)
    await server.ok(['vault', 'run'], SLOW)
    await server.stop()
    const restore = imageOf(server.dataDir)
    await server.start()
    const newer = await files.put(server, 2 * MIB)
    await server.ok(['vault', 'run'], SLOW)
    await server.stop()
    restore()
    await server.start()
    await files.put(server, 2000)
    await server.run(['vault', 'run'], SLOW)
    await untilStatus(server, /import the files with: dps-node .*recover LOCATION/)
    await checkFiles(server, files, [newer], (await recover(server, [vault], words)).into)
    expect((await recover(server, [vault], words)).steps).toEqual([])
  })

  test('a node that does not start gets its files back from its own directory', async () => {
    const [server, files] = [await startMachine('server'), new Files()]
    const all = [await files.put(server, 5 * MIB), await files.put(server, 10)]
    await server.stop()
    for (const name of ['identity.key', 'identity.key.copy'])
      writeFileSync(join(server.dataDir, name), 'x')
    const aside = `${server.dataDir}.broken`
    const blocked = await server.run(['recover'])
    expect(blocked).toMatchObject({ code: 3, stdout: expect.stringContaining(`recover ${aside}`) })
    execFileSync('mv', [server.dataDir, aside])
    cleanUp(() => rmSync(aside, { recursive: true }))
    const { into } = await recover(server, [aside])
    await server.start()
    await checkFiles(server, files, all, into)
  })
})

/** Returns the files except for one. */
function without(files: Files, except: string): Files {
  const some = new Files()
  for (const [path, hash] of files.acknowledged)
    if (path !== except) some.acknowledged.set(path, hash)
  return some
}

/** Mounts a disk at the mount point of `folder`. */
function mountAt(disk: LoopDisk, folder: string): void {
  mkdirSync(dirname(folder), { recursive: true })
  execFileSync('mount', ['-o', 'loop', join(disk.folder, '../../image'), dirname(folder)])
}

async function defaultPolicy(node: TestNode): Promise<string | undefined> {
  return /^default +(.*?) {2}/m.exec((await node.ok(['policy', 'ls'])).stdout)?.[1]
}

describe.skipIf(!hasLoopDisks())('protected disks', { timeout: TIMEOUT_MS }, () => {
  test('erasure-coded files on disks that were not mounted during a recovery are imported', async () => {
    const { disks, folders, server, files } = await withDisks(3)
    await server.ok(['disk', 'protect', ...folders], SLOW)
    await files.put(server, 1000)
    await untilStatus(server, PROTECTED)
    await server.stop()
    const restore = imageOf(server.dataDir)
    await server.start()
    const newer = [await files.put(server, 70 * MIB), await files.put(server, 1000)]
    await untilStatus(server, PROTECTED)
    await server.stop()
    restore()
    for (const disk of disks) disk.unmount()
    await server.start()
    await untilStatus(server, /dps-node .*recover/)
    expect((await server.ok(['recover', '--dry-run'])).stdout).toMatch(
      /^Try this first\n.*mount the disks/,
    )
    await recover(server)
    await files.put(server, 2000)

    // One disk alone has too few slices, and keeps them.
    disks[0]!.mount()
    await untilStatus(server, /newer files are missing from the drive/)
    const partial = await server.run(['recover', '--force'], SLOW)
    expect(partial).toMatchObject({
      code: 3,
      stderr: expect.stringContaining(`import ${newer[0]}`),
    })
    await server.run(['gc'])
    for (const disk of disks.slice(1)) disk.mount()
    await checkFiles(server, files, newer, (await recover(server)).into)
    await untilStatus(server, PROTECTED)
    expect(await defaultPolicy(server)).toBe('2 data + 1 parity')
  })

  test('a spare needs no invitation after a lost disk, and a moved disk no quorum', async () => {
    const { disks, folders, server, files } = await withDisks(1)
    await server.ok(['disk', 'protect', ...folders], SLOW)
    await files.put(server, MIB)
    await untilStatus(server, PROTECTED)
    await server.stop()
    const moved = join(tempDir(), 'usb', 'dps')
    disks[0]!.unmount()
    mountAt(disks[0]!, moved)
    await server.start()
    expect((await recover(server)).steps).toEqual(['attach-disks'])
    expect(await untilStatus(server, PROTECTED)).not.toContain(folders[0])

    const desktop = await startMachine('desktop')
    await desktop.ok(['cluster', 'join', await invite(server)])
    await untilOnSpare(server)
    await Promise.all([server.stop(), desktop.stop()])
    execFileSync('umount', [dirname(moved)])
    expect((await recover(server)).steps).toEqual(['take-over'])
    await server.start()
    await files.put(server, MIB)
    await desktop.start()
    await untilOnSpare(server)
    await server.stop()
    await files.check(desktop)
  })

  test('disks keep their identities in any order, and a restore without one keeps the layout', async () => {
    const { disks, folders, server, files } = await withDisks(3)
    await server.ok(['disk', 'protect', ...folders], SLOW)
    await files.put(server, 5 * MIB)
    await untilStatus(server, PROTECTED)
    await server.stop()
    for (const disk of disks) disk.unmount()
    mountAt(disks[1]!, folders[0]!)
    mountAt(disks[2]!, folders[1]!)
    await server.start()
    await untilStatus(server, new RegExp(`the disk holding ${folders[2]} is missing`))
    await files.check(server)

    await server.stop()
    rmSync(server.dataDir, { recursive: true })
    const before = fingerprint(...folders.slice(0, 2))
    const mountPoints = folders.slice(0, 2).map(dirname)
    await server.ok(['recover', '--dry-run', ...mountPoints])
    expect([fingerprint(...folders.slice(0, 2)), existsSync(server.dataDir)]).toEqual([
      before,
      false,
    ])
    expect((await recover(server, mountPoints)).steps[0]).toBe('restore-from-disks')
    await server.start()
    await untilStatus(server, /is missing/)
    await files.check(server)
    expect(await defaultPolicy(server)).toBe('2 data + 1 parity')
    mountAt(disks[0]!, folders[2]!)
    await recover(server)
    await untilStatus(server, PROTECTED)
    expect((await server.ok(['disk', 'ls'])).stdout.match(/mnt\/dps +ok/g)).toHaveLength(3)
  })

  test('a system image from before the disks were added continues from the disks', async () => {
    const { folders, server, files } = await withDisks(2)
    await files.put(server, 1000)
    await server.stop()
    const restore = imageOf(server.dataDir)
    await server.start()
    await server.ok(['disk', 'protect', ...folders], SLOW)
    await files.put(server, 3 * MIB)
    await untilStatus(server, PROTECTED)
    await server.stop()
    restore()
    await server.start()
    const onImage = await files.put(server, 2000)
    expect((await server.run(['recover', '--force', ...folders])).stderr).toContain('diverged')
    const { steps, into } = await recover(server, [...folders, '--continue-from', 'elsewhere'])
    expect(steps).toEqual(['restore-from-disks', 'import'])
    await server.start()
    await checkFiles(server, files, [onImage], into)
    await untilStatus(server, PROTECTED)
    expect(readdirSync(server.dataDir).filter((name) => name.startsWith('raft.'))).not.toEqual([])
  })
})
