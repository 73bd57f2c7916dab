// @module-tag full
/** A mount on a paired device, which has only that device's permissions. */
import { execFile, execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync } from 'node:fs'
import { open, readdir, readFile, stat, statfs, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { describe, expect, test } from 'vitest'
import { randomBytes } from '../support/data.js'
import { pairDevice } from '../support/devices.js'
import { mountNode, mountServerOf, noMountReason } from '../support/mounts.js'
import { spawnNode, type TestNode } from '../support/processes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { freePort } from '../support/test-cluster.js'

const shell = async (cwd: string, command: string) =>
  (await promisify(execFile)('sh', ['-ec', `cd "$0"; ${command}`, cwd])).stdout

async function put(node: TestNode, path: string, content: string | Uint8Array): Promise<void> {
  const source = join(tempDir(), 'source')
  await writeFile(source, content)
  await node.ok(['put', source, path])
}

async function driveOf(options: Parameters<typeof spawnNode>[0] = {}): Promise<TestNode> {
  const node = await spawnNode(options)
  await node.ok(['mkdir', '-p', '/home/anna'])
  await put(node, '/home/anna/note', 'hers')
  await put(node, '/home/secret', 'not hers')
  return node
}

async function usesOnlyItsFolder(node: TestNode, invite: string[]): Promise<void> {
  await node.ok(['history', 'seal'])
  const folder = await mountNode(await pairDevice(node, { invite }))
  expect(await shell(folder, 'find . -type f; cat home/anna/note')).toBe('./home/anna/note\nhers')
  await expect(readFile(join(folder, 'home/secret'))).rejects.toThrow('EACCES')
  await expect(writeFile(join(folder, 'home/new'), '')).rejects.toThrow('EACCES')
  await shell(folder, 'cd home/anna; mkdir d; echo new > d/f; sync d/f; mv d/f note')
  expect((await node.ok(['cat', '/home/anna/note'])).stdout).toBe('new\n')
  expect((await statfs(folder)).bavail).toBeGreaterThan(0)
  const then = (await readdir(join(folder, '.history'))).at(-1)!
  expect(await readFile(join(folder, '.history', then, 'home/anna/note'), 'utf8')).toBe('hers')
}

describe.skipIf(noMountReason !== undefined)(
  `mount on a device (${noMountReason ?? 'FUSE'})`,
  () => {
    test('a device uses the whole drive, waits for it, and is locked out when it is removed', async () => {
      const node = await driveOf({ listen: `/ip4/127.0.0.1/tcp/${await freePort()}` })
      const device = await pairDevice(node)
      const folder = await mountNode(device)
      await shell(folder, 'cp home/secret copy; sync copy')
      expect((await node.ok(['cat', '/copy'])).stdout).toBe('not hers')

      const log = join(device.dataDir, 'mounts', `${encodeURIComponent(folder)}.log`)
      await node.kill()
      const waiting = shell(folder, 'ls home; cat home/anna/note')
      await eventually('the outage is logged', () => /unreachable/.test(readFileSync(log, 'utf8')))
      await node.start()
      expect(await waiting).toBe('anna\nsecret\nhers')

      await node.ok(['device', 'rm', 'laptop'])
      await expect(readFile(join(folder, 'copy'))).rejects.toThrow('EACCES')
      await expect(readdir(folder)).rejects.toThrow('EACCES')
      expect(readFileSync(log, 'utf8')).toContain('this device was removed from its drive')
      await device.ok(['umount', folder])
      const again = await device.run(['mount', folder, '--wait'])
      expect(again.stderr).toContain('this device was removed from its drive')
    })

    test('a device with --path uses only that folder', async () => {
      await usesOnlyItsFolder(await driveOf(), ['--path', '/home/anna', '--show-past'])
    })

    test('a device with --user uses only the folders of that user', async () => {
      const node = await driveOf()
      await node.ok(['user', 'add', 'anna', '--path', '/home/anna'])
      await usesOnlyItsFolder(node, ['--user', 'anna'])
    })

    test('a read-only device reads, even under a shared lock, and changes nothing', async () => {
      const node = await driveOf()
      const device = await pairDevice(node, { invite: ['--read-only', '--path', '/home/anna'] })
      const folder = await mountNode(device, '--path', '/home/anna')
      expect(await shell(folder, 'flock --shared note cat note')).toBe('hers')
      // It respects a writer's lock, and waits for it.
      const writer = await mountNode(node, '--path', '/home/anna')
      const note = join(folder, 'note')
      const script = `(flock -s ${note} echo granted &); flock -sn ${note} true || echo refused`
      expect(await shell(writer, `flock -o note sh -c '${script}'`)).toBe('refused\ngranted\n')
      await expect(writeFile(join(folder, 'note'), '')).rejects.toThrow('EROFS')
      const other = join(tempDir(), 'other')
      mkdirSync(other)
      expect((await device.run(['mount', other, '--path', '/home/secret'])).code).not.toBe(0)
      const watched = await device.run(['mount', other, '--path', '/home/anna', '--inotify'])
      expect(watched.stderr).toContain('--inotify requires a writable mount')
    })

    test('on a limited device, an open file keeps its version for as long as the device may read it', async () => {
      const node = await driveOf()
      const names = ['replaced', 'removed', 'renamed', 'crashed', 'taken']
      for (const [i, name] of names.entries())
        await put(node, `/home/anna/${name}`, randomBytes(300_000, i))
      const device = await pairDevice(node, { invite: ['--path', '/home/anna'] })
      const folder = await mountNode(device, '--path', '/home/anna')
      const files = await Promise.all(names.map((name) => open(join(folder, name))))
      cleanUp(async () => void (await Promise.allSettled(files.map((file) => file.close()))))
      const isIntact = async (i: number) =>
        (await files[i]!.readFile()).equals(randomBytes(300_000, i))

      for (const name of ['replaced', 'renamed', 'crashed']) {
        await put(node, `/home/anna/${name}`, 'newer')
        expect(await readFile(join(folder, name), 'utf8')).toBe('newer')
      }
      await node.ok(['rm', '/home/anna/removed'])
      await node.ok(['mv', '/home/anna/renamed', '/home/anna/elsewhere'])
      await node.ok(['mv', '/home/anna/taken', '/home/taken'])
      for (const i of [0, 1, 2]) expect(await isIntact(i), names[i]).toBe(true)
      await expect(files[4]!.read()).rejects.toMatchObject({ errno: -116 })
      process.kill(mountServerOf(folder), 'SIGKILL')
      await stat(join(folder, 'note'))
      expect(await isIntact(3)).toBe(true)
    })

    test("root's mount doesn't take files away from the owner of the device", async () => {
      const device = await pairDevice(await driveOf())
      // Both files are out of date, so the owner's own commands would rewrite them.
      await shell(
        device.dataDir,
        `rm device.json.copy version.json.copy
        sed -i 's/"laptop"/"former"/' device.json
        sed -i -E 's/("[a-zA-Z]*[lL]evel": ?)[0-9]+/\\11/' version.json
        chown -R nobody .`,
      )
      await device.ok(['umount', await mountNode(device)])
      const found = execFileSync('find', [device.dataDir, '-user', 'root'], { encoding: 'utf8' })
      expect(found).toBe('')
    })

    test("one drive's unsaved changes never reach another drive", async () => {
      const [first, second] = await Promise.all([spawnNode(), spawnNode()])
      const device = await pairDevice(first)
      const folder = await mountNode(device)
      expect((await device.run(['device', 'leave', '--force'])).stderr).toContain('still using')
      const file = await open(join(folder, 'private'), 'w')
      await first.kill()
      await file.write('text')
      await file.close()
      expect((await device.run(['umount', folder])).code).toBe(3)
      expect((await device.run(['device', 'leave'])).stderr).toContain('not saved yet')
      const { stderr } = await device.ok(['device', 'leave', '--force'])
      expect(await readdir(/moved to (\S+);/.exec(stderr)![1]!)).toHaveLength(1)
      await pairDevice(second, { dataDir: device.dataDir })
      await device.ok(['mount', folder])
      expect(await readdir(folder)).toEqual([])
    })
  },
)
