// @module-tag full
/**
 * The writer of a vault is killed or suspended while it works.
 *
 * `DPS_TEST_VAULT_ROUNDS` is the number of backups, and of prunes, that are killed. Their moments
 * come from a seed, which every run prints; `DPS_TEST_SEED=<seed>` repeats them as far as timing
 * allows.
 */
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import { pipeline } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { ApiClient } from '../../src/client/index.js'
import { PACK_BYTES } from '../../src/vault/repository/packer.js'
import { between, describeTree, MIB, seededRandom, writeRandomFile } from '../support/data.js'
import { collect } from '../support/files.js'
import { spawnNode, type TestNode } from '../support/processes.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { TestCluster } from '../support/test-cluster.js'
import { backUp, keepSnapshotsFor, TestVault, VAULT } from '../support/vault-commands.js'

const ROUNDS = Number(process.env.DPS_TEST_VAULT_ROUNDS ?? 2)
const seed = Number(process.env.DPS_TEST_SEED ?? Math.floor(Math.random() * 1e9))
console.log(`vault crashes: seed ${seed} (DPS_TEST_SEED)`)

type Task = 'backup' | 'prune'

function clientOf({ api, token }: TestNode): ApiClient {
  const client = new ApiClient({ url: api, token })
  cleanUp(() => client.close())
  return client
}

/**
 * Through the API, so that the task begins at once. A prune rewrites every pack with unused bytes.
 */
async function run(node: TestNode, task: Task) {
  const events = await collect(clientOf(node).vaults.runVaultTask({ name: VAULT, task, all: true }))
  return events.at(-1)!.report!
}

/** Remembers the files of each snapshot, and which snapshots the vault must have. */
class Snapshots {
  readonly #vault: TestVault
  readonly #trees = new Map<string, Map<string, string>>()
  /** The ids that were reported as complete, and have not expired. */
  readonly promised = new Set<string>()
  restores = 0

  constructor(vault: TestVault) {
    this.#vault = vault
  }

