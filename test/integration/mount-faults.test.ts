// @module-tag full
/** Programs write to a mounted folder while nodes are killed and the network is cut. */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync } from 'node:fs'
import { open, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { beforeAll, describe, expect, test } from 'vitest'
import {
  type MountedHosts,
  mountHosts,
  mountServerOf,
  noMountedHostsReason,
} from '../support/mounts.js'
import { cleanUp, eventually } from '../support/temp.js'

const TIMEOUT = { timeoutMs: 90_000 }

describe.skipIf(noMountedHostsReason !== undefined)(
  `faults under a mount (${noMountedHostsReason ?? 'three hosts'})`,
  () => {
    let mounted: MountedHosts

    beforeAll(async () => {
      mounted = await mountHosts(3, '--timeout', '45s')
    })

    /** Returns the number of a host that doesn't lead, and that of the third host. */
    async function followers(): Promise<[number, number]> {
      const { cluster } = mounted
      const leader = await cluster.leader()
      const others = cluster.others(leader).map((node) => cluster.nodes.indexOf(node))
      return others as [number, number]
    }

    test('syncs and reads fail while the network is cut, and work again afterwards', async () => {
      const { hosts, folders } = mounted
      const [here, there] = await followers()
      const at = (host: number, name: string) => join(folders[host]!, name)
      const file = await open(at(here, 'text'), 'w')
      await file.write('before')
      await file.sync()

      hosts.split([here])
      await file.write(' and during the cut')
      const calls = await Promise.allSettled([file.sync(), readFile(at(here, 'unknown'))])
      // The node's own replica may be out of date, so it can't say that a file doesn't exist.
      expect(calls).toMatchObject([{ reason: { code: 'EIO' } }, { reason: { code: 'EIO' } }])
      expect(await readFile(at(there, 'text'), 'utf8')).toBe('before')

      hosts.heal()
      await eventually('the sync succeeds', () => file.sync().then(() => true), TIMEOUT)
      await file.close()
      expect(await readFile(at(there, 'text'), 'utf8')).toBe('before and during the cut')
      await (await open(at(there, 'later'), 'w')).close()
      await eventually('the host sees new files', () => existsSync(at(here, 'later')))
    })

    test('a partitioned machine does not overwrite a shared file that another machine has used', async () => {
      const { hosts, folders } = mounted
      const [here, there] = await followers()
      const at = (host: number, name: string) => join(folders[host]!, name)
      const names = ['used', 'unused']
      for (const name of names) await writeFile(at(here, name), 'first', { flush: true })
      const [used, unused] = await Promise.all(names.map((name) => open(at(here, name), 'r+')))
      hosts.split([here])
      // It can map the file when the claim of the first machine has ended.
      const write = () => promisify(execFile)('python3', ['-c', MAPPER, at(there, 'used')])
      await eventually('the other host maps it', write, { ...TIMEOUT, everyMs: 2_000 })
      hosts.heal()
      await unused!.write('later', 0)
      await eventually('the sync succeeds', () => unused!.sync().then(() => true), TIMEOUT)
      await used!.write('stale', 0)
      await expect(used!.sync()).rejects.toMatchObject({ code: 'EIO' })
      await Promise.allSettled([used!.close(), unused!.close()])
      const texts = await Promise.all(names.map((name) => readFile(at(there, name), 'utf8')))
      expect(texts).toEqual(['other', 'later'])
    })

    // The last test, because the nodes that it starts again end with it.
    test('after kill -9 of leader, node and server, a file is intact and contains all synced data', async () => {
      const { cluster, folders } = mounted
      await cluster.whole()
      const [here, there] = await followers()
      const writer = startWriter(join(folders[here]!, 'file'))
      const check = () => {
        const synced = writer.synced()
        const content = readFileSync(join(folders[there]!, 'file'), 'latin1')
        const version = content.slice(0, DIGITS)
        expect(content === version.repeat(FILE_BYTES / DIGITS), 'the file is whole').toBe(true)
        expect(Number(version)).toBeGreaterThanOrEqual(synced)
      }
      const goesOn = async (what: string) => {
        // The first one may have been on its way already.
        const wanted = writer.syncs() + 2
        await eventually(`the program writes ${what}`, () => writer.syncs() >= wanted, TIMEOUT)
        check()
      }
      await goesOn('at first')

      const leader = await cluster.leader()
      await leader.kill()
      await goesOn('without the leader')
      await leader.start()

      const node = cluster.nodes[here]!
      await node.kill()
      await cluster.leader()
      check()
      await node.start()
      await goesOn('after the restart of its node')
      expect(writer.errors()).toEqual([])

      process.kill(mountServerOf(folders[here]!), 'SIGKILL')
      check()
      await goesOn('with a new server')
      await writer.stop()
      check()
      expect(writer.errors().filter((error) => error !== 'EIO')).toEqual([])
    })
  },
)

const DIGITS = 8
/** Several calls of the mount, and several chunks. */
const FILE_BYTES = 1_600_000

/**
 * Overwrites a file in place again and again, each time with its next number, and prints the
 * numbers that it has synced.
 */
const WRITER = `
import errno, itertools, os, select, sys
for version in itertools.count(1):
    if select.select([sys.stdin], [], [], 0)[0]:
        break
    piece = b'%0${DIGITS}d' % version * ${FILE_BYTES / DIGITS / 4}
    try:
        with open(os.open(sys.argv[1], os.O_RDWR | os.O_CREAT), 'wb', buffering=0) as file:
            for _ in range(4):
                file.write(piece)
            os.fsync(file.fileno())
            print(version, flush=True)
    except OSError as error:
        print(errno.errorcode[error.errno], flush=True)
`

function startWriter(path: string) {
  const program = spawn('python3', ['-c', WRITER, path], { stdio: ['pipe', 'pipe', 'inherit'] })
  const ended = once(program, 'close')
  cleanUp(() => void program.kill('SIGKILL'))
  let said = ''
  program.stdout.on('data', (text) => {
    said += text
  })
  const versions = () => said.match(/^\d+(?=\n)/gm) ?? []
  return {
    syncs: () => versions().length,
    synced: () => Number(versions().at(-1)),
    errors: () => said.match(/^E\w+/gm) ?? [],
    async stop() {
      program.stdin.end()
      await ended
    },
  }
}

const MAPPER = `
import mmap, sys
with open(sys.argv[1], 'r+b') as file, mmap.mmap(file.fileno(), 0) as memory:
    memory[:] = b'other'
    memory.flush()
`
