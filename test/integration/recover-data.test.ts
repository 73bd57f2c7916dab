// @module-tag full
/** `recover` judges sources by their data, checks the space first, and always ends. */
import { execFileSync } from 'node:child_process'
import { existsSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { MIB } from '../support/data.js'
import { Files, invite, startMachine, untilStatus } from '../support/household.js'
import { hasLoopDisks, LoopDisk } from '../support/loop-disk.js'
import {
  addVault,
  fingerprint,
  PROTECTED,
  recover,
  SLOW,
  TIMEOUT_MS,
  untilOnSpare,
  withDisks,
} from '../support/recovery.js'
import { tempDir } from '../support/temp.js'

describe('a vault', { timeout: TIMEOUT_MS }, () => {
  test('a rebuild that does not fit is refused, and if it is forced, no file is called lost', async () => {
    const [old, files] = [await startMachine('old'), new Files()]
    for (let at = 0; at < 10; at++) await files.put(old, 9 * MIB)
    const { vault, words } = await addVault(old)
    await old.ok(['vault', 'run'], SLOW)
    await old.stop()
    const env = { DPS_STORE_CAPACITY: '64MiB' }
    const fresh = await startMachine('fresh', { env })
    const run = (...args: string[]) => fresh.run(args, { ...SLOW, input: words, env })
    const refusal = /won't fit: they need about 90.0 MiB, and there is space for 6\d.\d MiB/
    await fresh.stop()
    rmSync(fresh.dataDir, { recursive: true })
    expect(await run('recover', vault, '--force')).toMatchObject({
      code: 3,
      stdout: expect.stringMatching(refusal),
    })
    expect(existsSync(fresh.dataDir)).toBe(false)
    await fresh.start()
    expect((await run('vault', 'rebuild', vault)).stderr).toMatch(refusal)
    expect((await fresh.ok(['ls', '/'])).stdout).toBe('')

    expect((await run('recover', vault, '--force', '--allow-partial')).stderr).toMatch(/full/)
    const status = await untilStatus(fresh, /^Some files have not been restored yet.*vault usb/)
    const listed = (await fresh.run(['repair', 'ls'])).stdout
    expect(listed).toMatch(/^unavailable .*vault usb/m)
    expect(status + listed).not.toMatch(/\blost\b/)
    expect((await fresh.run(['repair', 'give-up', '--force'])).stdout).toBe('')
    await fresh.ok(['disk', 'add', tempDir(), '--capacity', '1G'])
    await recover(fresh, [vault], words)
    await untilStatus(fresh, /^Your files are stored/)
    renameSync(vault, join(tempDir(), 'unplugged'))
    await files.check(fresh)
  })

  test('files that only a missing vault may have can be given up, but not by default', async () => {
    const [server, disk] = [
      await startMachine('server', { env: { DPS_STORE_CAPACITY: '64MiB' } }),
      tempDir(),
    ]
    await server.ok(['disk', 'add', disk, '--capacity', '10G'])
    await new Files().put(server, 80 * MIB)
    const { vault } = await addVault(server)
    await server.ok(['vault', 'run'], SLOW)
    await server.stop()
    const moved = join(tempDir(), 'disk')
    renameSync(disk, moved)
    renameSync(vault, join(tempDir(), 'unplugged'))
    await server.start()
    expect((await recover(server, [moved])).steps).toEqual(['attach-disks'])

    await server.stop()
    rmSync(moved, { recursive: true })
    await server.start()
    await server.ok(['disk', 'retire', moved, '--force'], SLOW)
    await untilStatus(server, /^Some files have not been restored yet/)
    expect((await server.run(['repair', 'give-up', '--force'], SLOW)).stdout).toBe('')
    const { stdout } = await server.ok(['repair', 'give-up', '--unavailable', '--force'], SLOW)
    expect(stdout).toContain('moved to the trash: /file-0')
  })

  test('files are called lost once the vault has been searched for them', async () => {
    const old = await startMachine('old')
    await old.ok(['mkdir', '/cache'])
    await old.ok(['put', '-', '/cache/file'], { input: 'not backed up' })
    const { vault, words } = await addVault(old, '--except', '/cache')
    // A snapshot contains only the last 64 blocks itself.
    for (let at = 0; at < 66; at++) await old.ok(['history', 'seal'], { ownProcess: false })
    await old.ok(['vault', 'run'], SLOW)
    const fresh = await startMachine('fresh')
    await fresh.run(['recover', vault, '--force', '--rehearse'], { ...SLOW, input: words })
    await untilStatus(fresh, /^Some files are lost/)
    const copy = join(tempDir(), 'old')
    await old.stop()
    execFileSync('cp', ['-a', old.dataDir, copy])
    expect((await recover(fresh, [copy])).steps).toEqual(['restore-files'])
    expect((await fresh.ok(['cat', '/cache/file'])).stdout).toBe('not backed up')
    expect((await fresh.ok(['recover', copy])).stdout).toContain(
      `There is nothing to recover from ${fresh.dataDir}, ${copy}.`,
    )
  })
})

test('an older copy of the data directory leaves the newer files on an added disk alone', {
  timeout: TIMEOUT_MS,
}, async () => {
  const server = await startMachine('server', { env: { DPS_STORE_CAPACITY: '64MiB' } })
  const [older, newer, files] = [join(tempDir(), 'older'), join(tempDir(), 'newer'), new Files()]
  await server.ok(['disk', 'add', tempDir(), '--capacity', '10G'])
  await server.stop()
  execFileSync('cp', ['-a', server.dataDir, older])
  await server.start()
  const path = await files.put(server, 20 * MIB)
  await server.stop()
  renameSync(server.dataDir, newer)
  renameSync(older, server.dataDir)
  await server.start()
  await server.restart()
  await server.ok(['gc'])
  const { into } = await recover(server, [newer])
  files.acknowledged.set(into + path, files.acknowledged.get(path)!)
  await files.check(server, [into + path])

  await server.ok(['rm', '-r', into!])
  await server.ok(['trash', 'empty', '--all', '--force'])
  await server.ok(['gc', '--former', '--force'])
  expect(JSON.parse((await server.ok(['status', '--json'])).stdout).content.bytes).toBeLessThan(MIB)
})

describe.skipIf(!hasLoopDisks())('protected disks', { timeout: TIMEOUT_MS }, () => {
  test('the original of a stale clone supplies the slices that the clone is missing', async () => {
    const { disks, folders, server, files } = await withDisks(3)
    const [dead, cloned] = disks as [LoopDisk, LoopDisk]
    await server.ok(['disk', 'protect', ...folders], SLOW)
    await files.put(server, 2 * MIB)
    await untilStatus(server, PROTECTED)
    await server.stop()
    const stale = cloned.takeImage()
    await server.start()
    await untilStatus(server, PROTECTED)
    for (const sizeBytes of [2 * MIB, 3 * MIB, 70 * MIB]) await files.put(server, sizeBytes)
    await untilStatus(server, PROTECTED)
    await server.ok(['gc'], SLOW)
    await server.stop()
    const original = new LoopDisk(16 * MIB)
    original.restoreImage(cloned.takeImage())
    cloned.restoreImage(stale)
    dead.unmount()

    const before = fingerprint(original.folder)
    const offer = `the disk ${original.folder} can bring back 3 files (75.0 MiB`
    expect((await server.ok(['recover', '--dry-run'], SLOW)).stdout).toContain(offer)
    await server.start()
    await untilStatus(server, /can't be read/)
    expect((await server.ok(['recover', '--dry-run'], SLOW)).stdout).toContain(offer)
    expect(await recover(server, [original.folder])).toEqual({ steps: ['restore-files'] })
    expect(fingerprint(original.folder)).toBe(before)
    original.unmount()
    await files.check(server)
    dead.replace()
    await server.ok(['disk', 'add', dead.folder], SLOW)
    await untilStatus(server, PROTECTED)
  })

  test.for([
    { title: 'leave a quorum', survivor: 'voter' },
    { title: 'cost the quorum', survivor: 'learner' },
  ])('a vault brings the files back after two dead disks that $title', async ({ survivor }) => {
    const { disks, folders, server, files } = await withDisks(3)
    await server.ok(['disk', 'protect', ...folders], SLOW)
    for (const sizeBytes of [2 * MIB, 70 * MIB]) await files.put(server, sizeBytes)
    const { vault, words } = await addVault(server)
    await server.ok(['vault', 'run'], SLOW)
    const late = await files.put(server, 5 * MIB)
    files.acknowledged.delete(late)
    await untilStatus(server, PROTECTED)
    await server.ok(['gc'], SLOW)
    const members: { role: string; name: string }[] = JSON.parse(
      (await server.ok(['cluster', 'status', '--json'])).stdout,
    ).members
    const survivors = members.filter(({ role }) => role === survivor).map(({ name }) => name)
    const alive = disks.find((_, at) => survivors.includes(`server-disk${at + 1}`))
    await server.stop()
    for (const disk of disks) if (disk !== alive) disk.unmount()
    // The drive can't read the vault by itself, because it is mounted somewhere else.
    const moved = join(tempDir(), 'vault')
    renameSync(vault, moved)
    await server.start()

    const run = () => server.run(['recover', moved, '--force'], { ...SLOW, input: words })
    let result = await run()
    expect(result.stdout).toContain(`the vault ${moved} can bring back 2 files (72.0 MiB`)
    if (survivor === 'learner') {
      // After a takeover, the small system disk gets the second copy until the disks are replaced.
      expect(result.stderr).toContain("the files won't fit")
      for (const disk of disks.filter((each) => each !== alive)) {
        disk.replace()
        await server.ok(['disk', 'add', disk.folder], SLOW)
      }
      await untilStatus(server, /^Free +\d{3} MiB/m)
      result = await run()
    }
    expect(result.stdout, result.stderr).toContain('restored 2 files')
    expect(result.stderr).toContain("1 file still can't be read")
    expect(result.code).toBe(3)
    rmSync(moved, { recursive: true })
    await files.check(server)
    expect((await server.run(['repair', 'ls'])).stdout).toContain(late)
  })

  test('the disks of a server whose spare has taken over are not restored, but imported', async () => {
    const { folders, server, files } = await withDisks(2)
    await server.ok(['disk', 'protect', ...folders], SLOW)
    const desktop = await startMachine('desktop')
    await desktop.ok(['cluster', 'join', await invite(server)])
    await files.put(server, MIB)
    await untilOnSpare(server)
    await desktop.stop()
    const newer = await files.put(server, 1000)
    files.acknowledged.delete(newer)
    await untilStatus(server, /^The drive can tolerate/)
    await server.stop()
    rmSync(server.dataDir, { recursive: true })
    await recover(desktop)
    await desktop.start()

    expect(await server.run(['recover', '--force', ...folders], SLOW)).toMatchObject({
      code: 3,
      stdout: expect.stringMatching(/desktop has taken over the drive.*cluster join TOKEN/),
    })
    expect((await server.run(['disk', 'restore', '--force', ...folders], SLOW)).stderr).toContain(
      'desktop has taken over the drive',
    )
    expect(existsSync(server.dataDir)).toBe(false)
    await server.start()
    await server.ok(['cluster', 'join', await invite(desktop)])
    const { into } = await recover(server, folders)
    await desktop.ok(['stat', into + newer])
    await files.check(server)
  })
})