  /**
   * Also restores those that were never reported or have expired: none may outlast its packs. New
   * ones must equal the folder.
   */
  async expectAllRestore(folder: string): Promise<void> {
    const ids = (await this.note(folder)).map(({ id }) => id)
    expect(ids).toEqual(expect.arrayContaining([...this.promised]))
    for (const id of ids) {
      expect(await this.#vault.restored('docs', id), id).toEqual(this.#trees.get(id))
      this.restores++
    }
  }

  /** Lets all but the last two expire. @returns a function to call after each prune */
  async expireOld(node: TestNode, folder: string): Promise<() => void> {
    const all = await this.note(folder)
    const ageMs = (at: number) => Date.now() - Date.parse(all.at(at)!.time)
    const seconds = Math.max(1, Math.floor(ageMs(-2) / 1000))
    await keepSnapshotsFor(node, `${seconds}s`)
    return () => {
      // A snapshot ages from the time of the next one. The cluster's clock may differ a little from
      // this one.
      for (const [at, { id }] of all.slice(0, -1).entries())
        if (ageMs(at + 1) > seconds * 1000 - 500) this.promised.delete(id)
    }
  }

  /** Lists the snapshots. Call it before the folder changes. */
  async note(folder: string) {
    const all = await this.#vault.snapshots()
    for (const { id } of all)
      if (!this.#trees.has(id)) this.#trees.set(id, await describeTree(folder))
    return all
  }
}

test('all snapshots restore after kill -9 at random moments of backup and prune', async () => {
  const random = seededRandom(seed)
  const node = await spawnNode()
  const folder = tempDir()
  let files = 0
  /** Replaces most files. The others keep a part of each old pack in use. */
  const change = async () => {
    for (let n = 0; n < 13; n++, files++)
      await writeRandomFile(join(folder, `${files % 16}`), between(random, MIB, 2 * MIB), files)
    await node.ok(['put', '-r', folder, '/docs'])
  }
  await change()
  const snapshots = new Snapshots(await new TestVault().addTo(node))
  const finish = async (task: Task) => {
    const report = await run(node, task)
    expect(report).toMatchObject({ findings: [], problems: [], isComplete: true })
    if (task === 'backup') snapshots.promised.add(report.snapshotId)
    return report
  }
  // The moments of the kills lie within the time that the last undisturbed task took.
  const tookMs = { backup: 0, prune: 0 }
  const timed = async (task: Task) => {
    const startMs = performance.now()
    const report = await finish(task)
    tookMs[task] = performance.now() - startMs
    return report
  }
  const interrupted = { backup: 0, prune: 0 }
  const killDuring = async (task: Task) => {
    let isKilled = false
    const killing = sleep(random() * tookMs[task]).then(() => {
      isKilled = true
      return node.kill()
    })
    await timed(task).catch((error) => {
      if (!isKilled || error.name === 'AssertionError') throw error
      interrupted[task]++
    })
    await killing
  }

  await finish('backup')
  await change()
  await timed('backup')
  await keepSnapshotsFor(node, '1s')
  await eventually(
    'a prune that rewrites packs',
    async () => (await timed('prune')).uploadedBytes > MIB,
  )
  snapshots.promised.clear()
  await keepSnapshotsFor(node, '1d')
  await snapshots.note(folder)
  await change()
  await finish('backup')

  for (let round = 0; round < ROUNDS; round++) {
    await snapshots.note(folder)
    await change()
    await killDuring('backup')
    await snapshots.expectAllRestore(folder)
    await node.start()
    await finish('backup')

    const forgetExpired = await snapshots.expireOld(node, folder)
    await killDuring('prune')
    forgetExpired()
    await snapshots.expectAllRestore(folder)
    await node.start()
    await keepSnapshotsFor(node, '1d')
  }
  await finish('prune')
  await node.ok(['vault', 'check', '--all'])
  await snapshots.expectAllRestore(folder)
  console.log(
    `${2 * ROUNDS} kills interrupted ${interrupted.backup} backups and ${interrupted.prune} prunes; ${snapshots.restores} restores`,
  )
})

/**
 * A proxy that stops all uploads after some bytes. So a backup stays half done, on a machine of any
 * speed.
 */
class Valve {
  passedBytes = 0
  limitBytes = Number.POSITIVE_INFINITY
  readonly #held: (() => void)[] = []

  /** @returns the endpoint that leads to `target` */
  async listen(target: string): Promise<string> {
    const server = createServer({ noDelay: true }, (client) => {
      const store = connect({
        host: '127.0.0.1',
        port: Number(new URL(target).port),
        noDelay: true,
      })
      pipeline(this.#passed(client), store, client, () => {})
    }).listen(0, '127.0.0.1')
    cleanUp(() => void server.close())
    await once(server, 'listening')
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  }

  /** Lets the stopped uploads go on. A higher limit alone doesn't. */
  release(): void {
    for (const resume of this.#held.splice(0)) resume()
  }

  async *#passed(client: Socket): AsyncGenerator<Buffer> {
    for await (const bytes of client) {
      if (this.passedBytes >= this.limitBytes)
        await new Promise<void>((resume) => this.#held.push(resume))
      this.passedBytes += bytes.length
      yield bytes
    }
  }
}

/**
 * Adds a vault at a second dps-node, and sends the writer a signal when some of its packs have
 * arrived.
 */
async function interruptBackup(writer: TestNode, signal: 'SIGKILL' | 'SIGSTOP') {
  const sizeBytes = 3.5 * PACK_BYTES
  const folder = tempDir()
  await writeRandomFile(join(folder, 'file'), sizeBytes, 1)
  await writer.ok(['put', '-r', folder, '/docs'])
  const { endpoint, id, secret } = await clientOf(await spawnNode()).s3.createKey({})
  const store = await new TestVault('s3://backup', { endpoint, id, secret }).openStore()
  const valve = new Valve()
  valve.limitBytes = 2.5 * PACK_BYTES
  const vault = new TestVault('s3://backup', { endpoint: await valve.listen(endpoint), id, secret })
  await vault.addTo(writer)
  await eventually('the upload has stopped', () => valve.passedBytes >= valve.limitBytes)
  if (signal === 'SIGKILL') await writer.kill()
  else process.kill(writer.pid, signal)
  const finished = (await store.list('packs/', {})).length
  expect(finished).toBeGreaterThan(0)
  expect(await store.list('snapshots/', {})).toEqual([])
  valve.passedBytes = 0
  valve.limitBytes = Number.POSITIVE_INFINITY

  /** Starts no task: the cluster must go on by itself. */
  const expectResumed = async (asked: TestNode) => {
    const { vaults } = clientOf(asked)
    await eventually(
      'a complete snapshot',
      async () => (await vaults.listVaults({})).vaults[0]!.summary!.completeAtMs > 0,
    )
    // A part of the last pack may have been on its way.
    expect(valve.passedBytes).toBeLessThan(sizeBytes - (finished - 0.75) * PACK_BYTES)
    expect(await vault.restored('docs')).toEqual(await describeTree(folder))
  }
  return { vault, valve, folder, expectResumed }
}

test('a killed backup resumes after a restart, without uploading its finished packs again', async () => {
  const node = await spawnNode()
  const { expectResumed } = await interruptBackup(node, 'SIGKILL')
  await node.start()
  await expectResumed(node)
})

test.for(['SIGKILL', 'SIGSTOP'] as const)(
  "after %s of the writer, another member finishes the backup, and the writer's return is harmless",
  async (signal) => {
    const env = { DPS_CLUSTER_SUSPECT_AFTER: '2s', DPS_CLUSTER_OFFLINE_AFTER: '4s' }
    const cluster = await TestCluster.start(3, () => ({ env }))
    const writer = await cluster.leader()
    const other = cluster.others(writer)[0]!
    const { vault, valve, folder, expectResumed } = await interruptBackup(writer, signal)
    await expectResumed(other)

    valve.release()
    if (signal === 'SIGKILL') await writer.start()
    else process.kill(writer.pid, 'SIGCONT')
    await cluster.whole()
    await writer.connectedTo(...cluster.others(writer))
    await writeRandomFile(join(folder, 'later'), MIB, 2)
    await writer.ok(['put', join(folder, 'later'), '/docs/later'])
    await backUp(writer)
    await other.ok(['vault', 'prune', '--all'])
    await other.ok(['vault', 'check', '--all'])
    expect(await vault.restored('docs')).toEqual(await describeTree(folder))
  },
)
