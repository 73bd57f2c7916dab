// @module-tag full
/**
 * Two machines have the same cluster as a folder.
 *
 * `MINUTES=60 npm run endurance:mount` keeps both at work for an hour, and prints their memory each
 * minute.
 */
import { execFile, spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { beforeAll, describe, expect, test } from 'vitest'
import { MIB } from '../support/data.js'
import {
  type MountedHosts,
  mountHosts,
  mountServerOf,
  noMountedHostsReason,
} from '../support/mounts.js'
import { ROOT, rssAnon } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'

const run = promisify(execFile)

const MINUTES =
  process.env.npm_lifecycle_event === 'endurance:mount' ? Number(process.env.MINUTES ?? 60) : 0
/** How much each program does: pieces of work, seconds, and the pause between them. */
const AMOUNT = MINUTES > 0 ? [1e9, MINUTES * 60, 0.1] : [80, 600, 0]
const LOAD = join(ROOT, 'test/support/mount_load.py')
const SOURCE = join(ROOT, 'src/base')

describe.skipIf(noMountedHostsReason !== undefined)(
  `a folder on two hosts (${noMountedHostsReason ?? 'network namespaces'})`,
  () => {
    let mounted: MountedHosts
    let here: string
    let there: string

    beforeAll(async () => {
      mounted = await mountHosts(2, '--cache', `${32 * MIB}`)
      ;[here, there] = mounted.folders as [string, string]
    })

    test(
      'two programs read only whole files while they change them, and both count under a lock',
      async () => {
        writeFileSync(join(here, 'counter'), '0')
        await eventually('the other host has it', () => existsSync(join(there, 'counter')))
        const timer = MINUTES > 0 ? printMemory(mounted) : undefined
        const programs = ['a', 'b'].map((own, i) => {
          const other = own === 'a' ? 'b' : 'a'
          const program = run('python3', [
            LOAD,
            mounted.folders[i]!,
            own,
            other,
            ...AMOUNT.map(String),
          ])
          program.child.stderr?.on('data', (text) =>
            console.log(`${own}: ${text}${logOf(mounted, i)}`),
          )
          return program
        })
        const ended = await Promise.all(programs).finally(() => clearInterval(timer))
        const done = ended.map(({ stdout }) => JSON.parse(stdout))
        if (MINUTES > 0) console.log(JSON.stringify(done))
        expect(done.map(({ failed = 0 }) => failed)).toEqual([0, 0])
        const count = done.reduce((sum, { count = 0 }) => sum + count, 0)
        expect(readFileSync(join(here, 'counter'), 'utf8')).toBe(`${count}`)
        expect(readFileSync(join(there, 'counter'), 'utf8')).toBe(`${count}`)
      },
      (MINUTES + 5) * 60_000,
    )

    test('flock keeps the other host out, and one of two programs that wait for each other is refused', async () => {
      writeFileSync(join(here, 'locked'), 'ab')
      await eventually('the other host has it', () => existsSync(join(there, 'locked')))
      const { stdout } = await run('python3', [
        '-c',
        LOCKS,
        join(here, 'locked'),
        join(there, 'locked'),
      ])
      expect(stdout.split('\n').sort()).toEqual(['', 'EAGAIN', 'EDEADLK', 'locked', 'locked'])
    })

    test('SQLite keeps every row of two writers', async () => {
      const write = (folder: string) => run('python3', ['-c', SQLITE, join(folder, 'db')])
      await write(here)
      await eventually('the other host has it', () => existsSync(join(there, 'db')))
      await Promise.all([write(here), write(there)])
      const rows = 'select count(*) from t; pragma integrity_check'
      for (const folder of [here, there]) {
        const { stdout } = await run('python3', ['-c', QUERY, join(folder, 'db'), rows])
        expect(stdout).toBe('12\nok\n')
      }
    })

    test('one host sees what tar, git and rsync write on the other', async ({ skip }) => {
      const archive = join(tempDir(), 'archive.tar')
      must('tar', 'cf', archive, '-C', SOURCE, '.')
      mkdirSync(join(here, 'code'))
      must('tar', 'xf', archive, '-C', join(here, 'code'))
      const isEqual = () => spawnSync('diff', ['-r', SOURCE, join(there, 'code')]).status === 0
      await eventually('the other host has the same files', isEqual)

      const git = (folder: string, ...args: string[]) =>
        must(
          'git',
          '-c',
          'user.name=a',
          '-c',
          'user.email=a@b',
          '-C',
          join(folder, 'code'),
          ...args,
        )
      git(there, 'init', '-q')
      git(there, 'add', '.')
      git(there, 'commit', '-qm', 'from there')
      const log = () => git(here, 'log', '--format=%s')
      await eventually('the other host has the commit', () => log() === 'from there\n')
      git(here, 'commit', '-qm', 'from here', '--allow-empty')
      await eventually(
        'and this one',
        () => git(there, 'log', '-1', '--format=%s') === 'from here\n',
      )
      expect(git(there, 'status', '--short')).toBe('')
      git(there, 'fsck', '--strict')

      if (spawnSync('rsync', ['--version']).status !== 0) skip('its end needs rsync')
      must('rsync', '-a', `${SOURCE}/`, join(here, 'copy'))
      const differences = () =>
        must('rsync', '-aic', '--dry-run', `${SOURCE}/`, join(there, 'copy'))
      await eventually('rsync finds no difference on the other host', () => differences() === '')
    })

    test('a project is cloned on one host, built on the other, and tested on the first', async ({
      skip,
    }) => {
      skip(
        process.env.DPS_MOUNT_PROJECT === undefined,
        'it takes a minute: set DPS_MOUNT_PROJECT=1',
      )
      const [cloned, built] = [join(here, 'project'), join(there, 'project')]
      must('git', 'clone', '-q', '--depth=1', `file://${ROOT}`, cloned)
      const status = () => must('git', '--no-optional-locks', '-C', built, 'status', '--short')
      await eventually('the other host has all files', () => status() === '')
      symlinkSync(join(ROOT, 'node_modules'), join(built, 'node_modules'))
      await run(process.execPath, ['scripts/build.mjs', '--if-stale'], { cwd: built })
      const isBuilt = () =>
        spawnSync('diff', ['-r', join(built, 'dist'), join(cloned, 'dist')]).status === 0
      await eventually('the first host has the build', isBuilt)
      expect(must(process.execPath, join(cloned, 'bin/dps-node.cjs'), 'help', 'all')).toContain(
        'mount',
      )
      await run('npx', ['vitest', 'run', 'test/mount/protocol', 'test/content/cid'], {
        cwd: cloned,
      })
    })
  },
)

function must(command: string, ...args: string[]): string {
  const { status, stdout, stderr } = spawnSync(command, args, { encoding: 'utf8' })
  expect(status, `${command} ${args.join(' ')}: ${stderr}`).toBe(0)
  return stdout
}

function printMemory({ cluster, folders }: MountedHosts): NodeJS.Timeout {
  let minute = 0
  const print = () => {
    const shown = (pids: number[]) =>
      pids.map((pid) => Math.round(rssAnon(pid) / MIB)).join(' and ')
    const nodes = cluster.nodes.map(({ pid }) => pid)
    console.log(
      `${minute++} min: mounts ${shown(folders.map(mountServerOf))} MiB, nodes ${shown(nodes)} MiB`,
    )
  }
  print()
  return setInterval(print, 60_000)
}

function logOf({ cluster, folders }: MountedHosts, host: number): string {
  const name = `${encodeURIComponent(folders[host]!)}.log`
  return readFileSync(join(cluster.nodes[host]!.dataDir, 'mounts', name), 'utf8')
}

const LOCKS = `
import errno, fcntl, os, sys
def attempt(lock, *args):
    try:
        lock(*args)
        os.write(1, b'locked\\n')
    except OSError as error:
        os.write(1, {errno.EAGAIN: b'EAGAIN', errno.EDEADLK: b'EDEADLK'}[error.errno] + b'\\n')
here, there = (os.open(path, os.O_RDWR) for path in sys.argv[1:])
fcntl.flock(here, fcntl.LOCK_EX)
attempt(fcntl.flock, there, fcntl.LOCK_EX | fcntl.LOCK_NB)
fcntl.flock(here, fcntl.LOCK_UN)
attempt(fcntl.flock, there, fcntl.LOCK_EX | fcntl.LOCK_NB)

# Each of two processes locks one byte, and then waits for the byte of the other.
pipes = os.pipe(), os.pipe()
own = 0 if os.fork() else 1
file = (here, there)[own]
fcntl.lockf(file, fcntl.LOCK_EX, 1, own)
os.write(pipes[own][1], b'x')
os.read(pipes[1 - own][0], 1)
attempt(fcntl.lockf, file, fcntl.LOCK_EX, 1, 1 - own)
`

/** Adds four rows, each in its own transaction. */
const SQLITE = `
import sqlite3, sys
db = sqlite3.connect(sys.argv[1], timeout=60, isolation_level=None)
db.execute('create table if not exists t(a integer primary key, b)')
for _ in range(4):
    db.execute('begin immediate')
    db.execute('insert into t(b) values(?)', ('x' * 3000,))
    db.execute('commit')
`

const QUERY = `
import sqlite3, sys
db = sqlite3.connect(sys.argv[1], timeout=60)
for query in sys.argv[2].split(';'):
    print(*db.execute(query).fetchone())
`
