// @module-tag full
/**
 * One machine survives the loss of any one disk. The disks are loop devices, which fail under a
 * write load.
 */
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { delay, isAlive } from '../../src/base/index.js'
import { MIB, randomBytes } from '../support/data.js'
import { pairDevice } from '../support/devices.js'
import { diskMembersOf, Files, invite, startMachine, untilStatus } from '../support/household.js'
import { hasLoopDisks, LoopDisk } from '../support/loop-disk.js'
import { jsonLines, type TestNode } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'

const TIMEOUT_MS = 600_000
const PROTECTED = /^The drive can tolerate the loss of 1 disk(\n|\. desktop)[\s\S]*Health +ok\n/

/** @param systemBytes the size of the disk with the data directory. The others have 800 MiB */
async function setUp(count: number, systemBytes = 300 * MIB) {
  const system = new LoopDisk(systemBytes)
  const disks = Array.from({ length: count }, () => new LoopDisk(800 * MIB))
  const server = await startMachine('server', { dataDir: system.folder })
  return { system, disks, folders: disks.map(({ folder }) => folder), server, files: new Files() }
}

/** Kills the node and its disk members at the same moment. */
async function killAll(server: TestNode): Promise<void> {
  const members = diskMembersOf(server)
  for (const pid of members) process.kill(pid, 'SIGKILL')
  await server.kill()
  await eventually('the members have ended', () => !members.some(isAlive))
}

async function machines(node: TestNode) {
  return jsonLines<{ name: string; placedBytes: number }>(
    (await node.ok(['node', 'ls', '--json'])).stdout,
  )
}

