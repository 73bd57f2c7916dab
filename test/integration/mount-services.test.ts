// @module-tag full
/** A downloader and a database keep working on a mount while the drive comes and goes. */
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { setTimeout } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import { randomBytes } from '../support/data.js'
import { pairDevice } from '../support/devices.js'
import { Hosts } from '../support/hosts.js'
import { mountNode, noMountedHostsReason } from '../support/mounts.js'
import { spawnNode, type TestNode } from '../support/processes.js'
import { startProgram } from '../support/program.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { TestCluster } from '../support/test-cluster.js'

const MIB = 1024 * 1024
const skipReason =
  noMountedHostsReason ?? (spawnSync('aria2c', ['-v']).status === 0 ? undefined : 'needs aria2')

/** Inserts numbered rows from two connections, until `stop` is set. */
const DATABASE = `
first = sqlite3.connect('app.db', isolation_level=None)
first.executescript('pragma journal_mode=wal; create table t(n integer primary key, data)')
rows, errors, stop = [0], [], threading.Event()
def insert():
    db = sqlite3.connect('app.db', isolation_level=None, timeout=300)
    db.execute('pragma synchronous=normal')
    while not stop.wait(0.01):
        try: db.execute('insert into t values(?, ?)', (rows[0], b'%d' % rows[0] * 200)); rows[0] += 1
        except sqlite3.Error as error: errors.append(repr(error))
    db.close()
thread = threading.Thread(target=insert); thread.start()`

const CHECK_DATABASE = `
db = sqlite3.connect('copy.db')
found = db.execute('select n, data from t order by n').fetchall()
result = db.execute('pragma integrity_check').fetchone()[0], found == [(n, b'%d' % n * 200) for n in range(count)]`

/**
 * Runs aria2 and SQLite in a folder through `rounds` faults, and checks what `reader()` then has.
 * The download gets one more slice before each fault, so that every fault hits unsynced data.
 */
async function runServices(
  folder: string,
  {
    rounds,
    fault,
    reader,
  }: { rounds: number; fault(round: number): Promise<void>; reader(): TestNode },
): Promise<void> {
  const slices = Array.from({ length: rounds + 1 }, (_, at) => randomBytes(20 * MIB, at))
  const server = createServer().listen(0, '127.0.0.1')
  cleanUp(() => void server.close().closeAllConnections())
  await once(server, 'listening')
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/film`
  const aria2 = spawn('aria2c', ['--quiet', '--timeout=600', '--dir', folder, url])
  cleanUp(() => void aria2.kill('SIGKILL'))
  const ended = once(aria2, 'close')
  const [, response] = await once(server, 'request')
  response.writeHead(200, { 'content-length': slices.length * 20 * MIB })
  const program = startProgram(folder)
  expect(await program.run(DATABASE)).toBe('ok')
  const rows = async () => Number(await program.run('result = rows[0]'))
  for (const [round, slice] of slices.entries()) {
    await new Promise((sent) => response.write(slice, sent))
    const wanted = (await rows()) + 20
    await eventually('rows are added', async () => (await rows()) >= wanted, { timeoutMs: 120_000 })
    if (round < rounds) await fault(round)
  }
  response.end()
  expect((await ended)[0]).toBe(0)
  expect(await program.run('stop.set(); thread.join(); first.close(); result = errors')).toBe('[]')
  expect((await reader().ok(['cat', '/film'])).bytes.equals(Buffer.concat(slices))).toBe(true)
  const local = tempDir()
  await reader().ok(['get', '/app.db', '-o', `${local}/copy.db`])
  const check = `count = ${await rows()}${CHECK_DATABASE}`
  expect(await startProgram(local).run(check)).toBe("('ok', True)")
  expect((await reader().run(['stat', '/lost+found'])).code).toBe(4)
}

describe.skipIf(skipReason !== undefined)(`services on a mount (${skipReason ?? 'aria2'})`, () => {
  test('every byte and row is right after ten restarts and kills of the node', async () => {
    const node = await spawnNode()
    const fault = (round: number) =>
      round % 2 === 0 ? node.restart() : node.kill().then(() => node.start())
    await runServices(await mountNode(node), { rounds: 10, fault, reader: () => node })
  })

  test('every byte and row is right on a laptop whose line is cut for 90 seconds', async () => {
    const hosts = new Hosts(2, cleanUp)
    const node = await spawnNode({
      prefix: hosts.prefix(0),
      listen: `/ip4/${hosts.address(0)}/tcp/4101`,
      flags: ['--api', `${hosts.control(0)}:0`],
    })
    const laptop = await pairDevice(node, { prefix: hosts.prefix(1) })
    // The node keeps the handles through the short cut, and drops them during the long one.
    const fault = async (round: number) => {
      hosts.split([1])
      await setTimeout(round === 0 ? 20_000 : 90_000)
      hosts.heal()
    }
    await runServices(await mountNode(laptop), { rounds: 2, fault, reader: () => node })
  })

  test('every byte and row is right on a laptop that fails over to another node', async () => {
    const cluster = await TestCluster.start(3)
    const [first, second] = cluster.nodes as [TestNode, TestNode]
    const folder = await mountNode(await pairDevice(first))
    const fault = async () => void (await first.kill())
    await runServices(folder, { rounds: 1, fault, reader: () => second })
  })
})
