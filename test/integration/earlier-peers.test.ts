// @module-tag full
/** Transfers and pins of the released versions keep working. */
import { randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { publish } from '../support/commands.js'
import { buildRelease, hasRelease } from '../support/earlier-release.js'
import { untilStatus } from '../support/household.js'
import { BIN, spawnNode } from '../support/processes.js'
import { eventually, tempDir } from '../support/temp.js'

const OPTIONS = { timeout: 900_000 }
const VERBOSE = { DPS_LOG_LEVEL: 'debug' }

function fileOf(sizeBytes: number) {
  const [path, bytes] = [join(tempDir(), 'file'), randomBytes(sizeBytes)]
  writeFileSync(path, bytes)
  return { path, bytes }
}

for (const version of ['0.2.0', '0.3.0'] as const) {
  test.skipIf(!hasRelease(version))(
    `bulk transfers with ${version} work in both directions, and it can hold a copy`,
    OPTIONS,
    async () => {
      const current = await spawnNode({ env: { ...VERBOSE, DPS_EXCHANGE_REPAIR_AFTER: '2s' } })
      const env = { ...VERBOSE, DPS_EXCHANGE_ALLOW: current.peerId }
      const bin = await buildRelease(version)
      const old = await spawnNode({ bin, bootstrap: current.addrs, env })
      await current.connectedTo(old)
      for (const [from, to] of [
        [old, current],
        [current, old],
      ] as const) {
        const file = fileOf(60_000_000)
        // Chunks of this size fill the largest window with one frame.
        const args = ['publish', '-Q', '--chunk-size', '4MiB', file.path]
        const cid = (await from.ok(args, { bin: from.bin })).stdout.trim()
        expect((await to.ok(['cat', cid], { bin: to.bin })).bytes.equals(file.bytes)).toBe(true)
      }
      // A reconnection would hide an exceeded window.
      expect(current.log + old.log).not.toMatch(/disconnected/)

      const { cid } = await publish(current, ['--replicate', '1', fileOf(1_000_000).path])
      expect((await current.ok(['stat', cid])).stdout).toMatch(new RegExp(`Copy +${old.peerId}`))
      await old.stop()
      await eventually('it is logged', () => current.log.includes('disconnected'))
      await untilStatus(current, /has 0 of 1 wanted copies/)
    },
  )
}

test.skipIf(!hasRelease('0.3.0'))(
  'a pin of a private file from 0.3.0 is reported until it is removed',
  OPTIONS,
  async () => {
    const bin = await buildRelease('0.3.0')
    const node = await spawnNode({ bin })
    await node.ok(['put', fileOf(1_000).path, '/tax.pdf'], { bin })
    const { cid } = JSON.parse((await node.ok(['stat', '--json', '/tax.pdf'], { bin })).stdout)
    await node.ok(['pin', 'add', cid], { bin })
    await node.ok(['publish', fileOf(1_000).path], { bin })
    await node.stop()
    node.bin = BIN
    await node.start()
    await untilStatus(node, /anyone can fetch 1 private file/)
    await node.ok(['pin', 'rm', cid])
    await eventually('it clears', async () => {
      return !(await node.run(['status'])).stdout.includes('private file')
    })
  },
)

test.skipIf(!hasRelease('0.4.0'))(
  'a holder with 0.4.0 is reported as still serving a withdrawn copy, and ends it after its update',
  OPTIONS,
  async () => {
    const bin = await buildRelease('0.4.0')
    const publisher = await spawnNode()
    const env = { DPS_EXCHANGE_ALLOW: publisher.peerId }
    const holder = await spawnNode({ bin, bootstrap: publisher.addrs, env })
    await publisher.connectedTo(holder)
    const { cid } = await publish(publisher, ['--replicate', '1', fileOf(1_000).path])
    const { stderr } = await publisher.ok(['pin', 'rm', cid])
    expect(stderr).toContain(`${holder.peerId} still serves it`)
    expect(stderr).not.toContain('no longer serves')
    await holder.stop()
    holder.bin = BIN
    await holder.start()
    expect((await holder.ok(['pin', 'ls'])).stdout).toContain('(withdrawn')
  },
)
