// @module-tag full
/** A protected disk develops bad sectors, twice, and is replaced as the warning suggests. */
import { closeSync, openSync, readdirSync, readFileSync, rmSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { ApiClient } from '../../src/client/index.js'
import { all } from '../support/chunk-store-suite.js'
import { MIB, randomBytes } from '../support/data.js'
import { Files, startMachine, untilStatus } from '../support/household.js'
import { hasLoopDisks, LoopDisk } from '../support/loop-disk.js'
import { recordingWebhook } from '../support/problems.js'
import { cleanUp, eventually } from '../support/temp.js'

const PROTECTED = /^The drive can tolerate the loss of 1 disk\n[\s\S]*Health +ok\n/
const FILE_BYTES = 6 * MIB

/** Flips a bit of a file's data on a disk, and returns whether the disk has any of that data. */
function rot(folder: string, file: number): boolean {
  const bytes = Buffer.from(randomBytes(FILE_BYTES, file + 1))
  const chunks = join(folder, 'member/disk/chunks')
  for (const name of readdirSync(chunks, { recursive: true, encoding: 'utf8' })) {
    if (!name.endsWith('.ldb')) continue
    const table = readFileSync(join(chunks, name))
    for (let offset = 1000; offset < FILE_BYTES; offset += 300_000) {
      const at = table.indexOf(bytes.subarray(offset, offset + 32))
      if (at < 0) continue
      const handle = openSync(join(chunks, name), 'r+')
      writeSync(handle, Buffer.of(table[at]! ^ 1), 0, 1, at)
      closeSync(handle)
      return true
    }
  }
  return false
}

test.skipIf(!hasLoopDisks())(
  'a read that meets a bad sector starts a scrub, and repeated errors suggest replacing the disk',
  { timeout: 600_000 },
  async () => {
    const server = await startMachine('nas', { env: { DPS_STORE_CAPACITY: '64MiB' } })
    const folders = [0, 1, 2].map(() => new LoopDisk(500 * MIB).folder)
    const [rotting = ''] = folders
    await server.ok(['disk', 'protect', ...folders])
    const [webhook, files] = [await recordingWebhook(), new Files()]
    await server.ok(['alerts', 'webhook'], { input: webhook.url })
    for (let at = 0; at < 10; at++) await files.put(server, FILE_BYTES)
    await untilStatus(server, PROTECTED)
    // A restart moves the chunks from the log into tables.
    await server.restart()
    await untilStatus(server, PROTECTED)
    const unharmed = [...Array(10).keys()]
    /** Damages some files on the disk, and reads only the first of them. */
    const damage = async (count: number) => {
      await server.stop()
      const damaged: number[] = []
      while (damaged.length < count && unharmed.length > 0)
        damaged.push(...unharmed.splice(0, 1).filter((file) => rot(rotting, file)))
      expect(damaged).toHaveLength(count)
      await server.start()
      await untilStatus(server, PROTECTED)
      await files.check(server, [`/file-${damaged[0]}`])
    }

    await server.ok(['scrub', 'pause'])
    await damage(2)
    await untilStatus(server, /^Some files may have no redundancy/)
    await server.restart()
    await eventually('the notification', () => webhook.events().length > 0, { timeoutMs: 120_000 })
    expect(webhook.messages.at(-1)!.title).toMatch(/^nas: [A-Za-z ,]+$/)
    expect((await server.ok(['scrub', 'status'])).stdout).toContain(`${rotting}: 0 % read, 1 error`)
    await server.ok(['scrub', 'resume'])
    await untilStatus(server, PROTECTED)
    expect((await server.ok(['verify'])).stdout).not.toMatch(/[1-9]\d* damaged/)
    expect((await server.ok(['disk', 'ls'])).stdout).toMatch(new RegExp(`${rotting} .* 2 errors`))

    await damage(1)
    const status = await untilStatus(server, /3 errors were found, the latest/)
    expect(status).toContain(`disk retire ${rotting}`)
    await server.ok(['disk', 'add', new LoopDisk(500 * MIB).folder])
    await server.ok(['disk', 'retire', rotting])
    await untilStatus(server, PROTECTED)
    await files.check(server)
  },
)

test.skipIf(!hasLoopDisks())(
  'a disk that is reported as failing is emptied if it works, and never dropped without consent',
  { timeout: 600_000 },
  async () => {
    const server = await startMachine('nas', { env: { DPS_STORE_CAPACITY: '64MiB' } })
    const disks = [0, 1, 2].map(() => new LoopDisk(500 * MIB))
    const [rotting = '', dying = ''] = disks.map(({ folder }) => folder)
    await server.ok(['disk', 'protect', ...disks.map(({ folder }) => folder)])
    const files = new Files()
    for (let at = 0; at < 3; at++) await files.put(server, FILE_BYTES)
    await untilStatus(server, PROTECTED)
    await server.stop()
    // Unlike a corrupt volume, a missing one is not repaired within seconds.
    rmSync(join(rotting, 'member/disk/chunks/0000000000000000'), { recursive: true })
    await server.start()
    await untilStatus(server, /0000000000000000 is missing/)
    await server.ok(['disk', 'add', new LoopDisk(500 * MIB).folder])
    expect((await server.ok(['disk', 'retire', rotting])).stdout).toContain('nothing is left')
    await untilStatus(server, PROTECTED)

    disks[1]!.unplug()
    await untilStatus(server, new RegExp(`the disk holding ${dying} is missing`))
    const client = new ApiClient({ url: server.api, token: server.token })
    cleanUp(() => client.close())
    await expect(all(client.disks.retireDisk({ disk: dying, mustBeOpen: true }))).rejects.toThrow(
      'it is missing or has failed',
    )
    await files.check(server)
  },
)
