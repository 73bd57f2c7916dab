// @module-tag full
/**
 * Two machines, and other protocols, use the files of a mount. The differential test has the rules
 * for one machine.
 */
import { execFile, execFileSync } from 'node:child_process'
import * as fs from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { beforeAll, describe, expect, test } from 'vitest'
import { MIB, randomBytes } from '../support/data.js'
import { mountNode, mountServerOf, noMountReason } from '../support/mounts.js'
import { spawnNode } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'
import { TestCluster } from '../support/test-cluster.js'

const run = async (command: string, ...args: string[]) =>
  (await promisify(execFile)(command, args, { timeout: 100_000 })).stdout
const python = (code: string, ...args: string[]) => run('python3', '-c', code, ...args)
const shell = (code: string, ...args: string[]) => run('bash', '-ec', code, 'test', ...args)

describe.skipIf(noMountReason !== undefined)(`two mounts (${noMountReason ?? 'two nodes'})`, () => {
  let mounts: string[]
  let folders = 0

  beforeAll(async () => {
    const cluster = await TestCluster.start(2)
    mounts = await Promise.all(cluster.nodes.map((node) => mountNode(node)))
  })

  /** A new folder, as each of the two machines sees it. */
  function newFolder(): [string, string] {
    const [here, there] = mounts.map((mount) => join(mount, `${folders}`))
    folders++
    fs.mkdirSync(here!)
    return [here!, there!]
  }

  test('SQLite in WAL mode keeps every row that it has acknowledged', async () => {
    const paths = newFolder().map((folder) => join(folder, 'db'))
    await python(
      `${CONNECT}db.execute('pragma journal_mode=wal'); db.execute('create table t(a)')`,
      paths[0]!,
    )
    const written = await Promise.all(paths.map((path) => python(WAL_WRITER, path)))
    const counts = written.map(Number)
    expect(Math.max(...counts)).toBe(10)
    // Afterwards each machine can use it alone.
    for (const path of paths) {
      const rows = await eventually('the other machine has closed it', () =>
        python(COUNT, path).catch(() => undefined),
      )
      expect(rows).toBe(`${counts[0]! + counts[1]!} ok\n`)
    }
  })

  test('a lock follows its file, not its name, on both machines', async () => {
    expect((await shell(MOVED_LOCK, ...newFolder())).split('\n')).toEqual([
      'moved: locked locked',
      'old name: free free',
      'replaced: free free',
      '',
    ])
  })

  test('when two machines race to create a lock file, only one gets the lock', async () => {
    const both = newFolder()
    for (let round = 0; round < 5; round++) {
      const lock = (folder: string) =>
        shell('flock -n "$1" sleep 1 && echo held || echo refused', join(folder, `${round}`))
      expect((await Promise.all(both.map(lock))).sort()).toEqual(['held\n', 'refused\n'])
    }
  })

  test('a program follows its folder to a location that its machine has not seen yet', async () => {
    const [here, there] = newFolder()
    fs.mkdirSync(join(here, 'work'))
    const move = 'mkdir -p "$2/new/deep"; mv "$2/work" "$2/new/deep/"; sleep 1'
    await shell(`cd "$1/work"; ${move}; echo text > file; sync file`, here, there)
    expect(fs.readFileSync(join(there, 'new/deep/work/file'), 'utf8')).toBe('text\n')
  })

  test('a new file whose path was taken by another machine is reported or kept', async () => {
    const [here, there] = newFolder()
    fs.mkdirSync(join(here, 'empty'))
    const [gone, taken] = ['empty/file', 'taken'].map((name) => fs.openSync(join(here, name), 'w'))
    for (const file of [gone, taken]) fs.writeSync(file!, 'text')
    fs.rmdirSync(join(there, 'empty'))
    fs.mkdirSync(join(there, 'taken'))
    await eventually('it is known here', () => !fs.existsSync(join(here, 'empty')))
    expect(() => fs.closeSync(gone!)).toThrow(expect.objectContaining({ errno: -116 }))
    fs.closeSync(taken!)
    const found = () => shell('cat "$1"/lost+found/*-taken', mounts[1]!).catch(() => undefined)
    expect(await eventually('it is rescued', found)).toBe('text')
  })

  test('rsync and cp copy attributes in both directions', async () => {
    const [here, there] = newFolder()
    const local = tempDir()
    fs.mkdirSync(join(local, 'first'))
    await python(`${SET_COLOUR}`, join(local, 'first/file'))
    await shell(
      `rsync -aX "$1/first/" "$2/rsync/"; cp -r --preserve=xattr "$2/rsync" "$2/cp"; sync "$2/cp"
       rsync -aX "$3/cp/" "$1/rsync/"; cp -r --preserve=xattr "$3/cp" "$1/cp"`,
      local,
      here,
      there,
    )
    for (const copy of ['rsync', 'cp'])
      expect(await python(ATTRIBUTES, join(local, copy, 'file'))).toBe("user.colour b'blue'\n")
  })

  test('a hook that is not executable is ignored', async () => {
    const [here] = newFolder()
    const script = 'cd "$1"; echo "exit 1" > hook; test ! -x hook; chmod +x hook; test -x hook'
    await shell(`${script}; mkdir "$2/ipfs"`, here, mounts[0]!)
  })

  test('SEEK_HOLE and SEEK_DATA find the data of a disk image, before and after its commit', async () => {
    const [here, there] = newFolder().map((folder) => join(folder, 'image'))
    const [open, closed] = (await python(IMAGE, here!, there!))
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line))
    const at = 50 * 1024 * MIB
    expect(open).toEqual([[at, at + 4096]])
    expect(closed).toEqual([[at, at + 2 * MIB]])
  })
})

