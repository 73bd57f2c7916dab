// @module-tag full
/** Programs keep their files open on a mount while its node stops, crashes or is unreachable. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { mountNode, mountServerOf, noMountReason } from '../support/mounts.js'
import { spawnNode, type TestNode } from '../support/processes.js'
import { startProgram } from '../support/program.js'
import { eventually, tempDir } from '../support/temp.js'
import { TestCluster } from '../support/test-cluster.js'

const text = async (node: TestNode, path: string) => (await node.run(['cat', path])).stdout
const put = (node: TestNode, path: string, input: string) => node.ok(['put', '-', path], { input })
const crash = (node: TestNode) => node.kill().then(() => node.start())

/** Returns the contents of the files in `lost+found`, by their original names. */
function rescued(folder: string): Record<string, string> {
  const names = readdirSync(join(folder, 'lost+found'))
  const read = (name: string) => readFileSync(join(folder, 'lost+found', name), 'latin1')
  return Object.fromEntries(names.map((name) => [name.slice(9), read(name)]))
}

/** Applies the same random changes to open files on the mount and on a local disk. */
const RANDOM_CHANGES = `
import ctypes, random
fallocate = ctypes.CDLL(None).fallocate
fallocate.argtypes = [ctypes.c_int, ctypes.c_int, ctypes.c_int64, ctypes.c_int64]
random.seed(1)
def both(name, flags): return [os.open(f'{at}/{name}', flags) for at in ('.', local)]
for at in ('.', local):
    for name in ('source', 'old', 'truncated', 'removed', 'target'):
        with open(f'{at}/{name}', 'wb') as file:
            file.write(random.Random(name).randbytes(1_500_000)); file.flush(); os.fsync(file)
source = both('source', os.O_RDONLY)
NEW = os.O_RDWR | os.O_CREAT | os.O_EXCL
files = {'old': both('old', os.O_RDWR), 'truncated': both('truncated', os.O_RDWR | os.O_TRUNC),
    'removed': both('removed', os.O_RDWR), 'new': both('new', NEW), 'scratch': both('scratch', NEW),
    'target': both('temporary', NEW)}
for at in ('.', local):
    os.unlink(f'{at}/removed'); os.unlink(f'{at}/scratch'); os.rename(f'{at}/temporary', f'{at}/target')
os.setxattr('new', 'user.colour', b'blue')
def change():
    for pair in list(files.values()) * 8:
        kind, at, size = random.randrange(9), random.randrange(2_000_000), random.randrange(1, 700_000)
        data = random.randbytes(size)
        for side, file in enumerate(pair):
            if kind == 0: os.ftruncate(file, at)
            elif kind == 1: assert fallocate(file, 3, at, size) == 0
            elif kind == 2: os.posix_fallocate(file, at, size)
            elif kind == 3: assert os.copy_file_range(source[side], file, size, 1000, at) == size
            else: os.pwrite(file, data, at)
def differing():
    def read(file):
        os.posix_fadvise(file, 0, 0, os.POSIX_FADV_DONTNEED)
        return os.pread(file, 4_000_000, 0)
    return [name for name, (here, there) in files.items() if read(here) != read(there)]
`