describe.skipIf(!hasLoopDisks())('protected disks', { timeout: TIMEOUT_MS }, () => {
  test('three disks and a data directory: each is destroyed in turn, and replaced', async () => {
    const { system, disks, folders, server, files } = await setUp(3)
    await server.ok(['config', 'set', 'scrub.period', '9d'])
    expect((await server.ok(['disk', 'protect', ...folders])).stdout).toContain(
      '2+1 erasure coding',
    )
    await files.put(server, 70 * MIB)
    await untilStatus(server, PROTECTED)
    const [machine, ...others] = await machines(server)
    expect([machine!.name, others]).toEqual(['server', []])
    const usedBytes = async () =>
      jsonLines<{ usedBytes: number }>((await server.ok(['disk', 'ls', '--json'])).stdout).reduce(
        (sum, disk) => sum + disk.usedBytes,
        0,
      )
    await eventually('the disks report the file', async () => (await usedBytes()) > 100 * MIB)
    expect(await usedBytes()).toBeLessThan(1.6 * 70 * MIB)

    for (const disk of disks) {
      const stop = files.keepWriting(server)
      await files.more(10)
      disk.fail()
      await files.more(10)
      expect(await untilStatus(server, /Health +problems/)).toContain(
        `the disk holding ${disk.folder}`,
      )
      expect(await stop()).toEqual([])
      await files.check(server)
      disk.replace()
      await server.ok(['disk', 'add', disk.folder])
      await untilStatus(server, PROTECTED)
    }
    // The member of a swapped disk may not have noticed the swap yet.
    const member = diskMembersOf(server).at(-1)!
    process.kill(member, 'SIGSTOP')
    disks.at(-1)!.replace()
    await server.ok(['disk', 'add', folders.at(-1)!])
    expect(diskMembersOf(server)).not.toContain(member)
    await untilStatus(server, PROTECTED)

    await server.ok(['user', 'add', 'mira', '--password-stdin'], {
      input: 'a long family password',
    })
    const laptop = await pairDevice(server, { invite: ['--path', '/'] })
    await server.ok(['cluster', 'authority', 'replace', '--force'])
    const facts = () =>
      Promise.all(
        ['user ls', 'token ls', 'cluster authority show', 'config get scrub.period'].map(
          async (command) => (await server.ok(command.split(' '))).stdout,
        ),
      )
    const [before, { peerId }] = [await facts(), server]
    const stop = files.keepWriting(server)
    await files.more(10)
    system.fail()
    await killAll(server)
    await stop()
    system.replace()
    await server.start()
    expect((await server.run(['disk', 'add', folders[0]!])).stderr).toContain(
      `recover ${folders[0]}`,
    )
    await server.ok(['disk', 'restore', ...folders])
    await server.start()
    await untilStatus(server, PROTECTED)
    expect([server.peerId, await facts()]).toEqual([peerId, before])
    await files.check(server)
    expect((await laptop.ok(['ls'])).stdout).toContain('file-0')
    // Members sign with the authority's key, which only the lost disk had at first.
    expect((await server.ok(['web', '--lan', '--print'])).stdout).toContain('http')
  })

  test('two disks: nothing acknowledged is lost, and one command resumes', async () => {
    const { system, disks, folders, server, files } = await setUp(1, 800 * MIB)
    expect((await server.ok(['disk', 'protect', ...folders])).stdout).toContain('2 copies')
    await untilStatus(
      server,
      /^The drive can tolerate the loss of 1 disk, but it would become read-only/,
    )
    let stop = files.keepWriting(server)
    await files.more(10)
    disks[0]!.fail()
    expect(await untilStatus(server, /read-only[\s\S]*dps-node .*recover/)).toContain(folders[0])
    await stop()
    const recovered = await server.ok(['cluster', 'recover', '--force'])
    expect(recovered.stderr).toContain('no changes made so far will be lost')
    await files.put(server, 1000)
    await files.check(server)
    disks[0]!.replace()
    await server.ok(['disk', 'add', ...folders])
    await untilStatus(server, /^The drive can tolerate the loss of 1 disk[\s\S]*Health +ok\n/)

    stop = files.keepWriting(server)
    await files.more(10)
    system.fail()
    await killAll(server)
    await stop()
    system.replace()
    await server.ok(['disk', 'restore', ...folders])
    await server.start()
    await untilStatus(server, /^The drive can tolerate the loss of 1 disk[\s\S]*Health +ok\n/)
    await files.check(server)
  })

  test('a write waits for two silent disks, until they count as failed', async () => {
    const { folders, server } = await setUp(3)
    await server.ok(['disk', 'protect', ...folders])
    await untilStatus(server, PROTECTED)
    const members = async () => (await server.ok(['cluster', 'status', '--verbose'])).stdout
    // The third disk and the host still form a majority.
    const pids = diskMembersOf(server)
    const learner = Number(/disk(\d) +learner/.exec(await members())![1]) - 1
    const silent = [pids[learner]!, pids[(learner + 1) % 3]!]
    const resume = () => {
      for (const pid of silent.filter(isAlive)) process.kill(pid, 'SIGCONT')
    }
    onTestFinished(resume)
    const silence = async () => {
      for (const pid of silent) process.kill(pid, 'SIGSTOP')
      await eventually('both are offline', async () => /offline.*offline/s.test(await members()))
    }
    const copiesOfPut = async (seed: number, sizeBytes: number) => {
      const path = join(tempDir(), `${seed}`)
      writeFileSync(path, randomBytes(sizeBytes, seed))
      const { stdout } = await server.ok(['put', path, '/', '--json'], { timeoutMs: TIMEOUT_MS })
      return jsonLines<{ copies: number }>(stdout).at(-1)!.copies
    }

    await silence()
    const puts = Promise.all(
      [3000, 2 * MIB, 9 * MIB].map((bytes, at) => copiesOfPut(at + 1, bytes)),
    )
    // The pause only gives a put that doesn't wait the chance to finish.
    await Promise.race([puts, delay(5000)])
    resume()
    expect(Math.min(...(await puts))).toBe(2)

    await untilStatus(server, PROTECTED)
    await silence()
    expect(await copiesOfPut(4, 3000)).toBe(1)
    expect((await server.run(['status'])).stdout).toContain('not responding')
  })

  test('four disks: a power cut, a missing or hung disk, and a retirement', async () => {
    const { system, disks, folders, server, files } = await setUp(4)
    await server.ok(['disk', 'protect', ...folders])
    await untilStatus(server, PROTECTED)
    let stop = files.keepWriting(server)
    await files.more(20)
    const members = diskMembersOf(server)
    for (const pid of [server.pid, ...members]) process.kill(pid, 'SIGSTOP')
    for (const disk of [system, ...disks]) disk.fail()
    await killAll(server)
    await stop()
    for (const disk of [system, ...disks]) disk.unmount()
    for (const disk of [system, ...disks.slice(1)]) disk.mount()
    await server.start()
    await untilStatus(server, new RegExp(`the disk holding ${folders[0]} is missing`))
    await files.check(server)
    expect(existsSync(folders[0]!), 'nothing is written into the mount point').toBe(false)
    disks[0]!.mount()
    await untilStatus(server, PROTECTED)

    await server.stop()
    const resume = disks[1]!.hang()
    await server.start()
    stop = files.keepWriting(server)
    await files.more(10)
    await untilStatus(server, new RegExp(`the disk holding ${folders[1]} .*not responding`))
    expect(await stop()).toEqual([])
    resume()
    await untilStatus(server, PROTECTED)

    expect((await server.ok(['disk', 'retire', folders[2]!])).stdout).toContain('nothing is left')
    expect(readdirSync(folders[2]!)).toEqual([])
    await untilStatus(server, PROTECTED)
    disks[3]!.fail()
    await files.check(server)
  })

  test('a node with added disks converts in place, even if it is killed repeatedly', async () => {
    const { disks, folders, server, files } = await setUp(3)
    for (const folder of folders) await server.ok(['disk', 'add', folder])
    for (let at = 0; at < 6; at++) await files.put(server, 40 * MIB)
    for (let at = 0; at < 20; at++) await files.put(server, 5_000)
    const protecting = server.run(['disk', 'protect'])
    await eventually('the members start', () => diskMembersOf(server).length > 0)
    for (const waitMs of [0, 1_500, 4_000, 7_000]) {
      await new Promise((resolve) => setTimeout(resolve, waitMs))
      const { stdout } = await server.run(['status'], { ownProcess: false })
      const isConverted = folders.every((folder) => !existsSync(join(folder, 'chunks')))
      if (!isConverted) expect(stdout).not.toMatch(/^Any 1 disk/)
      await killAll(server)
      await server.start()
    }
    await protecting
    await untilStatus(server, PROTECTED)
    for (const folder of folders) expect(readdirSync(folder).sort()).toEqual(['machine', 'member'])
    await eventually(
      'the files are erasure coded',
      async () => (await machines(server))[0]!.placedBytes < 1.6 * 241 * MIB,
      { timeoutMs: 120_000 },
    )
    disks[0]!.fail()
    await files.check(server)
  })

  test('a spare gets erasure coded files, and takes over when the whole server is gone', async () => {
    const { folders, server, files } = await setUp(3)
    await server.ok(['disk', 'protect', ...folders])
    await files.put(server, 20 * MIB)
    const desktop = await startMachine('desktop')
    await desktop.ok(['cluster', 'join', await invite(server)])
    for (const sizeBytes of [5 * MIB, 1000, 2000]) await files.put(server, sizeBytes)
    const writtenAt = new Date().toISOString()
    await eventually('the spare is complete', async () => {
      const { spares } = JSON.parse((await server.ok(['status', '--json'])).stdout)
      return spares[0].completeAt >= writtenAt
    })
    await untilStatus(server, PROTECTED)
    expect((await machines(server)).map(({ name }) => name).sort()).toEqual(['desktop', 'server'])
    await killAll(server)
    await desktop.ok(['cluster', 'recover', '--force'])
    await files.put(desktop, 5 * MIB)
    await desktop.ok(['gc'])
    await files.check(desktop)

    // Every member of the old server must notice it, or the others would elect a leader.
    await server.start()
    await untilStatus(server, /another machine has taken over/)
    await untilStatus(server, /^Another machine has taken over/)
    // Its disks follow it, although they are no longer in its cluster, so it must not become a
    // spare.
    await server.ok(['cluster', 'leave', '--force'])
    const { stderr } = await server.ok(['cluster', 'join', await invite(desktop)])
    expect(stderr).not.toContain('this machine is a spare')
    expect(stderr).toContain('node set desktop --part-time')
    await untilStatus(desktop, /^The drive can tolerate the loss of 1 disk[\s\S]*Health +ok\n/)
    await desktop.ok(['node', 'set', 'desktop', '--part-time', '--yes'])
    await untilStatus(
      server,
      /^The drive can tolerate the loss of 1 disk. desktop keeps a spare copy, complete/,
    )
    await desktop.kill()
    await files.put(server, 1000)
    await files.check(server)
  })

  test('with a second machine, copies are spread over the machines, and the disks keep their votes', async () => {
    const { folders, server, files } = await setUp(2)
    await server.ok(['disk', 'protect', ...folders])
    for (let at = 0; at < 3; at++) await files.put(server, 5 * MIB)
    const nas = await startMachine('nas')
    await nas.ok(['cluster', 'join', await invite(server), '--full-time'])
    for (let at = 0; at < 3; at++) await files.put(server, 5 * MIB)
    await untilStatus(
      server,
      /^The drive can tolerate the loss of 1 disk. No files are lost if a whole machine fails/,
    )
    const { members } = JSON.parse((await nas.ok(['cluster', 'status', '--json'])).stdout)
    const learners = members.filter(({ role }: { role: string }) => role === 'learner')
    expect(learners).toMatchObject([{ name: 'nas' }])
    await nas.ok(['node', 'remove', 'server', '--keep-access', '--force'])
    expect(await machines(nas)).toMatchObject([{ name: 'nas' }])
    await killAll(server)
    await files.check(nas)
  })

  test('a copied, moved or forgotten disk, and a protected machine joining', async () => {
    const { system, folders, server, files } = await setUp(3)
    const [a, b, c] = folders as [string, string, string]
    await server.ok(['disk', 'protect', a, b, c])
    await files.put(server, 5 * MIB)
    await untilStatus(server, PROTECTED)
    await server.stop()
    const copy = new LoopDisk(800 * MIB).folder
    execFileSync('cp', ['-a', `${c}/.`, copy])
    await server.start()
    expect((await server.run(['disk', 'add', copy])).stderr).toContain(`a copy of the disk ${c}`)

    await server.stop()
    rmSync(c, { recursive: true })
    await server.start()
    await server.ok(['disk', 'add', copy])
    expect(await untilStatus(server, PROTECTED)).not.toContain(c)

    // Without a voter, the restore would need --force.
    const { members } = JSON.parse((await server.ok(['cluster', 'status', '--json'])).stdout)
    const { name } = members.find(({ role }: { role: string }) => role === 'learner')
    const forgotten = [a, b][Number(name.at(-1)) - 1] ?? copy
    await server.stop()
    system.fail()
    system.replace()
    const named = [a, b, copy].filter((folder) => folder !== forgotten)
    // A disk that is still in its folder would be taken back at once.
    renameSync(forgotten, `${forgotten}.away`)
    const { stderr } = await server.ok(['disk', 'restore', ...named])
    expect(stderr).toContain(`the disk that was at ${forgotten} is missing`)
    await server.start()
    renameSync(`${forgotten}.away`, forgotten)
    await server.ok(['disk', 'add', forgotten])
    await untilStatus(server, PROTECTED)
    await files.check(server)

    const other = await startMachine('other')
    await other.ok(['disk', 'protect', new LoopDisk(800 * MIB).folder])
    const token = await invite(server)
    expect((await other.run(['cluster', 'join', token])).stderr).toContain('disk retire')
    const disks = jsonLines<{ path: string }>((await other.ok(['disk', 'ls', '--json'])).stdout)
    await other.ok(['disk', 'retire', disks.at(-1)!.path])
    await other.ok(['cluster', 'join', token])
  })

  test('rejects folders that would not protect the files, and changes nothing', async () => {
    const { system, folders, server, files } = await setUp(2, 800 * MIB)
    const refusal = async (...dirs: string[]) =>
      (await server.run(['disk', 'protect', ...dirs])).stderr
    const [beside, twin] = [system.folder, folders[0]!].map((folder) => `${folder}-2`) as [
      string,
      string,
    ]
    for (const folder of [beside, twin]) mkdirSync(folder)
    expect(await refusal()).toContain('only one physical disk')
    expect(await refusal(beside)).toContain('same physical disk')
    expect(await refusal(folders[0]!, twin)).toContain('same physical disk')
    expect(await refusal(join(tempDir(), 'none'))).toMatch(/the folder .* does not exist/)
    mkdirSync(join(folders[1]!, 'photos'))
    expect(await refusal(folders[1]!)).toContain('is not empty')
    rmSync(join(folders[1]!, 'photos'), { recursive: true })
    for (const name of ['member', 'machine']) {
      mkdirSync(join(folders[1]!, name))
      writeFileSync(join(folders[1]!, name, 'list.txt'), 'not ours')
      expect(await refusal(folders[1]!)).toContain(`is not empty: it contains "${name}"`)
      rmSync(join(folders[1]!, name), { recursive: true })
    }
    await files.put(server, 100 * MIB)
    expect(await refusal(new LoopDisk(64 * MIB).folder)).toContain('these disks can protect')
    expect([diskMembersOf(server), readdirSync(folders[0]!)]).toEqual([[], []])

    const other = await startMachine('other')
    await other.ok(['disk', 'protect', folders[0]!])
    await other.stop()
    expect(await refusal(folders[0]!)).toContain('a drive from another installation')
    const restore = await server.run(['disk', 'restore', folders[0]!])
    expect(restore.stderr).toContain('is not a fresh installation')
    await files.check(server)

    // After a reset, the disk has the only copy of the former drive.
    await other.ok(['reset', '--force'])
    await other.start()
    await other.ok(['mkdir', '/new'])
    expect((await other.run(['disk', 'protect', folders[0]!])).stderr).toContain(
      'belongs to a different drive',
    )
    await other.ok(['disk', 'retire', '--force', folders[0]!])
    expect(readdirSync(folders[0]!).sort()).toEqual(['machine', 'member'])
  })
})