describe.skipIf(noMountReason !== undefined)(
  `a closed file (${noMountReason ?? 'a real folder'})`,
  () => {
    const sizes = [0, 100, 700_000, 3 * MIB]

    /** Writes new files, many in one folder, replaces one and appends to one. Nothing is synced. */
    function writeFiles(folder: string, round: number): Map<string, Buffer> {
      const files = new Map<string, Buffer>()
      const write = (name: string, bytes: Buffer) => {
        fs.writeFileSync(join(folder, name), bytes)
        files.set(name, bytes)
      }
      for (const size of sizes.toReversed()) write(`${round}-${size}`, randomBytes(size, round))
      fs.appendFileSync(join(folder, 'log'), `${round}`)
      files.set('log', Buffer.from('0123'.slice(0, round + 1)))
      for (let at = 0; at < 20; at++) write(`${round}-small-${at}`, Buffer.from(`${at}`))
      write('replaced', randomBytes(50, round))
      write('temporary', randomBytes(60, round))
      fs.renameSync(join(folder, 'temporary'), join(folder, 'renamed'))
      files.set('renamed', files.get('temporary')!).delete('temporary')
      return files
    }

    test('survives kill -9 of the node, the server, both, and the whole mount', async () => {
      const node = await spawnNode()
      const folder = await mountNode(node)
      const victims = [['node'], ['server'], ['node', 'server'], ['node', 'keeper', 'server']]
      for (const [round, killed] of victims.entries()) {
        // The cluster may have had all files before the keeper has started the next server.
        const server = await eventually('a server runs', () => mountServerOf(folder))
        const keeper = /PPid:\s+(\d+)/.exec(fs.readFileSync(`/proc/${server}/status`, 'utf8'))![1]
        const pids: Record<string, number> = { node: node.pid, server, keeper: Number(keeper) }
        const files = writeFiles(folder, round)
        for (const name of killed) process.kill(pids[name]!, 'SIGKILL')
        if (killed.includes('node')) await node.kill().then(() => node.start())
        if (killed.includes('keeper')) await node.ok(['mount', folder])
        const copy = join(tempDir(), 'copy')
        await eventually(`the cluster has them after the end of ${killed}`, async () => {
          execFileSync('rm', ['-rf', copy])
          await node.ok(['get', '/', '-o', copy])
          const has = ([name, bytes]: [string, Buffer]) =>
            fs.existsSync(join(copy, name)) && fs.readFileSync(join(copy, name)).equals(bytes)
          return [...files].every(has) && !fs.existsSync(join(copy, 'temporary'))
        })
      }
    })

    test('stays locked after a server crash', async () => {
      const node = await spawnNode()
      const [here, there] = [await mountNode(node), await mountNode(node)]
      const script = `exec 8> "$1/new" ; flock 8; echo > "$1/old"; exec 9< "$1/old"; flock 9
        kill -9 $3; sleep 1; ls "$1" > /dev/null; sleep 1
        for name in new old; do flock -n "$2/$name" echo free || echo locked; done`
      expect(await shell(script, here, there, `${mountServerOf(here)}`)).toBe('locked\nlocked\n')
    })

    test('is not partially committed when a child process closes it', async () => {
      const node = await spawnNode()
      const path = join(await mountNode(node), 'large')
      const file = fs.openSync(path, 'w')
      fs.writeSync(file, randomBytes(2 * MIB, 1))
      expect((await node.run(['stat', '/large'])).code).toBe(4)
      fs.closeSync(file)
      await node.ok(['stat', '/large'])
    })
  },
)

const CONNECT = `
import sqlite3, sys, time
db = sqlite3.connect(sys.argv[1], isolation_level=None, timeout=30)
`

const WAL_WRITER = `${CONNECT}
count = 0
for _ in range(10):
    try:
        db.execute('insert into t values(randomblob(3000))')
        count += 1
    except sqlite3.OperationalError:
        pass
    time.sleep(0.3)
db.close()
print(count)
`

const COUNT = `${CONNECT}
print(*db.execute('select count(*) from t').fetchone(), *db.execute('pragma integrity_check').fetchone())
`

const MOVED_LOCK = `
try() { for folder in "$here" "$there"; do flock -n "$folder/$1" true && echo free || echo locked; sleep 0.3; done | xargs; }
here=$1 there=$2
echo x > "$here/a"; exec 8< "$here/a"; flock 8
mv "$here/a" "$here/b"; sleep 0.5
echo "moved: $(try b)"; echo "old name: $(try a)"
echo y > "$here/new"; mv "$here/new" "$here/b"; sleep 0.5
echo "replaced: $(try b)"
`

const SET_COLOUR = `
import os, sys
open(sys.argv[1], 'w').write('text')
os.setxattr(sys.argv[1], 'user.colour', b'blue')
`

const ATTRIBUTES = `
import os, sys
for name in os.listxattr(sys.argv[1]):
    print(name, os.getxattr(sys.argv[1], name))
`

const IMAGE = `
import json, os, sys
def extents(fd):
    found, at = [], 0
    while True:
        try:
            start = os.lseek(fd, at, os.SEEK_DATA)
        except OSError:
            return json.dumps(found)
        at = os.lseek(fd, start, os.SEEK_HOLE)
        found.append([start, at])
fd = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT)
os.ftruncate(fd, 100 * 10**9)
os.pwrite(fd, b'x' * 4096, 50 * 2**30)
print(extents(fd))
os.close(fd)
print(extents(os.open(sys.argv[2], os.O_RDONLY)))
`
