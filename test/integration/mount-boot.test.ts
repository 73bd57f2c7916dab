// @module-tag full
/** Mounts that serve services: the set-up at boot, updates, and several mounts of one folder. */
import { execFileSync, type StdioOptions, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import * as fs from 'node:fs'
import { dirname, join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { isAlive } from '../../src/base/index.js'
import { unitText } from '../../src/cli/service/systemd.js'
import { listMounts } from '../../src/mount/index.js'
import { MountJournal } from '../../src/mount/journal.js'
import { serversOf } from '../../src/mount/processes.js'
import { mountNode, mountServerOf, noMountReason } from '../support/mounts.js'
import { BIN, ROOT, spawnNode } from '../support/processes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'

const GENERATOR = '/usr/lib/systemd/system-generators/systemd-fstab-generator'
const NOBODY = { uid: 65534, gid: 65534 }
const hasFuse3 = spawnSync('fusermount3', ['--version']).status === 0
const GUIDE = fs.readFileSync(join(ROOT, 'docs/how-to/mount.md'), 'utf8')
const FSTAB_LINE = /^dps:\/photos .*\n/m.exec(GUIDE)![0]

/** Creates an empty folder that everybody can reach, and unmounts it at the end of the test. */
function mountPoint(name = 'mnt'): string {
  const folder = join(tempDir(), name)
  fs.mkdirSync(folder)
  fs.chmodSync(dirname(folder), 0o755)
  cleanUp(() => void spawnSync('umount', ['-l', folder]))
  return folder
}

const isMounted = (path: string) => listMounts().some(({ folder }) => folder === path)

describe.skipIf(noMountReason !== undefined)('a mount for services', () => {
  test.skipIf(!fs.existsSync(GENERATOR))('starts between the node and the service', () => {
    const [units, fstab] = [tempDir(), join(tempDir(), 'fstab')]
    fs.writeFileSync(fstab, FSTAB_LINE)
    execFileSync(GENERATOR, [units, units, units], { env: { SYSTEMD_FSTAB: fstab } })
    const node = unitText({ command: ['/bin/true'], searchPath: '/bin', user: 'root' })
    fs.writeFileSync(join(units, 'dps-node.service'), node)
    const service = `${/^\[Unit\]\n[^`]*/m.exec(GUIDE)![0]}[Service]\nExecStart=/bin/true\n`
    fs.writeFileSync(join(units, 'media.service'), service)
    const names = ['dps-node.service', 'mnt-photos.mount', 'media.service']
    const { stdout, stderr, status } = spawnSync('systemd-analyze', ['verify', ...names], {
      env: { ...process.env, SYSTEMD_UNIT_PATH: `${units}:`, SYSTEMD_LOG_LEVEL: 'debug' },
      encoding: 'utf8',
      maxBuffer: 2 ** 26,
    })
    expect(status).toBe(0)
    expect(stderr).not.toContain('ordering cycle')
    const unit = (name: string) => stdout.split('-> Unit ').find((text) => text.startsWith(name))
    expect(unit('mnt-photos.mount')).toContain('After: dps-node.service')
    expect(unit('mnt-photos.mount')).not.toContain('Requires: dps-node.service')
    expect(unit('media.service')).toContain('After: mnt-photos.mount')
    expect(unit('media.service')).toContain('Requires: mnt-photos.mount')
  })

  test.skipIf(!hasFuse3)('honours or refuses the options in /etc/fstab', async () => {
    const node = await spawnNode()
    await node.ok(['mkdir', '/photos'])
    const folder = mountPoint()
    const documented = FSTAB_LINE.split(/ +/)[3]!
      .replace('/home/anna/.dps', node.dataDir)
      .replace('uid=anna,gid=anna', 'uid=nobody,gid=65534')
    const mount = (options: string) =>
      spawnSync('mount', ['-t', 'fuse', `${BIN}#dps:/photos`, folder, '-o', options], {
        encoding: 'utf8',
      })
    expect(mount(`${documented},umask=077`).stderr).toContain('umask=077 is not supported')
    expect(mount(documented.replace(',allow_other', '')).stderr).toContain('add --allow-other')
    expect(mount(`${documented},noexec`)).toMatchObject({ status: 0, stderr: '' })
    const script = `cp /bin/true ${folder}/ && echo written && ${folder}/true`
    const ran = spawnSync('sh', ['-c', script], { ...NOBODY, encoding: 'utf8' })
    expect(ran).toMatchObject({ stdout: 'written\n', status: 126 })
    expect(fs.statSync(folder)).toMatchObject(NOBODY)
  })

  test('--uid and --gid take names, as /etc/fstab does', async () => {
    const node = await spawnNode()
    const folder = mountPoint()
    const mount = ['mount', folder, '--allow-other']
    for (const [flag, error] of [
      ['--uid=no-such-name', 'there is no user no-such-name'],
      ['--gid=no-such-name', 'there is no group no-such-name'],
      ['--uid=-1', 'invalid value for --uid'],
      ['--gid=4294967295', 'invalid value for --gid'],
    ] as const)
      expect((await node.run([...mount, flag])).stderr).toContain(error)
    const group = execFileSync('id', ['-gn', 'nobody'], { encoding: 'utf8' }).trim()
    await node.ok([...mount, '--uid', 'nobody', '--gid', group])
    expect(fs.statSync(folder)).toMatchObject(NOBODY)
  })

  test("leaves nothing of root's in the data directory of a user", async () => {
    const node = await spawnNode()
    fs.chownSync(node.dataDir, NOBODY.uid, NOBODY.gid)
    const state = join(node.dataDir, 'mounts')
    const folder = mountPoint()
    // Version 0.4.0 left this folder to root. Its owner may also plant symlinks there.
    fs.mkdirSync(state, { recursive: true })
    const victim = join(tempDir(), 'victim')
    fs.writeFileSync(victim, 'precious')
    for (const suffix of ['.log', '.journal.new']) {
      fs.symlinkSync(victim, join(state, encodeURIComponent(folder) + suffix))
    }
    await node.ok(['mount', folder])
    for (const name of ['.', ...fs.readdirSync(state)]) {
      expect(fs.lstatSync(join(state, name)), name).toMatchObject(NOBODY)
    }
    expect(fs.readFileSync(victim, 'utf8')).toBe('precious')
  })

  test('is not disturbed by a later mount of its folder', async () => {
    const node = await spawnNode()
    const [folder, container] = [mountPoint(), mountPoint()]
    await node.ok(['mount', folder])
    const first = mountServerOf(folder)
    execFileSync('mount', ['--bind', folder, container])
    await node.ok(['umount', folder])
    await node.ok(['mount', folder])
    fs.writeFileSync(join(container, 'a'), 'first')
    // The successor needs the journal of its own mount.
    process.kill(first, 'SIGKILL')
    await eventually('a successor', () => !fs.existsSync(`/proc/${first}`))
    fs.writeFileSync(join(folder, 'b'), 'second')
    expect(fs.readFileSync(join(container, 'a'), 'utf8')).toBe('first')
    await eventually('b', () => fs.readFileSync(join(container, 'b'), 'utf8') === 'second')
  })

  test('switches to an updated program while a container uses it', async () => {
    const node = await spawnNode()
    const [folder, container] = [mountPoint(), mountPoint()]
    const program = join(tempDir(), 'dps-node.cjs')
    const install = (version: string) => {
      const mark = `require('fs').writeFileSync('${program}.' + process.pid, '${version}')`
      fs.writeFileSync(program, `${mark}; require('${BIN}')`)
    }
    install('old')
    const run = (...args: string[]) =>
      execFileSync(process.execPath, [program, '--data-dir', node.dataDir, ...args])
    run('mount', folder)
    execFileSync('mount', ['--bind', folder, container])
    const script =
      'exec 3>log; flock 3; i=0; until [ -e stop ]; do echo $((i+=1)) >&3; done; echo $i'
    const writer = spawn('bash', ['-ec', script], { cwd: container })
    cleanUp(() => void writer.kill('SIGKILL'))
    const lines = once(writer.stdout, 'data')
    const exited = once(writer, 'exit')
    const log = join(folder, 'log')
    await eventually('the first lines', () => fs.statSync(log).size > 0)
    expect((await node.run(['mount', '--reload', folder])).stderr).toContain(`runs ${program}, not`)
    fs.writeFileSync(program, "process.exit(process.argv.includes('--version') ? 0 : 1)")
    process.kill(mountServerOf(folder), 'SIGUSR2')
    const mountLog = join(node.dataDir, 'mounts', `${encodeURIComponent(folder)}.log`)
    await eventually('a refusal', () => fs.readFileSync(mountLog, 'utf8').includes("can't take"))
    install('new')
    // The keeper gives up after ten crashes.
    for (let i = 0; i < 11; i++) run('mount', '--reload', folder)
    expect(fs.readFileSync(`${program}.${mountServerOf(folder)}`, 'utf8')).toBe('new')
    expect(spawnSync('flock', ['-n', log, 'true']).status).toBe(1)
    fs.writeFileSync(join(folder, 'stop'), '')
    expect(await exited).toEqual([0, null])
    const count = String(await lines).trim()
    execFileSync('sh', ['-c', `seq ${count} | cmp - ${log}`])
    expect((await node.run(['mount', '--reload', tempDir()])).stderr).toContain('no mount of yours')
  })

  test('saves the files that another mount of its folder has left', async () => {
    const node = await spawnNode()
    const folder = mountPoint()
    fs.mkdirSync(join(node.dataDir, 'mounts'), { recursive: true })
    const path = join(node.dataDir, 'mounts', `${encodeURIComponent(folder)}@2.journal`)
    const journal = new MountJournal(path, false)
    journal.addInode({ node: 2, parent: 1, ino: 2, name: 'left', kind: 'file', height: 0 })
    const facts = { mode: 0o644, uid: 0, gid: 0, mtimeNs: 0n, version: 0 }
    journal.keep(2, Buffer.from('text'), true, facts)
    journal.strand(2)
    journal.close()
    await node.ok(['mount', folder])
    expect(fs.readFileSync(join(folder, 'left'), 'utf8')).toBe('text')
  })

  test('rotates its own log, whatever has taken its name', async () => {
    const node = await spawnNode()
    const folder = mountPoint()
    await node.ok(['mount', folder])
    const log = join(node.dataDir, 'mounts', `${encodeURIComponent(folder)}.log`)
    const [moved, other] = [`${log}.moved`, join(tempDir(), 'other')]
    fs.renameSync(log, moved)
    fs.truncateSync(moved, 11e6)
    fs.writeFileSync(other, Buffer.alloc(12e6))
    for (const name of [log, `${moved}.1`]) fs.symlinkSync(other, name)
    await node.ok(['mount', '--reload', folder])
    const sizes = [other, moved, `${moved}.1`].map((path) => fs.lstatSync(path).size)
    expect(sizes).toEqual([12e6, 0, 11e6])
  })

  test.each(['api.json', 'mounts', 'journal'])(
    "root doesn't follow a user's symlink in place of %s",
    async (name) => {
      const node = await spawnNode()
      const [folder, elsewhere] = [mountPoint(), join(tempDir(), 'elsewhere')]
      const journal = `mounts/${encodeURIComponent(folder)}.journal`
      const path = join(node.dataDir, name === 'journal' ? journal : name)
      fs.mkdirSync(join(node.dataDir, 'mounts'), { recursive: true })
      fs.writeFileSync(join(node.dataDir, journal), '')
      fs.renameSync(path, elsewhere)
      fs.symlinkSync(elsewhere, path)
      fs.chownSync(node.dataDir, NOBODY.uid, NOBODY.gid)
      expect((await node.run(['mount', folder])).stderr).toContain("root doesn't")
    },
  )

  test('a keeper unmounts only its own mount', async () => {
    const node = await spawnNode()
    const [folder, container] = [mountPoint('a b\\c'), mountPoint()]
    const keeper = () => {
      const status = fs.readFileSync(`/proc/${mountServerOf(folder)}/status`, 'utf8')
      return Number(/^PPid:\s(\d+)/m.exec(status)![1])
    }
    await node.ok(['mount', folder])
    const [old, oldServer] = [keeper(), mountServerOf(folder)]
    execFileSync('mount', ['--bind', folder, container])
    await node.ok(['umount', '--lazy', folder])
    await node.ok(['mount', folder])
    process.kill(old, 'SIGTERM')
    await node.ok(['umount', container])
    await eventually('the old mount ends', () => !isAlive(old) && !isAlive(oldServer))
    expect(isMounted(folder)).toBe(true)
    process.kill(keeper(), 'SIGTERM')
    await eventually('the new mount ends', () => !isMounted(folder))
  })

  test('is found by every spelling of its path', async () => {
    const node = await spawnNode()
    const [folder, links] = [mountPoint(), tempDir()]
    fs.symlinkSync(dirname(folder), join(links, 'parent'))
    fs.symlinkSync('parent/mnt', join(links, 'last'))
    await node.ok(['mount', join(links, 'parent/mnt')])
    await node.ok(['mount', '--reload', join(links, 'last')])
    expect((await node.run(['mount', join(links, 'last')])).stderr).toContain('already mounted')
    const fd = fs.openSync(join(folder, 'file'), 'w')
    await node.kill()
    fs.writeSync(fd, 'text')
    fs.closeSync(fd)
    expect((await node.run(['umount', join(links, 'last')])).code).toBe(3)
    await node.start()
    await node.ok(['mount', folder])
    expect(fs.readFileSync(join(folder, 'file'), 'utf8')).toBe('text')
  })

  test("umount doesn't wait for an earlier mount of its folder that is still in use", async () => {
    const node = await spawnNode()
    const folder = mountPoint()
    await node.ok(['mount', folder])
    const writer = spawn('sh', ['-c', 'exec 3>log; printf text >&3; echo; read _'], { cwd: folder })
    cleanUp(() => void writer.kill('SIGKILL'))
    await once(writer.stdout, 'data')
    await node.ok(['umount', '--lazy', folder])
    await node.ok(['mount', folder])
    expect(serversOf(folder)).toHaveLength(2)
    expect(serversOf(folder, { onlyVisible: true })).toHaveLength(1)
    expect(await node.run(['umount', folder])).toMatchObject({ code: 0, stderr: '' })
  })

  test("another user's process is not taken for a server", async () => {
    const folder = mountPoint()
    const fuse = fs.openSync('/dev/fuse', 'r')
    const args = ['-c', 'echo; read _', '--serve', JSON.stringify({ folder })]
    const stdio: StdioOptions = ['pipe', 'pipe', 'ignore', 'ignore', 'ignore', fuse]
    const [own, other] = [spawn('sh', args, { stdio }), spawn('sh', args, { stdio, ...NOBODY })]
    fs.closeSync(fuse)
    for (const child of [own, other]) cleanUp(() => void child.kill('SIGKILL'))
    await Promise.all([own, other].map((child) => once(child.stdout!, 'data')))
    expect(serversOf(folder)).toEqual([own.pid])
  })

  test('commits each synchronous write, even one that bypasses the page cache', async () => {
    const node = await spawnNode()
    const [plain, synced] = [mountPoint(), mountPoint()]
    const refused = await node.run(['mount', plain, '--options', 'dirsync'])
    expect(refused.stderr).toContain('dirsync is not supported')
    await node.ok(['mount', plain])
    await node.ok(['mount', synced, '--options', 'sync'])
    const { O_RDWR, O_DSYNC } = fs.constants
    // Only the first mount that opens a file for reading and writing may use the page cache.
    for (const [first, second, flags, text] of [
      [plain, synced, O_RDWR, '1'],
      [await mountNode(node), plain, O_RDWR | O_DSYNC, '2'],
    ] as const) {
      await node.ok(['put', '-', `/${text}`], { input: '0' })
      const fds = [fs.openSync(join(first, text), O_RDWR), fs.openSync(join(second, text), flags)]
      fs.writeSync(fds[1]!, text)
      const { cid } = JSON.parse((await node.ok(['stat', '--json', `/${text}`])).stdout)
      const stored = (await node.ok(['cat', cid])).stdout
      for (const fd of fds) fs.closeSync(fd)
      expect(stored).toBe(text)
    }
  })
})
