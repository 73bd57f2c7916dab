// @module-tag full
/**
 * A drive that is much larger than its disks, on real S3 stores. With `DPS_TEST_OVERFLOW=full`,
 * three disks of 512 MiB take 10 GiB, among them a file of 3 GiB. That needs about 45 GB in the
 * temporary folder. Otherwise the disks have 160 MiB, of which about a third is left for files.
 */
import { execFile } from 'node:child_process'
import { createHash } from 'node:crypto'
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { HOUR_MS } from '../../src/base/index.js'
import { ApiClient } from '../../src/client/index.js'
import { CountingProxy } from '../support/counting-proxy.js'
import { KIB, MIB, writeRandomFile } from '../support/data.js'
import { mountNode, noMountReason } from '../support/mounts.js'
import { spawnNode, type TestNode } from '../support/processes.js'
import { hasProgram } from '../support/programs.js'
import { hasServer, startGarage, startMinio } from '../support/s3-servers.js'
import { canMount, smallDisk } from '../support/small-disk.js'
import { cleanUp, eventually, tempDir } from '../support/temp.js'
import { TestCluster } from '../support/test-cluster.js'
import { TestVault } from '../support/vault-commands.js'

const IS_FULL = process.env.DPS_TEST_OVERFLOW === 'full'
const DISK_BYTES = (IS_FULL ? 512 : 160) * MIB
const TIMEOUT_MS = IS_FULL ? 3 * HOUR_MS : HOUR_MS / 6
/**
 * For each way into the drive, in disks: the size of its large file, and that of its others
 * together.
 */
const LOADS = IS_FULL
  ? { rclone: [6, 4], mount: [2, 3], sync: [2, 3] }
  : { rclone: [2, 0.125], mount: [0.5, 0], sync: [0.5, 0] }
const SMALL_FILES = IS_FULL ? 300 : 20

/**
 * Another member takes the place of the vault's writer only after half a minute. So the small trial
 * waits for that once.
 */
const STORES = [
  {
    name: 'a Garage of three nodes',
    command: 'garage',
    start: () => startGarage(3),
    killsWriter: IS_FULL,
  },
  { name: 'MinIO', command: 'minio', start: startMinio, killsWriter: true },
]

const skipReason =
  noMountReason ??
  (canMount() ? undefined : 'small disks can’t be mounted') ??
  (hasProgram('rclone') ? undefined : 'there is no command `rclone`')
if (skipReason) process.stderr.write(`SKIPPED  trials of the overflow: ${skipReason}\n`)

function run(command: string, ...args: string[]) {
  // rclone 1.60 fails if this is set.
  const { AWS_CA_BUNDLE: _, ...env } = process.env
  const running = promisify(execFile)(command, args, { env })
  cleanUp(() => void running.child.kill('SIGKILL'))
  return running
}

const onSmallDisk = () => ({ dataDir: join(smallDisk(DISK_BYTES)!, 'node') })

/** The files that the drive must have. Only their hashes are kept. */
class Drive {
  readonly hashes = new Map<string, string>()
  sizeBytes = 0

  /**
   * Writes the files for one way into a new local folder, lets `copy` bring them into the drive,
   * and deletes them.
   */
  async add(way: keyof typeof LOADS, copy: (folder: string) => Promise<unknown>): Promise<void> {
    const [large, others] = LOADS[way] as [number, number]
    const folder = join(tempDir(), way)
    const sizes = [
      large * DISK_BYTES,
      ...Array<number>(8 * others).fill(DISK_BYTES / 8),
      ...Array<number>(SMALL_FILES).fill(20 * KIB),
    ]
    for (const [n, sizeBytes] of sizes.entries()) {
      const hash = await writeRandomFile(join(folder, `${n}`), sizeBytes, this.hashes.size)
      this.hashes.set(`/${way}/${n}`, hash)
      this.sizeBytes += sizeBytes
    }
    await copy(folder)
    rmSync(folder, { recursive: true })
  }