describe.skipIf(noMountReason !== undefined)(`mount restarts (${noMountReason ?? 'FUSE'})`, () => {
  test('every kind of change to every kind of open file survives restarts', async () => {
    const node = await spawnNode()
    const local = tempDir()
    const program = startProgram(await mountNode(node))
    expect(await program.run(`local = '${local}'\n${RANDOM_CHANGES}`)).toBe('ok')
    for (const round of [0, 1, 2, 3]) {
      expect(await program.run('change()')).toBe('ok')
      if (round === 1) expect(await program.run(`os.fsync(files['old'][0])`)).toBe('ok')
      await (round % 2 === 0 ? node.restart() : crash(node))
      expect(await program.run('result = differing()')).toBe('[]')
    }
    expect((await node.run(['stat', '/new'])).code, 'nobody sees an unfinished file').toBe(4)
    await crash(node)
    expect(await program.run('for here, _ in files.values(): os.close(here)')).toBe('ok')
    const names = ['new', 'old', 'source', 'target', 'truncated']
    for (const name of names) {
      const { bytes } = await node.ok(['cat', `/${name}`])
      expect(bytes.equals(readFileSync(join(local, name))), name).toBe(true)
    }
    expect(await program.run('result = " ".join(sorted(os.listdir()))')).toBe(names.join(' '))
    const other = startProgram(await mountNode(node))
    expect(await other.run(`result = os.getxattr('new', 'user.colour').decode()`)).toBe('blue')
  })

  test('a file that is larger than the bound stays invisible, and survives a crash', async () => {
    const node = await spawnNode()
    const folder = await mountNode(node)
    const program = startProgram(folder)
    await put(node, '/film', 'old')
    const write = `
for _ in range(200):
    data = os.urandom(1 << 20); digest.update(data); os.write(file, data)`
    const open = `file = os.open('film', os.O_WRONLY | os.O_TRUNC); digest = hashlib.sha256()`
    expect(await program.run(open + write)).toBe('ok')
    await crash(node)
    expect(await program.run(write)).toBe('ok')
    await node.restart()
    expect(await program.run(write)).toBe('ok')
    expect(await text(node, '/film')).toBe('old')
    const status = readFileSync(`/proc/${mountServerOf(folder)}/status`, 'utf8')
    expect(Number(/VmHWM:\s+(\d+)/.exec(status)![1]) / 1024, 'peak MiB').toBeLessThan(450)
    const check = `
os.close(file)
with open('film', 'rb') as film:
    os.posix_fadvise(film.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    result = hashlib.sha256(film.read()).digest() == digest.digest()`
    expect(await program.run(check)).toBe('True')
    await eventually('the checkpoint is deleted', async () => {
      return (await node.run(['ls', '/.s3-uploads'])).stdout === ''
    })
  })

  test('idle databases, logs and locks continue after a restart, also of the mount server', async () => {
    const node = await spawnNode()
    const [here, there] = [await mountNode(node), await mountNode(node)]
    const [program, other] = [startProgram(here), startProgram(there)]
    const setUp = `
databases = [sqlite3.connect(f'{mode}.db', isolation_level=None) for mode in ('delete', 'wal')]
for db, mode in zip(databases, ('delete', 'wal')):
    db.executescript(f'pragma journal_mode={mode}; create table t(x)')
log = os.open('log', os.O_WRONLY | os.O_CREAT | os.O_APPEND)
locked = os.open('locked', os.O_RDWR | os.O_CREAT)
fcntl.lockf(locked, fcntl.LOCK_EX, 30); fcntl.lockf(locked, fcntl.LOCK_UN, 10, 10)
def step():
    for db in databases: db.execute('insert into t values(1)')
    os.write(log, b'x'); os.fsync(log)
    os.write(locked, b'x'); os.fsync(locked)`
    const probe = `
file = os.open('locked', os.O_WRONLY); result = ''
for at in (0, 10, 20):
    try: fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB, 10, at); result += 'free '
    except OSError: result += 'locked '
os.close(file)`
    expect(await program.run(`${setUp}\nstep()`)).toBe('ok')
    for (const fault of ['stop', 'crash', 'server']) {
      if (fault === 'server') process.kill(mountServerOf(here), 'SIGKILL')
      await (fault === 'stop' ? node.restart() : crash(node))
      expect(await program.run('step()'), fault).toBe('ok')
      expect(await other.run(probe), fault).toBe('locked free locked ')
    }
    const rows = `result = [db.execute('select count(*) from t').fetchone()[0] for db in databases]`
    expect(await program.run(rows)).toBe('[4, 4]')
    expect(await text(node, '/log')).toBe('xxxx')
  })

  test('a waiting program does not get a held lock through a restart', async () => {
    const node = await spawnNode()
    const [holder, waiter] = [
      startProgram(await mountNode(node)),
      startProgram(await mountNode(node)),
    ]
    const open = `file = os.open('a', os.O_WRONLY | os.O_CREAT)`
    expect(await holder.run(`${open}; fcntl.flock(file, fcntl.LOCK_EX)`)).toBe('ok')
    const wait = `${open}; thread = threading.Thread(target=fcntl.flock, args=(file, fcntl.LOCK_EX)); thread.start()`
    expect(await waiter.run(wait)).toBe('ok')
    for (const round of [0, 1, 2, 3]) {
      await (round % 2 === 0 ? node.restart() : crash(node))
      expect(await holder.run(`os.write(file, b'x'); os.fsync(file)`)).toBe('ok')
      expect(await waiter.run('result = thread.is_alive()')).toBe('True')
    }
    // The lock is released while the node is down.
    await node.kill()
    const unlocked = holder.run('fcntl.flock(file, fcntl.LOCK_UN)')
    await node.start()
    expect(await unlocked).toBe('ok')
    expect(await waiter.run('thread.join(); result = os.fstat(file).st_size')).toBe('4')
  })

  test('a lock shows what others wrote, even if a refused attempt has reopened the file', async () => {
    const node = await spawnNode()
    await put(node, '/a', 'old')
    const [reader, writer] = [
      startProgram(await mountNode(node)),
      startProgram(await mountNode(node)),
    ]
    const open = `file = os.open('a', os.O_RDWR)`
    const read = 'result = os.pread(file, 3, 0).decode()'
    expect(await reader.run(`${open}; ${read}`)).toBe('old')
    const write = `fcntl.flock(file, fcntl.LOCK_EX); os.pwrite(file, b'new', 0); os.fsync(file)`
    expect(await writer.run(`${open}; ${write}`)).toBe('ok')
    await crash(node)
    expect(await reader.run('fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)')).toMatch(
      /EAGAIN|EWOULD/,
    )
    expect(await writer.run('fcntl.flock(file, fcntl.LOCK_UN)')).toBe('ok')
    expect(await reader.run(`fcntl.flock(file, fcntl.LOCK_EX); ${read}`)).toBe('new')
  })

  test('a lock that nobody retakes after a restart is released', async () => {
    const node = await spawnNode()
    const [here, there] = [await mountNode(node), await mountNode(node)]
    const lock = `file = open('a', 'a'); fcntl.flock(file, fcntl.LOCK_EX)`
    expect(await startProgram(here).run(lock)).toBe('ok')
    const server = mountServerOf(here)
    process.kill(server, 'SIGSTOP')
    try {
      await node.restart()
      expect(await startProgram(there).run(lock)).toBe('ok')
    } finally {
      process.kill(server, 'SIGCONT')
    }
  })

  test('an idle writer does not keep later opens on the old content', async () => {
    const node = await spawnNode()
    const program = startProgram(await mountNode(node))
    await put(node, '/a', 'one')
    expect(await program.run(`idle = open('a', 'r+'); idle.read()`)).toBe('ok')
    await put(node, '/a', 'one two')
    expect(await program.run(`with open('a', 'a') as file: file.write(' three')`)).toBe('ok')
    await eventually('it is appended', async () => (await text(node, '/a')) === 'one two three')
    await put(node, '/b', 'another file')
    await node.ok(['rm', '/a'])
    await node.ok(['mv', '/b', '/a'])
    expect(await program.run(`result = open('a').read()`)).toBe('another file')
  })

  test('what others did during an outage stays, and the unsaved bytes are kept', async () => {
    const cluster = await TestCluster.start(3)
    const [node, peer] = cluster.nodes as [TestNode, TestNode]
    const names = ['changed', 'removed', 'locked', 'moved', 'touched', 'idle']
    for (const name of names) await put(peer, `/${name}`, 'old content')
    const folder = await mountNode(node)
    const [program, other] = [startProgram(folder), startProgram(await mountNode(peer))]
    const change = `
files = {name: os.open(name, os.O_WRONLY | os.O_CREAT) for name in ${JSON.stringify([...names, 'taken'])}}
fcntl.flock(files['locked'], fcntl.LOCK_EX)
idle = files.pop('idle')
for file in files.values(): os.write(file, b'new')`
    expect(await program.run(change)).toBe('ok')
    await node.kill()
    await cluster.leader()
    for (const name of ['changed', 'taken', 'idle']) await put(peer, `/${name}`, 'theirs')
    await peer.ok(['rm', '/removed'])
    await peer.ok(['mv', '/moved', '/renamed'])
    const meanwhile = `os.chmod('touched', 0o600); held = open('locked'); fcntl.flock(held, fcntl.LOCK_EX)`
    expect(await other.run(meanwhile)).toBe('ok')
    await node.start()

    const results: Record<string, string> = {}
    for (const name of [...names.slice(0, -1), 'taken'])
      results[name] = await program.run(`os.fsync(files['${name}'])`)
    const failed = { changed: 'EIO', removed: 'EIO', locked: 'EIO', taken: 'EIO' }
    expect(results).toEqual({ ...failed, moved: 'ok', touched: 'ok' })
    const append = `fcntl.flock(idle, fcntl.LOCK_EX); os.pwrite(idle, b'!', 6); os.fsync(idle)`
    expect(await program.run(append), 'a lock follows the new content').toBe('ok')
    const paths = ['changed', 'removed', 'locked', 'taken', 'renamed', 'touched', 'idle']
    expect(await Promise.all(paths.map((name) => text(peer, `/${name}`)))).toEqual([
      ...['theirs', '', 'old content', 'theirs', 'new content', 'new content', 'theirs!'],
    ])
    await eventually('they are saved', () => Object.keys(rescued(folder)).length === 4)
    const edited = 'new content'
    const kept = { changed: edited, removed: edited, locked: edited, taken: 'new' }
    await expect.poll(() => rescued(folder)).toEqual(kept)
    expect(readFileSync(join(folder, 'changed'), 'utf8')).toBe('theirs')
  })

  test('a copied range survives a restart although its source is gone', async () => {
    const node = await spawnNode()
    const program = startProgram(await mountNode(node))
    const join = `
whole = os.open('whole', os.O_WRONLY | os.O_CREAT)
for name in ('removed', 'renamed'):
    with open(name, 'w') as part: part.write(name)
    with open(name) as part: os.copy_file_range(part.fileno(), whole, 7)
    os.unlink(name) if name == 'removed' else os.rename(name, 'other')`
    expect(await program.run(join)).toBe('ok')
    await crash(node)
    expect(await program.run('os.close(whole)')).toBe('ok')
    expect(await text(node, '/whole')).toBe('removedrenamed')
  })

  test("a replay doesn't mix with what another mount of the same node is writing", async () => {
    const node = await spawnNode()
    const [here, there] = [await mountNode(node), await mountNode(node)]
    const [program, other] = [startProgram(here), startProgram(there)]
    const write = (letter: string) =>
      `file = os.open('a', os.O_WRONLY | os.O_CREAT); os.write(file, b'${letter}' * 5); os.ftruncate(file, 4)`
    expect(await program.run(write('x'))).toBe('ok')
    await crash(node)
    expect(await other.run(write('y'))).toBe('ok')
    expect(await program.run('os.fsync(file)')).toBe('EIO')
    expect(await other.run('os.close(file)')).toBe('ok')
    expect(await text(node, '/a')).toBe('yyyy')
    await eventually('it is saved', () => rescued(here).a === 'xxxx')
  })

  test('calls fail after the timeout, but their writes are kept', async () => {
    const node = await spawnNode()
    const program = startProgram(await mountNode(node, '--timeout', '2s'))
    const write = `os.write(file, b'x' * 1_500_000)`
    expect(await program.run(`file = os.open('a', os.O_WRONLY | os.O_CREAT); ${write}`)).toBe('ok')
    await node.kill()
    expect(await program.run(write)).toBe('ok')
    expect(await program.run('os.fsync(file)')).toBe('EIO')
    expect(await program.run('os.close(file)')).toBe('EIO')
    await node.start()
    await eventually('it is saved', async () => (await text(node, '/a')).length === 3_000_000)
  })

  test('only a signal that asks a program to stop interrupts its wait', async () => {
    const node = await spawnNode()
    const program = startProgram(await mountNode(node))
    const setUp = `
import ctypes
libc = ctypes.CDLL(None, use_errno=True)
for each in (signal.SIGALRM, signal.SIGINT): signal.signal(each, lambda *_: None)
file = os.open('a', os.O_WRONLY | os.O_CREAT); os.write(file, b'x')
def sync(): return 'synced' if libc.fsync(file) == 0 else errno.errorcode[ctypes.get_errno()]`
    expect(await program.run(setUp)).toBe('ok')
    await node.kill()
    // The kernel reports only the first of the two signals to the mount.
    const interrupted = `
signal.setitimer(signal.ITIMER_REAL, 0.2)
stop = threading.Timer(3, signal.pthread_kill, [threading.get_ident(), signal.SIGINT]); stop.start()
result = sync(), stop.finished.wait(0.5)`
    expect(await program.run(interrupted)).toBe("('EINTR', True)")
    await node.start()
    expect(await program.run('result = sync()')).toBe('synced')
  })

  test('umount does not wait for a node that is down', async () => {
    const node = await spawnNode()
    // A strict mount has no cached attributes, and this timeout outlasts the command's.
    const folder = await mountNode(node, '--consistency', 'strict', '--timeout', '1h')
    await node.kill()
    expect((await node.run(['umount', folder], { ownProcess: true })).code).toBe(0)
  })

  test('umount reports unsaved changes, and the next mount saves them without overwriting', async () => {
    const node = await spawnNode()
    for (const name of ['same', 'changed']) await put(node, `/${name}`, 'old content')
    const folder = await mountNode(node, '--timeout', '1s')
    const program = startProgram(folder)
    const change = `
files = [os.open(name, os.O_WRONLY) for name in ('same', 'changed')]
for file in files: os.write(file, b'new')
os.chdir('/')`
    expect(await program.run(change)).toBe('ok')
    await node.kill()
    for (const at of [0, 1]) expect(await program.run(`os.close(files[${at}])`)).toBe('EIO')
    const { code, stderr } = await node.run(['umount', folder])
    expect(code).toBe(3)
    expect(stderr).toMatch(/2 files are not on the drive yet.*\/same/)
    await node.start()
    await put(node, '/changed', 'theirs')
    expect((await node.ok(['mount', folder])).stderr).toMatch(/saved as \/lost\+found\/\w+-changed/)
    expect([await text(node, '/same'), await text(node, '/changed')]).toEqual([
      'new content',
      'theirs',
    ])
    expect(rescued(folder)).toEqual({ changed: 'new content' })
  })
})
