// @module-tag full
/**
 * The built program moves a folder into a drive on the same, nearly full disk, and is killed again
 * and again.
 */
import { once } from 'node:events'
import { existsSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { sha256, sha256OfFile, writeRandomFile } from '../support/data.js'
import { spawnCli, spawnNode } from '../support/processes.js'
import { canMount, smallDisk } from '../support/small-disk.js'
import { eventually } from '../support/temp.js'

const FILES = 100
const KILLS = 5

test.skipIf(!canMount())(
  'put --move imports 1.5 GB on a 2 GB disk, and loses nothing if killed',
  async () => {
    const disk = smallDisk(2e9)!
    const from = join(disk, 'photos')
    const hashes = new Map<string, string>()
    for (let at = 0; at < FILES; at++) {
      const name = `${Math.floor(at / 10)}/${at}.jpg`
      mkdirSync(join(from, name, '..'), { recursive: true })
      await writeRandomFile(join(from, name), 5.1e6 + at * 2e5, at)
      hashes.set(name, await sha256OfFile(join(from, name)))
    }
    const node = await spawnNode({ dataDir: join(disk, 'data') })
    const args = ['put', '-r', '--move', '--force', from, '/photos']
    const left = () => [...hashes.keys()].filter((name) => existsSync(join(from, name)))
    const inDrive = async (name: string) =>
      sha256((await node.ok(['cat', `/photos/${name}`])).bytes)

    for (let kill = 0; kill < KILLS; kill++) {
      const before = left()
      const command = spawnCli([...args, '--data-dir', node.dataDir])
      const exited = once(command, 'exit')
      await eventually('it deletes a file', () => left().length < before.length, { everyMs: 2 })
      // In the middle of the deletions, of the next batch's puts, or of its comparisons.
      await new Promise((resolve) => setTimeout(resolve, kill * 500))
      command.kill('SIGKILL')
      if (kill % 2 === 1) await node.kill()
      await exited
      if (!node.running) await node.start()
      for (const name of before) {
        const isLeft = existsSync(join(from, name))
        const hash = await (isLeft ? sha256OfFile(join(from, name)) : inDrive(name))
        expect(hash, name).toBe(hashes.get(name))
      }
    }
    expect(left().length).toBeGreaterThan(0)
    await node.ok(args, { timeoutMs: 600_000 })
    expect(left()).toEqual([])
    for (const [name, hash] of hashes) expect(await inDrive(name), name).toBe(hash)
  },
)
