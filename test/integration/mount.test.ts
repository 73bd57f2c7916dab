// @module-tag full
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import {
  appendFileSync,
  chmodSync,
  closeSync,
  cpSync,
  existsSync,
  fchmodSync,
  fstatSync,
  fsyncSync,
  ftruncateSync,
  futimesSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  readSync,
  renameSync,
  rmdirSync,
  rmSync,
  statSync,
  unlinkSync,
  writeFileSync,
  writeSync,
} from 'node:fs'
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { MIB } from '../support/data.js'
import { mountNode, mountServerOf, noMountReason } from '../support/mounts.js'
import { ROOT, spawnNode } from '../support/processes.js'
import { hasProgram } from '../support/programs.js'
import { eventually, tempDir } from '../support/temp.js'

/** More than the kernel reads ahead. */
const BYTES = 4 * 1024 * 1024

describe.skipIf(noMountReason !== undefined)(`mount (${noMountReason ?? 'a real folder'})`, () => {
  test("a mounted folder shows the cluster's files and changes made by others", async () => {
    const node = await spawnNode()
    const source = join(ROOT, 'src/base')
    await node.ok(['put', '-r', source, '/code'])
    const folder = await mountNode(node)
    const copy = join(tempDir(), 'copy')
    cpSync(join(folder, 'code'), copy, { recursive: true })
    expect(spawnSync('diff', ['-r', source, copy], { encoding: 'utf8' }).stdout).toBe('')

    // The kernel knows this name. So it must be told that others have moved and changed the file.
    const path = join(folder, 'code/index.ts')
    expect(statSync(path).size).toBeGreaterThan(0)
    await node.ok(['mv', '/code/index.ts', '/moved'])
    await eventually('the old name is gone', () => !existsSync(path))
    const text = join(tempDir(), 'text')
    writeFileSync(text, 'new text')
    await node.ok(['put', text, '/moved'])
    const moved = join(folder, 'moved')
    expect(readFileSync(moved, 'utf8')).toBe('new text')

    // The kernel knows the old end.
    writeFileSync(text, 'a longer text')
    await node.ok(['put', text, '/moved'])
    appendFileSync(moved, ', and more')
    expect(readFileSync(moved, 'utf8')).toBe('a longer text, and more')
  })

  test.skipIf(!hasProgram('python3'))(
    'a blocked write is appended once, even if a signal arrives',
    async () => {
      const node = await spawnNode()
      const path = join(await mountNode(node), 'log')
      const script = `
import os, signal
file = os.open('${path}', os.O_WRONLY | os.O_CREAT | os.O_APPEND)
os.fsync(file)
os.kill(${node.pid}, signal.SIGSTOP)
signal.signal(signal.SIGALRM, lambda *_: os.kill(${node.pid}, signal.SIGCONT))
signal.alarm(1)
for _ in range(96): os.write(file, bytes(65536))
os.close(file)
os.kill(${node.pid}, signal.SIGCONT)`
      expect(spawnSync('python3', ['-c', script], { encoding: 'utf8' }).stderr).toBe('')
      expect(statSync(path).size).toBe(6 * MIB)
    },
  )

  test('a program whose working directory was removed changes nothing else', async () => {
    const node = await spawnNode()
    const folder = await mountNode(node)
    writeFileSync(join(folder, 'taxes'), 'precious')
    const ways = [
      ['rm -r /build'],
      ['rm -r /build', 'mkdir -p /build/new'],
      ['mv /build /old', 'rm -r /old'],
      ['mkdir -p /other/new', 'rm -r /build/inner', 'rename'],
    ]
    for (const way of ways) {
      rmSync(join(folder, 'build'), { recursive: true, force: true })
      mkdirSync(join(folder, 'build/inner'), { recursive: true })
      const held = ['build', 'build/inner'].map((name) => openSync(join(folder, name), 'r'))
      try {
        for (const command of way) {
          if (command !== 'rename') await node.ok(command.split(' '))
          else {
            const second = await mountNode(node)
            renameSync(join(second, 'other'), join(second, 'build'))
          }
        }
        for (const fd of held) {
          const inside = `/proc/${process.pid}/fd/${fd}`
          await eventually('the folder counts as removed', () => fstatSync(fd).nlink === 0)
          expect(spawnSync('ls', ['-A'], { cwd: inside, encoding: 'utf8' }).stdout).toBe('')
          expect(() => unlinkSync(join(inside, 'taxes'))).toThrow('ENOENT')
          expect(() => writeFileSync(join(inside, 'made'), '')).toThrow('ENOENT')
          expect(() => mkdirSync(join(inside, 'made'))).toThrow('ENOENT')
        }
      } finally {
        for (const fd of held) closeSync(fd)
      }
    }
    expect(readdirSync(folder)).toEqual(['build', 'taxes'])
    expect(readdirSync(join(folder, 'build'))).toEqual(['new'])
  })

  test('a deleted open file keeps its own attributes', async () => {
    const node = await spawnNode()
    const folder = await mountNode(node)
    const text = join(tempDir(), 'text')
    writeFileSync(text, 'kept')
    await node.ok(['put', text, '/text'])
    const fd = openSync(join(folder, 'text'), 'r')
    try {
      unlinkSync(join(folder, 'text'))
      const before = (await node.ok(['stat', '--json', '/'])).stdout
      fchmodSync(fd, 0o600)
      futimesSync(fd, 1000, 1000)
      expect(fstatSync(fd)).toMatchObject({ mode: 0o100600, mtimeMs: 1_000_000, nlink: 0 })
      expect(readFileSync(fd, 'utf8')).toBe('kept')
      expect((await node.ok(['stat', '--json', '/'])).stdout).toBe(before)
    } finally {
      closeSync(fd)
    }
  })

  test('the .history folder shows history, and --at shows only an earlier state', async () => {
    const node = await spawnNode()
    const text = join(tempDir(), 'text')
    writeFileSync(text, 'before')
    await node.ok(['mkdir', '/a'])
    await node.ok(['put', text, '/a/text'])
    await node.ok(['history', 'seal'])
    writeFileSync(text, 'after')
    await node.ok(['put', text, '/a/text'])
    const folder = await mountNode(node)
    const [time = ''] = readdirSync(join(folder, '.history'))
    expect(readFileSync(join(folder, '.history', time, 'a/text'), 'utf8')).toBe('before')
    expect(readFileSync(join(folder, 'a/text'), 'utf8')).toBe('after')
    expect(readdirSync(folder)).toEqual(['a'])
    const past = await mountNode(node, '--at', '1', '--path', '/a')
    expect(readFileSync(join(past, 'text'), 'utf8')).toBe('before')
    expect(() => writeFileSync(join(past, 'text'), 'x')).toThrow('EROFS')
  })

  test('programs modify files as on a local disk, and the cluster stores the result', async () => {
    const node = await spawnNode()
    const folder = await mountNode(node)
    const at = (...names: string[]) => join(folder, ...names)
    const run = (command: string, ...args: string[]) => {
      const { status, stdout, stderr } = spawnSync(command, args, { cwd: folder, encoding: 'utf8' })
      expect(status, `${command} ${args.join(' ')}: ${stderr}`).toBe(0)
      return stdout
    }

    // An editor writes a new file, and gives it the old name.
    writeFileSync(at('text'), 'first')
    writeFileSync(at('.text.new'), 'second')
    renameSync(at('.text.new'), at('text'))
    expect(readFileSync(at('text'), 'utf8')).toBe('second')
    appendFileSync(at('text'), ' and more')
    expect(readdirSync(folder)).toEqual(['text'])

    // A file stays usable after it was removed.
    const file = openSync(at('gone'), 'w+')
    writeSync(file, 'still here')
    unlinkSync(at('gone'))
    expect(existsSync(at('gone'))).toBe(false)
    const bytes = Buffer.alloc(10)
    readSync(file, bytes, 0, 10, 0)
    closeSync(file)
    expect(bytes.toString()).toBe('still here')

    const repository = join(tempDir(), 'repository')
    run('git', 'init', '-q', repository)
    cpSync(join(ROOT, 'src/base'), join(repository, 'base'), { recursive: true })
    const author = ['-c', 'user.name=a', '-c', 'user.email=a@b', '-C', repository]
    run('git', ...author, 'add', '.')
    run('git', ...author, 'commit', '-qm', 'first')
    run('git', 'clone', '-q', '--no-local', repository, 'clone')
    expect(run('git', '-C', 'clone', 'status', '--short')).toBe('')
    run('git', '-C', 'clone', 'fsck', '--strict')
    run('diff', '-r', join(ROOT, 'src/base'), 'clone/base')

    run('tar', 'cf', 'archive.tar', 'clone')
    run('mkdir', 'unpacked')
    mkdirSync(at('unpacked/inner'))
    expect(() => rmdirSync(at('unpacked'))).toThrow(/ENOTEMPTY/)
    rmdirSync(at('unpacked/inner'))
    // The last files are not committed yet when their folder moves.
    run('sh', '-c', 'tar xf archive.tar -C unpacked && mv unpacked moved')
    run('diff', '-r', 'clone', 'moved/clone')

    run('python3', '-c', SQLITE)
    await node.ok(['get', '/text', '-o', join(repository, 'text')])
    expect(readFileSync(join(repository, 'text'), 'utf8')).toBe('second and more')
  })

  test('files have attributes and exact times, a copy shares their chunks, and a dead mount is replaced', async () => {
    const node = await spawnNode()
    const folder = await mountNode(node, '--consistency', 'strict')
    const python = spawnSync('python3', ['-c', ATTRIBUTES], { cwd: folder, encoding: 'utf8' })
    expect(python.stderr).toBe('')
    const { cid } = JSON.parse((await node.ok(['stat', '--json', '/file'])).stdout)
    expect(python.stdout).toBe(`blue ${cid} default 1 1234567890123456789\nEPERM\nEPERM\n`)
    const { content } = JSON.parse((await node.ok(['status', '--json'])).stdout)
    // The copy begins inside a chunk, so equal bytes alone would not give equal chunks.
    expect(content.bytes).toBeLessThan(5 * MIB)
    expect((await node.ok(['mount', 'ls'])).stdout).toContain(folder)

    const server = mountServerOf(folder)
    const keeper = Number(/PPid:\s+(\d+)/.exec(readFileSync(`/proc/${server}/status`, 'utf8'))![1])
    for (const pid of [keeper, server]) process.kill(pid, 'SIGKILL')
    await expect.poll(() => readdir(folder).catch(({ code }) => code)).toBe('ENOTCONN')
    await node.ok(['mount', folder, '--read-only'])
    const [file, copy] = ['file', 'copy'].map((name) => readFileSync(join(folder, name)))
    expect(file!.subarray(1000).equals(copy!)).toBe(true)
    expect(() => unlinkSync(join(folder, 'file'))).toThrow('EROFS')
  })

  test('holes take no space, and a change to a 100 GB file stores one chunk', async () => {
    const node = await spawnNode()
    const folder = await mountNode(node)
    const storedBytes = async () =>
      JSON.parse((await node.ok(['status', '--json'])).stdout).content.bytes
    const file = openSync(join(folder, 'huge'), 'w+')
    ftruncateSync(file, 100e9)
    fsyncSync(file)
    // One chunk of zeros for each size of chunks.
    const before = await storedBytes()
    expect(before).toBeLessThan(8 * MIB)
    writeSync(file, Buffer.alloc(4096, 'x'), 0, 4096, 50e9)
    fsyncSync(file)
    closeSync(file)
    expect((await storedBytes()) - before).toBeLessThan(3 * MIB)
    const { stdout } = await node.ok(['cat', '/huge', '--offset', `${50e9 - 2}`, '--length', '4'])
    expect(stdout).toBe('\0\0xx')
  })

  test('open files survive a server crash, and lost writes are reported', async () => {
    const node = await spawnNode()
    const folder = await mountNode(node)
    const crash = () => process.kill(mountServerOf(folder), 'SIGKILL')
    const [kept, lost] = ['kept', 'lost'].map((name) => openSync(join(folder, name), 'w+'))
    writeSync(kept!, 'synced')
    fsyncSync(kept!)
    writeSync(lost!, 'only in the memory of the server')
    crash()
    expect(() => fsyncSync(lost!)).toThrow('EIO')
    expect(() => closeSync(lost!)).toThrow('EIO')
    writeSync(kept!, ' and more')
    closeSync(kept!)
    expect(readFileSync(join(folder, 'kept'), 'utf8')).toBe('synced and more')
    expect(readdirSync(folder)).toContain('kept')
  })

  test('a file has its old or new content after two server crashes, and its program is notified', async () => {
    const node = await spawnNode()
    const folder = await mountNode(node)
    const path = join(folder, 'file')
    const crash = () => process.kill(mountServerOf(folder), 'SIGKILL')
    const isCommitted = async (text: string) => (await node.run(['cat', '/file'])).stdout === text
    writeFileSync(path, 'old content')
    await eventually('it is committed', () => isCommitted('old content'))
    // The node has already truncated the file, and nothing else.
    const file = openSync(path, 'w')
    crash()
    writeSync(file, 'a part')
    crash()
    expect(() => writeSync(file, 'another part')).toThrow('EIO')
    expect(readFileSync(path, 'utf8')).toBe('old content')
    const later = openSync(path, 'r+')
    crash()
    expect(() => writeSync(file, 'another part')).toThrow('EIO')
    writeSync(later, 'new')
    closeSync(later)
    expect(() => closeSync(file)).toThrow('EIO')
    expect(readFileSync(path, 'utf8')).toBe('new content')
    await eventually('it is committed', () => isCommitted('new content'))
  })

  test("a program can't continue with stale content after the node and server crash together", async () => {
    const node = await spawnNode()
    const folder = await mountNode(node)
    const path = join(folder, 'file')
    writeFileSync(path, 'old content')
    // Not this process: it would take the open file along into the new node, which then waits for
    // itself.
    const program = spawn('python3', ['-c', WRITER, path], { stdio: ['pipe', 'pipe', 'inherit'] })
    let said = ''
    program.stdout.on('data', (text) => {
      said += text
    })
    const ended = once(program, 'close')
    await eventually('it has written a part', () => said === 'written\n')
    await node.kill()
    process.kill(mountServerOf(folder), 'SIGKILL')
    await node.start()
    program.stdin.end()
    await ended
    expect(said).toBe('written\nEIO\nEIO\n')
    expect(readFileSync(path, 'utf8')).toBe('old content')
  })

  test('others see either the old or the new file, and a reader keeps the version it opened', async () => {
    const node = await spawnNode()
    const folder = await mountNode(node)
    const path = join(folder, 'file')
    const content = async () => (await node.run(['cat', '/file'])).stdout
    writeFileSync(path, 'first')
    // The file is opened again before it is committed.
    const writer = openSync(path, 'w')
    writeSync(writer, 'half')
    ftruncateSync(writer, 4)
    await eventually('the closed version is committed', async () => (await content()) === 'first')
    // Neither the end of another program that had it open nor a new mode makes the change visible.
    closeSync(openSync(path, 'r+'))
    chmodSync(path, 0o600)
    await node.ok(['mkdir', '/later'])
    expect(await content()).toBe('first')
    closeSync(writer)
    await eventually('the new version is committed', async () => (await content()) === 'half')

    const [before, after] = [Buffer.alloc(BYTES, 'a'), Buffer.alloc(BYTES, 'b')]
    const other = join(tempDir(), 'other')
    writeFileSync(other, before)
    await node.ok(['put', other, '/file'])
    const reader = openSync(path, 'r')
    const read = Buffer.alloc(BYTES)
    readSync(reader, read, 0, 4096, 0)
    writeFileSync(other, after)
    await node.ok(['put', other, '/file'])
    appendFileSync(path, 'end')
    expect(readFileSync(path).equals(Buffer.concat([after, Buffer.from('end')]))).toBe(true)
    process.kill(mountServerOf(folder), 'SIGKILL')
    for (let at = 4096, count = 1; at < BYTES && count > 0; at += count) {
      count = readSync(reader, read, at, BYTES - at, at)
    }
    expect(read.equals(before)).toBe(true)
    expect(fstatSync(reader).size).toBe(BYTES)
    closeSync(reader)
  })

  test('a killed node loses no synced data, and the mount keeps working', async () => {
    const node = await spawnNode()
    const folder = await mountNode(node)
    const file = openSync(join(folder, 'file'), 'w+')
    writeSync(file, 'synced')
    fsyncSync(file)
    await node.kill()
    const reading = readFile(join(folder, 'file'), 'utf8')
    await node.start()
    expect(await reading).toBe('synced')
    closeSync(file)
    writeFileSync(join(folder, 'file'), 'later')
    await eventually('it is committed', async () => {
      return (await node.run(['cat', '/file'])).stdout === 'later'
    })
    // The node has no time to commit this one.
    writeFileSync(join(folder, 'small'), 'small')
    await node.kill()
    await node.start()
    await eventually('it is written again', async () => {
      return (await node.run(['cat', '/small'])).stdout === 'small'
    })
  })
})

