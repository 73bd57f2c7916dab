// @module-tag full
/** A member on a small file system of its own. Only root can mount one. */
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { listedBy } from '../support/problems.js'
import { canMount, smallDisk } from '../support/small-disk.js'
import { eventually } from '../support/temp.js'
import { LocalNodes } from './local-nodes.js'
import { ATTRIBUTES, place } from './namespace-support.js'

const DISK_BYTES = 96 * 2 ** 20

const mkdir = (path: string) =>
  ({ type: 'mkdir', place: place(path), attributes: ATTRIBUTES, parents: false }) as const

test.runIf(canMount())(
  'cluster: a member recovers automatically after its disk was full',
  async () => {
    const disk = smallDisk(DISK_BYTES)!
    const nodes = new LocalNodes()
    const node = await nodes.start('nodeA', disk)
    await node.metadata.execute(mkdir('/before'))
    const filler = join(disk, 'filler')
    try {
      writeFileSync(filler, Buffer.alloc(DISK_BYTES))
    } catch {}
    const filling = async () => {
      for (let i = 0; i < 50_000; i++) await node.metadata.execute(mkdir(`/${i}`))
    }
    // It is unknown whether the command that hit the full disk was applied.
    await expect(filling()).rejects.toMatchObject({ code: 'UNAVAILABLE' })
    await expect(node.metadata.execute(mkdir('/full'))).rejects.toMatchObject({
      code: 'RESOURCE_EXHAUSTED',
    })
    expect(listedBy(node.cluster)).toMatchObject([{ message: expect.stringContaining('full') }])

    rmSync(filler)
    await eventually('it has no problems any more', () => listedBy(node.cluster).length === 0)
    await node.metadata.execute(mkdir('/after'))
    await node.metadata.read()
  },
)