  async expectAt(client: ApiClient, folder = '/'): Promise<void> {
    for (const [path, expected] of this.hashes) {
      if (!path.startsWith(folder)) continue
      const hash = createHash('sha256')
      for await (const piece of (await client.downloadPath(path)).body) hash.update(piece)
      expect(hash.digest('hex'), path).toBe(expected)
    }
  }

  cidsAt({ namespace }: ApiClient): Promise<string[]> {
    const cidOf = async (path: string) => (await namespace.statPath({ path })).entry!.cid
    return Promise.all([...this.hashes.keys()].map(cidOf))
  }
}

async function coldBytes({ vaults }: ApiClient): Promise<number> {
  return (await vaults.listVaults({})).vaults[0]!.summary!.coldBytes
}

for (const { name, command, start, killsWriter } of STORES) {
  test.skipIf(skipReason || !hasServer(command))(
    `three small disks accept many times their capacity while nodes fail, and ${name} restores the drive`,
    { timeout: TIMEOUT_MS },
    async () => {
      const slowly = { timeoutMs: TIMEOUT_MS }
      const [store, cluster] = await Promise.all([start(), TestCluster.start(3, onSmallDisk)])
      const [victim, door, third] = cluster.nodes as [TestNode, TestNode, TestNode]
      const line = await CountingProxy.to(store.endpoint)
      const vault = new TestVault('s3://overflow/home', { ...store, endpoint: line.url })
      await vault.addTo(killsWriter ? victim : third, '--overflow')
      const drive = new Drive()

      await door.ok(['mkdir', '/rclone'])
      const config = join(tempDir(), 'rclone.conf')
      writeFileSync(config, (await door.ok(['connect', 'rclone'])).stdout)
      await drive.add('rclone', async (folder) => {
        const copying = run(
          'rclone',
          'copy',
          folder,
          'dps:rclone',
          '--config',
          config,
          '--retries',
          '1',
        )
        const cooled = (bytes: number) => {
          const isDue = async () =>
            copying.child.exitCode !== null || (await coldBytes(cluster.client(third))) > bytes
          return Promise.race([copying, eventually('files become cold', isDue, slowly)])
        }
        await cooled(IS_FULL ? DISK_BYTES : 0)
        await store.stopOneNode?.()
        await cooled(IS_FULL ? 5 * DISK_BYTES : DISK_BYTES / 4)
        expect(copying.child.exitCode, 'rclone still runs').toBe(null)
        await victim.kill()
        await copying
      })
      const mounted = await mountNode(door)
      await drive.add('mount', (folder) => run('cp', '-r', folder, mounted))
      await door.ok(['umount', mounted], slowly)
      await drive.add('sync', async (folder) => {
        await third.ok(['sync', 'add', folder, '/sync'])
        await third.ok(['sync', 'run'], slowly)
        await third.ok(['sync', 'rm', folder])
      })
      await drive.expectAt(cluster.client(third))

      const cids = await drive.cidsAt(cluster.client(door))
      const report = JSON.parse((await door.ok(['vault', 'run', '--json'], slowly)).stdout)
      expect(report).toMatchObject({ complete: true })
      for (const node of cluster.nodes) await node.kill()
      for (const { dataDir } of cluster.nodes) rmSync(dataDir, { recursive: true })
      const before = line.traffic.received
      const next = await spawnNode(onSmallDisk())
      await next.ok(['vault', 'rebuild', vault.location], { ...vault.secrets, ...slowly })
      const client = new ApiClient({ url: next.api, token: next.token })
      cleanUp(() => client.close())
      await eventually(
        'all is cold',
        async () => (await coldBytes(client)) >= drive.sizeBytes,
        slowly,
      )
      expect(await drive.cidsAt(client)).toEqual(cids)
      const downloadedBytes = line.traffic.received - before
      // A rebuild reads the table at the end of each object. Smaller disks make smaller packs, and
      // so more tables.
      expect(downloadedBytes).toBeLessThan((IS_FULL ? 0.02 : 0.06) * drive.sizeBytes)
      await drive.expectAt(client, IS_FULL ? '/' : '/mount')
    },
  )
}