/** Afterwards only the node has the change: `truncate` sends it everything. */
const WRITER = `
import errno, os, sys
file = os.open(sys.argv[1], os.O_RDWR)
os.fsync(file)
os.write(file, b'new')
os.ftruncate(file, 5)
print('written', flush=True)
sys.stdin.read()
for call in (lambda: os.write(file, b'part'), lambda: os.close(file)):
    try:
        call()
        print('done')
    except OSError as error:
        print(errno.errorcode[error.errno])
`

const ATTRIBUTES = `
import errno, os
size = 4 * 1024 * 1024
with open('file', 'wb') as file:
    file.write(os.urandom(size))
with open('file', 'rb') as file, open('copy', 'wb') as copy:
    assert os.copy_file_range(file.fileno(), copy.fileno(), size - 1000, 1000) == size - 1000
os.setxattr('file', 'user.colour', b'blue')
os.utime('file', ns=(0, 1234567890123456789))
names = ('colour', 'dps.cid', 'dps.policy', 'dps.copies')
print(*(os.getxattr('file', 'user.' + name).decode() for name in names), os.stat('file').st_mtime_ns)
for call in (lambda: os.setxattr('file', 'user.dps.cid', b'x'), lambda: os.link('file', 'link')):
    try:
        call()
    except OSError as error:
        print(errno.errorcode[error.errno])
`

const SQLITE = `
import sqlite3
for i in range(3):
    db = sqlite3.connect('db')
    db.execute('create table if not exists t(a integer primary key, b)')
    db.execute('insert into t(b) values(?)', ('x' * 5000,))
    db.commit()
    assert db.execute('select count(*) from t').fetchone() == (i + 1,)
    assert db.execute('pragma integrity_check').fetchone() == ('ok',)
    db.close()
`
